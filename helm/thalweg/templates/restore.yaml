{{- if .Values.restore.enabled }}
# Starts the restore, and waits until the brokers have finished it. This is not a hook: `helm --wait` runs hooks only
# when the Cluster resource is ready, and that resource waits for the restore.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "thalweg.restoreJob" . }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: restore
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
# The Job has no ttlSecondsAfterFinished, because Argo CD and Flux would create a deleted Job again.
spec:
  # The command fails while no broker is ready. With exponential backoff, these retries last over 20 minutes.
  backoffLimit: 8
  template:
    {{- include "thalweg.restorePod" . | trim | nindent 4 }}
{{- end }}

{{/* The pod of a Job cannot change, so another pod gives the Job another name. */}}
{{- define "thalweg.restoreJob" -}}
{{- $hash := include "thalweg.restorePod" . | sha256sum | trunc 8 -}}
{{- printf "%s-restore-%s" (include "thalweg.fullname" .) $hash -}}
{{- end -}}

{{- define "thalweg.restorePod" -}}
{{- $values := .Values.restore }}
{{- $args := list "backup" "restore" "--once" (printf "--await-brokers=%d" (int .Values.broker.replicas)) }}
{{- with $values.time }}{{ $args = append $args (print "--time=" .) }}{{ end }}
{{- /* A number from a values file is a float, which would be printed with an exponent. */}}
{{- with $values.point }}{{ $args = append $args (print "--point=" (ternary . (int64 .) (kindIs "string" .))) }}{{ end }}
{{- with $values.fromCluster }}{{ $args = append $args (print "--from-cluster=" .) }}{{ end }}
{{- if $values.withAccess }}{{ $args = append $args "--with-access" }}{{ end }}
{{- if $values.withoutAccess }}{{ $args = append $args "--without-access" }}{{ end }}
{{- if $values.allowOpen }}{{ $args = append $args "--allow-open" }}{{ end }}
{{- $client := dict "root" . "kind" "test" "spec" dict }}
{{- $spec := merge (dict "topologySpread" dict "antiAffinity" "none") (pick .Values.controller "terminationGracePeriodSeconds" "priorityClassName" "nodeSelector" "tolerations") }}
{{- $pod := dict "root" . "kind" "restore" "spec" (merge $spec $values (dict "podLabels" dict "podAnnotations" dict)) "settings" list }}
metadata:
  {{- include "thalweg.podMetadata" $pod | nindent 2 }}
spec:
  restartPolicy: Never
  {{- include "thalweg.podSpec" $pod | nindent 2 }}
  containers:
    - name: restore
      image: {{ include "thalweg.image" . }}
      imagePullPolicy: {{ include "thalweg.pullPolicy" . }}
      securityContext:
        {{- toYaml .Values.containerSecurityContext | nindent 8 }}
      args: {{ toJson $args }}
      terminationMessagePolicy: FallbackToLogsOnError
      env:
        - name: THALWEG_BOOTSTRAP
          value: {{ include "thalweg.bootstrap" . }}
        {{- include "thalweg.securityEnv" $client | nindent 8 }}
      resources:
        requests:
          cpu: 50m
          memory: 32Mi
        limits:
          memory: 256Mi
      {{- with include "thalweg.securityMounts" $client }}
      volumeMounts:
        {{- . | nindent 8 }}
      {{- end }}
  {{- with include "thalweg.securityVolumes" $client }}
  volumes:
    {{- . | nindent 4 }}
  {{- end }}
{{- end -}}
