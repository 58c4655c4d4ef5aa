{{- range $mirror := .Values.mirrors }}
{{- $call := dict "root" $ "mirror" $mirror }}
---
# Creates the mirror, or gives it these values. The command neither resumes a paused mirror nor changes a promoted one.
# This is not a hook, because a source that is down must not fail an upgrade.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "thalweg.mirrorJob" $call }}
  labels:
    {{- include "thalweg.labels" $ | nindent 4 }}
    app.kubernetes.io/component: mirror
  {{- include "thalweg.annotations" (dict "root" $) | nindent 2 }}
# The Job has no ttlSecondsAfterFinished, because Argo CD and Flux would create a deleted Job again.
spec:
  # The command fails while too few brokers are ready, or while they cannot reach the source. With exponential
  # backoff, these retries last over 20 minutes.
  backoffLimit: 8
  template:
    {{- include "thalweg.mirrorPod" $call | trim | nindent 4 }}
{{- end }}

{{/* The pod of a Job cannot change, so another pod gives the Job another name. Call with (dict "root" $ "mirror" map). */}}
{{- define "thalweg.mirrorJob" -}}
{{- $hash := include "thalweg.mirrorPod" . | sha256sum | trunc 8 -}}
{{- printf "%s-mirror-%s" (include "thalweg.fullname" .root) $hash -}}
{{- end -}}

{{/* The arguments of the command as JSON, without the credentials. */}}
{{- define "thalweg.mirrorArgs" -}}
{{- $mirror := .mirror -}}
{{- /* With an explicit number, the command fails until that many brokers have registered. Without one, the topics of a
new cluster would get only as many replicas as there are brokers at that moment. */ -}}
{{- $replicas := $mirror.replicationFactor | default (get (include "thalweg.controllerSettings" .root | fromJson) "default-replication-factor") -}}
{{- $args := list "mirror" "create" $mirror.name "--or-alter" (print "--from=" (join "," $mirror.from)) (printf "--replication-factor=%d" (int $replicas)) -}}
{{- range $mirror.topics }}{{ $args = append $args (print "--topic=" .) }}{{ end -}}
{{- range $mirror.exclude }}{{ $args = append $args (print "--exclude=" .) }}{{ end -}}
{{- range $mirror.groups }}{{ $args = append $args (print "--group=" .) }}{{ end -}}
{{- if hasKey $mirror "schemas" }}{{ $args = append $args (print "--schemas=" $mirror.schemas) }}{{ end -}}
{{- with $mirror.schemasTopic }}{{ $args = append $args (print "--schemas-topic=" .) }}{{ end -}}
{{- if hasKey $mirror "acls" }}{{ $args = append $args (print "--acls=" $mirror.acls) }}{{ end -}}
{{- with $mirror.throttle }}{{ $args = append $args (print "--throttle=" .) }}{{ end -}}
{{- range $key, $value := $mirror.topicConfig }}{{ $args = append $args (printf "--topic-config=%s=%s" $key $value) }}{{ end -}}
{{- if ($mirror.tls | default dict).enabled }}{{ $args = append $args "--source-tls" }}{{ end -}}
{{- with $mirror.sasl }}{{ $args = append $args (print "--source-user=" .user) }}{{ end -}}
{{- with ($mirror.sasl | default dict).mechanism }}{{ $args = append $args (print "--source-mechanism=" .) }}{{ end -}}
{{- toJson $args -}}
{{- end -}}

{{- define "thalweg.mirrorPod" -}}
{{- $root := .root }}
{{- $tls := .mirror.tls | default dict }}
{{- /* The credentials for the source, by the name of their flag. Only this pod mounts them: it sends them to the brokers. */}}
{{- $files := dict }}
{{- with $tls.caSecret }}{{ $_ := set $files "ca" (dict "secret" . "key" "ca.crt") }}{{ end }}
{{- with $tls.certificateSecret }}{{ $_ := set $files "cert" (dict "secret" . "key" "tls.crt") }}{{ end }}
{{- with $tls.certificateSecret }}{{ $_ := set $files "key" (dict "secret" . "key" "tls.key") }}{{ end }}
{{- with .mirror.sasl }}{{ $_ := set $files "password" (dict "secret" .passwordSecret "key" (.passwordKey | default "password")) }}{{ end }}
{{- $client := dict "root" $root "kind" "test" "spec" dict }}
{{- $spec := merge (dict "topologySpread" dict "antiAffinity" "none") (pick $root.Values.controller "terminationGracePeriodSeconds" "priorityClassName" "nodeSelector" "tolerations") }}
{{- $_ := set $spec "podLabels" (merge (dict "thalweg.dev/mirror" .mirror.name) (.mirror.podLabels | default dict)) }}
{{- $_ = set $spec "podAnnotations" (.mirror.podAnnotations | default dict) }}
{{- $pod := dict "root" $root "kind" "mirror" "spec" $spec "settings" list }}
{{- $mounts := include "thalweg.securityMounts" $client }}
metadata:
  {{- include "thalweg.podMetadata" $pod | nindent 2 }}
spec:
  restartPolicy: Never
  {{- include "thalweg.podSpec" $pod | nindent 2 }}
  containers:
    - name: mirror
      image: {{ include "thalweg.image" $root }}
      imagePullPolicy: {{ include "thalweg.pullPolicy" $root }}
      securityContext:
        {{- toYaml $root.Values.containerSecurityContext | nindent 8 }}
      args: {{ include "thalweg.mirrorArgs" . }}
      terminationMessagePolicy: FallbackToLogsOnError
      env:
        - name: THALWEG_BOOTSTRAP
          value: {{ include "thalweg.bootstrap" $root }}
        {{- range $name, $_ := $files }}
        - name: THALWEG_SOURCE_{{ upper $name }}_FILE
          value: /etc/thalweg-source/{{ $name }}
        {{- end }}
        {{- include "thalweg.securityEnv" $client | nindent 8 }}
      resources:
        requests:
          cpu: 50m
          memory: 32Mi
        limits:
          memory: 256Mi
      {{- if or $files $mounts }}
      volumeMounts:
        {{- if $files }}
        - name: thalweg-source
          mountPath: /etc/thalweg-source
          readOnly: true
        {{- end }}
        {{- $mounts | nindent 8 }}
      {{- end }}
  {{- if or $files $mounts }}
  volumes:
    {{- if $files }}
    - name: thalweg-source
      projected:
        sources:
          {{- range $name, $file := $files }}
          - secret:
              name: {{ $file.secret | quote }}
              items:
                - key: {{ $file.key | quote }}
                  path: {{ $name }}
          {{- end }}
    {{- end }}
    {{- include "thalweg.securityVolumes" $client | nindent 4 }}
  {{- end }}
{{- end -}}
