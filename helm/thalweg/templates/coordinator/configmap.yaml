apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "thalweg.fullname" . }}-coordinator
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: coordinator
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
data:
  coordinator.toml: |
    controllers = "{{ include "thalweg.controllers" . }}"
    {{- include "thalweg.modesOff" (dict "root" $ "kind" "coordinator") | nindent 4 }}
    {{- include "thalweg.toml" .Values.coordinator.settings | nindent 4 }}
