{{- if .Values.operator.enabled }}
{{- $spec := .Values.operator }}
{{- $name := printf "%s-operator" (include "thalweg.fullname" .) }}
{{- $kind := dict "root" . "kind" "operator" "spec" $spec "port" .Values.metrics.port "settings" (list $spec.settings) "serviceAccountName" $name }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
spec:
  replicas: {{ $spec.replicas }}
  # Two pods at the same time are safe, because only the owner of the lease is active.
  strategy:
    type: RollingUpdate
  selector:
    matchLabels:
      {{- include "thalweg.selector" . | nindent 6 }}
      app.kubernetes.io/component: operator
  template:
    metadata:
      {{- include "thalweg.podMetadata" $kind | nindent 6 }}
    spec:
      {{- include "thalweg.podSpec" $kind | nindent 6 }}
      containers:
        - {{- include "thalweg.container" $kind | nindent 10 }}
          args:
            - operator
            {{- if $spec.allNamespaces }}
            - --all-namespaces
            {{- end }}
            {{- range $key, $value := $spec.settings }}
            - --{{ $key }}={{ $value }}
            {{- end }}
          env:
            {{- include "thalweg.env" $kind | nindent 12 }}
            - name: THALWEG_OPERATOR_IDENTITY
              value: $(POD_NAME)
            - name: THALWEG_OPERATOR_LEASE
              value: {{ include "thalweg.operatorLease" . }}
            {{- if .Values.restore.enabled }}
            - name: THALWEG_OPERATOR_AWAIT_RESTORE
              value: "true"
            {{- end }}
            {{- if not .Values.metrics.enabled }}
            # The probes have no other port to use.
            - name: THALWEG_METRICS_LISTEN
              value: "{{ include "thalweg.any" . }}:{{ .Values.metrics.port }}"
            {{- end }}
          ports:
            - name: metrics
              containerPort: {{ .Values.metrics.port }}
          {{- with include "thalweg.securityMounts" $kind }}
          volumeMounts:
            {{- . | nindent 12 }}
          {{- end }}
      {{- with include "thalweg.securityVolumes" $kind }}
      volumes:
        {{- . | nindent 8 }}
      {{- end }}
{{- end }}
