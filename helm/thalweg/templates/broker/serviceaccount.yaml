{{- $account := .Values.broker.serviceAccount }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "thalweg.brokerServiceAccountName" . }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
  {{- include "thalweg.annotations" (dict "root" . "own" $account.annotations) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
