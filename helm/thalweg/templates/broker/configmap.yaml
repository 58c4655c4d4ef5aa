{{- $external := .Values.broker.external }}
{{- $kafka := include "thalweg.kafka" . | fromJson }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "thalweg.fullname" . }}-broker
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
data:
  {{- if $external.enabled }}
  {{- /* Each broker advertises its own address. */}}
  {{- range $pod := untilStep 1 (int (add 1 (include "thalweg.brokersEver" . | int))) 1 }}
  {{- $port := $.Values.broker.ports.client }}
  {{- if eq $external.type "NodePort" }}{{ $port = add $external.firstNodePort $pod -1 }}{{ end }}
  {{ include "thalweg.fullname" $ }}-broker-{{ $pod }}.toml: |
    advertise = "{{ $external.host | replace "{id}" (toString $pod) }}:{{ $port }}"
    {{- if $kafka.external }}
    kafka-external-listen = "{{ include "thalweg.any" $ }}:{{ $kafka.externalPort }}"
    kafka-external-advertise = "{{ include "thalweg.kafkaOutside" (dict "root" $ "pod" $pod) }}"
    {{- end }}
    {{- include "thalweg.modesOff" (dict "root" $ "kind" "broker") | nindent 4 }}
    {{- include "thalweg.toml" $.Values.broker.settings | nindent 4 }}
  {{- end }}
  {{- else }}
  broker.toml: |
    {{- include "thalweg.modesOff" (dict "root" $ "kind" "broker") | nindent 4 }}
    {{- include "thalweg.toml" .Values.broker.settings | nindent 4 }}
  {{- end }}
