{{- $kafka := include "thalweg.kafka" . | fromJson -}}
{{- $http := .Values.broker.http -}}
# The Service for bootstrap: it selects any broker that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "thalweg.fullname" . }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
  {{- include "thalweg.annotations" (dict "root" . "own" .Values.broker.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.broker.service.type }}
  {{- if and .Values.broker.service.sameZone (semverCompare ">=1.31.0-0" .Capabilities.KubeVersion.Version) }}
  trafficDistribution: {{ semverCompare ">=1.35.0-0" .Capabilities.KubeVersion.Version | ternary "PreferSameZone" "PreferClose" }}
  {{- end }}
  ports:
    - name: grpc
      port: {{ .Values.broker.ports.client }}
      targetPort: grpc
      appProtocol: {{ include "thalweg.appProtocol" $ }}
      {{- with .Values.broker.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
    {{- if $kafka.enabled }}
    - name: kafka
      port: {{ $kafka.port }}
      targetPort: kafka
    {{- end }}
    {{- if $kafka.external }}
    - name: kafka-external
      port: {{ $kafka.externalPort }}
      targetPort: kafka-external
    {{- end }}
    {{- if $http.enabled }}
    - name: web
      port: {{ $http.port }}
      targetPort: web
    {{- end }}
  selector:
    {{- include "thalweg.selector" . | nindent 4 }}
    app.kubernetes.io/component: broker
---
# A DNS name for each broker.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "thalweg.fullname" . }}-broker
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
    - name: grpc
      port: {{ .Values.broker.ports.client }}
      targetPort: grpc
      appProtocol: {{ include "thalweg.appProtocol" $ }}
    - name: grpc-internal
      port: {{ .Values.broker.ports.internal }}
      targetPort: grpc-internal
      appProtocol: {{ include "thalweg.appProtocol" $ }}
    {{- if $kafka.enabled }}
    - name: kafka
      port: {{ $kafka.port }}
      targetPort: kafka
    {{- end }}
  selector:
    {{- include "thalweg.selector" . | nindent 4 }}
    app.kubernetes.io/component: broker
{{- $external := .Values.broker.external }}
{{- if $external.enabled }}
{{- range $pod := untilStep 1 (int (add 1 (include "thalweg.brokersEver" . | int))) 1 }}
{{- $name := printf "%s-broker-%d" (include "thalweg.fullname" $) $pod }}
{{- $annotations := dict }}
{{- range $key, $value := $external.annotations }}
{{- $_ := set $annotations $key ($value | toString | replace "{id}" (toString $pod)) }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-external
  labels:
    {{- include "thalweg.labels" $ | nindent 4 }}
    app.kubernetes.io/component: broker
  {{- include "thalweg.annotations" (dict "root" $ "own" $annotations) | nindent 2 }}
spec:
  type: {{ $external.type }}
  # A broker that is not ready because some replicas lag can still lead other partitions.
  publishNotReadyAddresses: true
  externalTrafficPolicy: {{ $external.externalTrafficPolicy }}
  {{- if and (eq $external.type "LoadBalancer") $external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml $external.loadBalancerSourceRanges | nindent 4 }}
  {{- end }}
  ports:
    - name: grpc
      port: {{ $.Values.broker.ports.client }}
      targetPort: grpc
      appProtocol: {{ include "thalweg.appProtocol" $ }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $external.firstNodePort $pod -1 }}
      {{- end }}
    {{- if $kafka.external }}
    - name: kafka-external
      port: {{ $kafka.externalPort }}
      targetPort: kafka-external
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ add $kafka.firstNodePort $pod -1 }}
      {{- end }}
    {{- end }}
  selector:
    {{- include "thalweg.selector" $ | nindent 4 }}
    app.kubernetes.io/component: broker
    statefulset.kubernetes.io/pod-name: {{ $name }}
{{- end }}
{{- end }}
