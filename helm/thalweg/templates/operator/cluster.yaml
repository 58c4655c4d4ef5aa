{{- if include "thalweg.hasCluster" . }}
apiVersion: thalweg.io/v1alpha1
kind: Cluster
metadata:
  name: {{ include "thalweg.fullname" . }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
spec:
  {{- if .Values.broker.autoscaling.enabled }}
  # The autoscaler owns `brokers`. The operator sets its first value.
  oneAtATime: true
  {{- else }}
  brokers: {{ .Values.broker.replicas }}
  {{- end }}
  statefulSet:
    name: {{ include "thalweg.fullname" . }}-broker
  bootstrap:
    - {{ include "thalweg.bootstrap" . }}
  volumes: {{ ternary "Delete" "Retain" .Values.operator.deleteVolumes }}
{{- end }}
