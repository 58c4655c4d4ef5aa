{{- $tls := (include "thalweg.security" . | fromJson).tls }}
{{- $names := include "thalweg.tlsNames" . | fromJson }}
{{- $fullname := include "thalweg.fullname" . }}
{{- if and (ne $tls.mode "off") (eq $tls.source "certManager") }}
{{- $manager := .Values.tls.certManager }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $fullname }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
spec:
  secretName: {{ $tls.secret }}
  issuerRef:
    {{- toYaml $manager.issuerRef | nindent 4 }}
  duration: {{ $manager.duration | default "2160h" }}
  renewBefore: {{ $manager.renewBefore | default "720h" }}
  commonName: {{ $fullname }}
  dnsNames:
    {{- toYaml $names.dns | nindent 4 }}
  ipAddresses:
    {{- toYaml $names.ips | nindent 4 }}
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  # Servers also connect to each other, as clients.
  usages: [digital signature, server auth, client auth]
{{- end }}
