{{- include "thalweg.check" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "thalweg.fullname" . }}-controller
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
data:
  {{- range $pod := untilStep 1 (int (add 1 .Values.controller.replicas)) 1 }}
  {{- $id := index $.Values.controller.nodeIds (toString $pod) }}
  {{ include "thalweg.fullname" $ }}-controller-{{ $pod }}.toml: |
    node-id = {{ default $pod $id | int }}
    listen = "{{ include "thalweg.any" $ }}:{{ $.Values.controller.port }}"
    advertise = "{{ include "thalweg.controllerEndpoint" (dict "root" $ "pod" $pod) }}"
    voters = "{{ include "thalweg.voters" $ }}"
    {{- if or $id (gt $pod (include "thalweg.founders" $ | int)) }}
    join = true
    {{- end }}
    {{- include "thalweg.modesOff" (dict "root" $ "kind" "controller") | nindent 4 }}
    {{- include "thalweg.toml" (include "thalweg.controllerSettings" $ | fromJson) | nindent 4 }}
  {{- end }}
