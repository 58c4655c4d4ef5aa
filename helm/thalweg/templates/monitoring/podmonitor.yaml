{{- $monitor := .Values.metrics.podMonitor }}
{{- if $monitor.enabled }}
{{- $tls := (include "thalweg.security" . | fromJson).tls }}
{{- /* With permissive, some servers may still run without a certificate. The operator never has one. */}}
{{- $encrypts := eq $tls.mode "required" }}
{{- $servers := list "controller" "broker" "coordinator" }}
{{- $monitors := dict "" $servers }}
{{- if .Values.operator.enabled }}
{{- $monitors = ternary (dict "" $servers "-operator" (list "operator")) (dict "" (append $servers "operator")) $encrypts }}
{{- end }}
{{- range $suffix, $components := $monitors }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "thalweg.fullname" $ }}{{ $suffix }}
  labels:
    {{- include "thalweg.labels" $ | nindent 4 }}
    {{- with $monitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- include "thalweg.annotations" (dict "root" $) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "thalweg.selector" $ | nindent 6 }}
    matchExpressions:
      - key: app.kubernetes.io/component
        operator: In
        values: {{ toJson $components }}
  podTargetLabels: [app.kubernetes.io/component]
  podMetricsEndpoints:
    - port: metrics
      path: /metrics
      interval: {{ $monitor.interval }}
      scrapeTimeout: {{ $monitor.scrapeTimeout }}
      {{- if and $encrypts (not $suffix) }}
      scheme: https
      tlsConfig:
        # Prometheus connects to the address of the pod, which no certificate has.
        serverName: {{ include "thalweg.bootstrap" $ | splitList ":" | first }}
        ca:
          secret:
            name: {{ $tls.secret }}
            key: ca.crt
      {{- end }}
{{- end }}
{{- end }}
