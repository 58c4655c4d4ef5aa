{{/* Parts that the pods of all services share. Call with (dict "root" $ "kind" "broker" "spec" .Values.broker). */}}

{{- define "thalweg.podMetadata" -}}
labels:
  # Do not include the chart's version: a new chart version alone must not restart the pods.
  {{- include "thalweg.selector" .root | nindent 2 }}
  app.kubernetes.io/component: {{ .kind }}
  {{- with merge (dict) .spec.podLabels .root.Values.commonLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
annotations:
  # A change of the settings restarts the pods. A change of the number of pods does not.
  checksum/settings: {{ .settings | toJson | sha256sum }}
  {{- with merge (dict) .spec.podAnnotations .root.Values.commonAnnotations }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{- define "thalweg.podSpec" -}}
{{- $account := ternary "thalweg.brokerServiceAccountName" "thalweg.serviceAccountName" (eq .kind "broker") -}}
serviceAccountName: {{ .serviceAccountName | default (include $account .root) }}
automountServiceAccountToken: {{ hasKey . "serviceAccountName" }}
# Without this, a Service named thalweg would set variables such as THALWEG_PORT.
enableServiceLinks: false
{{- include "thalweg.pullSecrets" .root }}
securityContext:
  {{- toYaml .root.Values.podSecurityContext | nindent 2 }}
terminationGracePeriodSeconds: {{ .spec.terminationGracePeriodSeconds }}
{{- with .spec.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with .spec.nodeSelector }}
nodeSelector:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .spec.tolerations }}
tolerations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- if eq .spec.antiAffinity "custom" }}
affinity:
  {{- toYaml .spec.affinity | nindent 2 }}
{{- else if eq .spec.antiAffinity "hard" }}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            {{- include "thalweg.selector" .root | nindent 12 }}
            app.kubernetes.io/component: {{ .kind }}
{{- else if eq .spec.antiAffinity "soft" }}
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- include "thalweg.selector" .root | nindent 14 }}
              app.kubernetes.io/component: {{ .kind }}
{{- end }}
{{- if .spec.topologySpread.enabled }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: {{ .spec.topologySpread.topologyKey }}
    whenUnsatisfiable: {{ .spec.topologySpread.whenUnsatisfiable }}
    labelSelector:
      matchLabels:
        {{- include "thalweg.selector" .root | nindent 8 }}
        app.kubernetes.io/component: {{ .kind }}
{{- end }}
{{- with .spec.extraPodSpec }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Image, security context, probes and more of the main container. Also needs "port" and "portName" for the probes. */}}
{{- define "thalweg.container" -}}
name: {{ .kind }}
image: {{ include "thalweg.image" .root }}
imagePullPolicy: {{ include "thalweg.pullPolicy" .root }}
securityContext:
  {{- toYaml .root.Values.containerSecurityContext | nindent 2 }}
resources:
  {{- toYaml .spec.resources | nindent 2 }}
{{- if gt (int .spec.preStopHealthSeconds) 0 }}
lifecycle:
  preStop:
    # Wait until all partitions are in sync, so that a rolling restart has only one lagging broker at a time.
    # After the time limit, the pod stops anyway.
    exec:
      command: [/thalweg, cluster, health, --timeout-ms={{ mul 1000 (int .spec.preStopHealthSeconds) }}]
{{- else if gt (int .spec.preStopSleepSeconds) 0 }}
lifecycle:
  preStop:
    sleep:
      seconds: {{ .spec.preStopSleepSeconds }}
{{- end }}
# The probes use the standard health service. A broker or coordinator has started when it has registered. A
# controller that waits for a majority counts as started, and is ready when it has the metadata of the others.
# Liveness does not depend on other pods, so that a cluster without a majority is not restarted.
startupProbe:
  {{- include "thalweg.probe" (dict "in" . "service" (ternary "thalweg.live" (printf "thalweg.%s" .kind) (eq .kind "controller"))) | nindent 2 }}
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: {{ div (add (int .spec.startupSeconds) 4) 5 }}
livenessProbe:
  {{- include "thalweg.probe" (dict "in" . "service" "thalweg.live") | nindent 2 }}
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
readinessProbe:
  {{- if and (eq .kind "broker") (ne (toString .spec.readiness) "registered") }}
  # The disruption budget counts ready pods, so a broker with lagging replicas must soon stop being ready.
  {{- include "thalweg.probe" (dict "in" . "service" "thalweg.in-sync") | nindent 2 }}
  periodSeconds: 2
  {{- else }}
  {{- include "thalweg.probe" (dict "in" . "service" (printf "thalweg.%s" .kind)) | nindent 2 }}
  periodSeconds: 5
  {{- end }}
  timeoutSeconds: 5
  failureThreshold: 2
{{- end -}}

{{/* Selects the health service of a probe: by name on the metrics port, or the whole server on its own port if there is no
metrics port. A controller's own port only reports readiness, so its liveness probe only connects to the port. */}}
{{- define "thalweg.probe" -}}
{{- if .in.root.Values.metrics.enabled -}}
grpc:
  port: {{ .in.root.Values.metrics.port }}
  service: {{ .service }}
{{- else if eq .service "thalweg.in-sync" -}}
exec:
  command: [/thalweg, health, --service={{ .service }}, "{{ ternary "[::1]" "127.0.0.1" .in.root.Values.ipv6 }}:{{ .in.root.Values.metrics.port }}"]
{{- else if and (eq .in.kind "controller") (eq .service "thalweg.live") -}}
tcpSocket:
  port: {{ .in.port }}
{{- else if and (ne .in.kind "operator") (ne (include "thalweg.security" .in.root | fromJson).tls.mode "off") -}}
# Kubernetes cannot check the health of a port with TLS. This command uses the certificate of the pod.
exec:
  command: [/thalweg, health, "{{ ternary "[::1]" "127.0.0.1" .in.root.Values.ipv6 }}:{{ .in.port }}"]
{{- else -}}
grpc:
  port: {{ .in.port }}
{{- end -}}
{{- end -}}

{{/* The standard environment variables of OpenTelemetry. */}}
{{- define "thalweg.otel" -}}
{{- $telemetry := .root.Values.telemetry -}}
{{- with $telemetry.otlp.endpoint }}
- name: OTEL_EXPORTER_OTLP_ENDPOINT
  value: {{ . | quote }}
{{- if eq (toString $telemetry.otlp.protocol) "http/protobuf" }}
- name: OTEL_EXPORTER_OTLP_PROTOCOL
  value: http/protobuf
{{- end }}
{{- if $telemetry.otlp.caSecret }}
- name: OTEL_EXPORTER_OTLP_CERTIFICATE
  value: /etc/thalweg-otlp-ca/ca.crt
{{- end }}
{{- with $telemetry.otlp.headersSecret.name }}
- name: OTEL_EXPORTER_OTLP_HEADERS
  valueFrom:
    secretKeyRef:
      name: {{ . }}
      key: {{ $telemetry.otlp.headersSecret.key }}
{{- end }}
{{- range $signal := list "traces" "metrics" "logs" }}
{{- if not (index $telemetry $signal).enabled }}
- name: OTEL_{{ upper $signal }}_EXPORTER
  value: none
{{- end }}
{{- end }}
{{- if $telemetry.traces.enabled }}
- name: OTEL_TRACES_SAMPLER
  value: parentbased_traceidratio
- name: OTEL_TRACES_SAMPLER_ARG
  value: {{ $telemetry.traces.sampleRatio | quote }}
{{- end }}
{{- if $telemetry.metrics.enabled }}
- name: OTEL_METRIC_EXPORT_INTERVAL
  value: {{ mul 1000 (int $telemetry.metrics.intervalSeconds) | quote }}
{{- end }}
- name: POD_UID
  valueFrom:
    fieldRef:
      fieldPath: metadata.uid
- name: NODE_NAME
  valueFrom:
    fieldRef:
      fieldPath: spec.nodeName
{{- $attributes := dict "k8s.namespace.name" $.root.Release.Namespace "k8s.pod.name" "$(POD_NAME)" "k8s.pod.uid" "$(POD_UID)" "k8s.node.name" "$(NODE_NAME)" "service.namespace" (include "thalweg.fullname" $.root) }}
{{- $pairs := list }}
{{- range $name, $value := merge (dict) $telemetry.resourceAttributes $attributes }}
{{- $pairs = append $pairs (printf "%s=%s" $name $value) }}
{{- end }}
- name: OTEL_RESOURCE_ATTRIBUTES
  value: {{ join "," $pairs | quote }}
{{- end }}
{{- end -}}

{{/* Environment variables of all services. */}}
{{- define "thalweg.env" -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: THALWEG_LOG_FORMAT
  value: {{ .root.Values.log.format }}
- name: THALWEG_LOG_LEVEL
  value: {{ .root.Values.log.level | quote }}
{{- if .root.Values.metrics.enabled }}
- name: THALWEG_METRICS_LISTEN
  value: "{{ include "thalweg.any" .root }}:{{ .root.Values.metrics.port }}"
{{- end }}
{{- include "thalweg.securityEnv" . }}
{{- include "thalweg.otel" . }}
{{- with .spec.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "thalweg.metricsPort" -}}
{{- if .Values.metrics.enabled }}
- name: metrics
  containerPort: {{ .Values.metrics.port }}
{{- end }}
{{- end -}}

{{/* A volume claim. Call with (dict "root" $ "name" "data" "persistence" .Values.broker.persistence). */}}
{{- define "thalweg.claim" -}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
    name: {{ .name }}
    {{- with .persistence.annotations }}
    annotations:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  spec:
    accessModes:
      {{- toYaml .persistence.accessModes | nindent 6 }}
    {{- with default .root.Values.global.storageClass .persistence.storageClass }}
    storageClassName: {{ if eq . "-" }}""{{ else }}{{ . }}{{ end }}
    {{- end }}
    resources:
      requests:
        storage: {{ .persistence.size }}
{{- end -}}

{{/* A step of `helm test`. Call with (dict "root" $ "step" (dict "name" .. "args" list)). */}}
{{- define "thalweg.testStep" -}}
- name: {{ .step.name }}
  image: {{ include "thalweg.image" .root }}
  imagePullPolicy: {{ include "thalweg.pullPolicy" .root }}
  securityContext:
    {{- toYaml .root.Values.containerSecurityContext | nindent 4 }}
  args: {{ .step.args | toJson }}
  env:
    - name: POD_UID
      valueFrom:
        fieldRef:
          fieldPath: metadata.uid
    - name: TOPIC
      value: helm-test-$(POD_UID)
    - name: THALWEG_MIN_BROKERS
      value: {{ .root.Values.broker.replicas | quote }}
    - name: THALWEG_BOOTSTRAP
      value: {{ include "thalweg.bootstrap" .root }}
    {{- include "thalweg.securityEnv" (dict "root" .root "kind" "test" "spec" dict) | nindent 4 }}
  resources:
    requests:
      cpu: 50m
      memory: 32Mi
    limits:
      memory: 256Mi
  volumeMounts:
    - name: records
      mountPath: /records
      readOnly: true
    {{- include "thalweg.securityMounts" (dict "root" .root "kind" "test") | nindent 4 }}
{{- end -}}
