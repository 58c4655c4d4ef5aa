{{/* Rules for outgoing connections, if they are restricted. */}}
{{- define "thalweg.egress" -}}
{{- if .Values.networkPolicy.egress.restricted }}
egress:
  - to:
      - podSelector:
          matchLabels:
            {{- include "thalweg.selector" . | nindent 12 }}
  - ports:
      - protocol: UDP
        port: 53
      - protocol: TCP
        port: 53
  {{- with .Values.telemetry.otlp.endpoint }}
  - ports:
      - protocol: TCP
        port: {{ regexFind ":[0-9]+$" (urlParse .).host | trimPrefix ":" | default (ternary 443 80 (hasPrefix "https://" .)) }}
    {{- with $.Values.networkPolicy.egress.collectors }}
    to:
      {{- toYaml . | nindent 6 }}
    {{- end }}
  {{- end }}
  {{- with .Values.networkPolicy.egress.extra }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end -}}
{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $inside := dict "controller" (list "controller" "broker" "coordinator") "broker" (list "broker" "coordinator") "coordinator" (list "broker") }}
{{- $egress := $policy.egress }}
{{- $kafka := include "thalweg.kafka" . | fromJson }}
{{- $http := .Values.broker.http }}
{{- $port := dict "controller" .Values.controller.port "broker" .Values.broker.ports.internal "coordinator" .Values.coordinator.port }}
{{- range $kind := list "controller" "broker" "coordinator" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "thalweg.fullname" $ }}-{{ $kind }}
  labels:
    {{- include "thalweg.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $kind }}
  {{- include "thalweg.annotations" (dict "root" $) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "thalweg.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $kind }}
  policyTypes: [Ingress{{ if $egress.restricted }}, Egress{{ end }}]
  ingress:
    - ports:
        - protocol: TCP
          port: {{ index $port $kind }}
      from:
        - podSelector:
            matchLabels:
              {{- include "thalweg.selector" $ | nindent 14 }}
            matchExpressions:
              - key: app.kubernetes.io/component
                operator: In
                values: {{ index $inside $kind | toJson }}
    {{- if eq $kind "broker" }}
    - ports:
        - protocol: TCP
          port: {{ $.Values.broker.ports.client }}
        {{- if $kafka.enabled }}
        - protocol: TCP
          port: {{ $kafka.port }}
        {{- end }}
        {{- if $kafka.external }}
        - protocol: TCP
          port: {{ $kafka.externalPort }}
        {{- end }}
        {{- if $http.enabled }}
        - protocol: TCP
          port: {{ $http.port }}
        {{- end }}
      {{- with $policy.clients }}
      from:
        # Thalweg's own pods: other brokers, the Jobs, and the pod of `helm test`.
        - podSelector:
            matchLabels:
              {{- include "thalweg.selector" $ | nindent 14 }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- if $.Values.metrics.enabled }}
    - ports:
        - protocol: TCP
          port: {{ $.Values.metrics.port }}
      {{- with $policy.scrapers }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
  {{- include "thalweg.egress" $ | nindent 2 }}
    {{- if and $egress.restricted (eq $kind "broker") }}
    {{- with $.Values.broker.objectStore.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- range $mirror := $.Values.mirrors }}
    {{- with $mirror.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
    {{- end }}
    {{- end }}
{{- end }}
{{- end }}
