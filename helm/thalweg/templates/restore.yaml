{{- $values := .Values.restore | default dict }}
{{- if $values.enabled }}
{{- $args := list "backup" "restore" "--once" (printf "--await-brokers=%d" (int .Values.broker.replicas)) }}
{{- with $values.time }}{{ $args = append $args (print "--time=" .) }}{{ end }}
{{- /* A number from a values file is a float, which would be printed with an exponent. */}}
{{- with $values.point }}{{ $args = append $args (print "--point=" (ternary . (int64 .) (kindIs "string" .))) }}{{ end }}
{{- with $values.fromCluster }}{{ $args = append $args (print "--from-cluster=" .) }}{{ end }}
{{- if $values.withoutAccess }}{{ $args = append $args "--without-access" }}{{ end }}
{{- $client := dict "root" . "kind" "test" "spec" dict }}
{{- $spec := merge (dict "topologySpread" dict "antiAffinity" "none") (pick .Values.controller "terminationGracePeriodSeconds" "priorityClassName" "nodeSelector" "tolerations") }}
{{- $pod := dict "root" . "kind" "restore" "spec" (merge $spec $values (dict "podLabels" dict "podAnnotations" dict)) "settings" list }}
{{- $hook := dict "helm.sh/hook" "post-install,post-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation" "helm.sh/hook-output-log-policy" "hook-failed" }}
# Starts the restore, and waits until the brokers have finished it. The name is fixed, so that an upgrade replaces
# a Job that still retries with other values.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "thalweg.fullname" . }}-restore
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: restore
  {{- include "thalweg.annotations" (dict "root" . "own" $hook) | nindent 2 }}
spec:
  # The command fails while no broker is ready. With exponential backoff, these retries last over 20 minutes.
  backoffLimit: 8
  # The log names the point, and has the warnings of the restore.
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      {{- include "thalweg.podMetadata" $pod | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "thalweg.podSpec" $pod | nindent 6 }}
      containers:
        - name: restore
          image: {{ include "thalweg.image" . }}
          imagePullPolicy: {{ include "thalweg.pullPolicy" . }}
          securityContext:
            {{- toYaml .Values.containerSecurityContext | nindent 12 }}
          args: {{ toJson $args }}
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - name: THALWEG_BOOTSTRAP
              value: {{ include "thalweg.bootstrap" . }}
            {{- include "thalweg.securityEnv" $client | nindent 12 }}
          resources:
            requests:
              cpu: 50m
              memory: 32Mi
            limits:
              memory: 256Mi
          {{- with include "thalweg.securityMounts" $client }}
          volumeMounts:
            {{- . | nindent 12 }}
          {{- end }}
      {{- with include "thalweg.securityVolumes" $client }}
      volumes:
        {{- . | nindent 8 }}
      {{- end }}
{{- end }}
