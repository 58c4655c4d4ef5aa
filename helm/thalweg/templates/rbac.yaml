{{- if and .Values.rbac.create (eq .Values.broker.rack.mode "initContainer") }}
# Nodes have no namespace. The init container only reads their labels.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ include "thalweg.fullname" . }}-nodes
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ include "thalweg.fullname" . }}-nodes
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Release.Namespace }}-{{ include "thalweg.fullname" . }}-nodes
subjects:
  - kind: ServiceAccount
    name: {{ include "thalweg.brokerServiceAccountName" . }}
    namespace: {{ .Release.Namespace }}
{{- end }}
