{{- /* Without the Job of prepare.yaml, Helm creates the Secrets that are missing. As hooks, they stay when the release changes. */}}
{{- $security := include "thalweg.security" . | fromJson }}
{{- if and $security.lookups (not (include "thalweg.hasPrepare" .)) }}
{{- $fullname := include "thalweg.fullname" . }}
{{- $new := dict }}
{{- with $security.access }}
{{- if and (ne .mode "off") (eq .source "chart") (not (lookup "v1" "Secret" $.Release.Namespace .secret)) }}
{{- $_ := set $new .secret (dict "token" (randAlphaNum 48 | b64enc)) }}
{{- end }}
{{- end }}

{{- $tls := $security.tls }}
{{- $hash := include "thalweg.tlsNamesHash" . }}
{{- if and (ne $tls.mode "off") (eq $tls.source "chart") }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace $tls.secret }}
{{- if ne $hash (dig "metadata" "annotations" "thalweg.dev/names" "" $secret) }}
{{- $ca := dict }}
{{- with lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $fullname) }}
{{- $ca = buildCustomCert (index .data "tls.crt") (index .data "tls.key") }}
{{- else }}
{{- if $secret }}
{{- fail (printf "\n\n  the servers need a certificate with other names, but the Secret %s-ca with the key of the CA is missing: restore it, or use tls.existingSecret\n" $fullname) }}
{{- end }}
{{- $ca = genCAWithKey (printf "%s CA" $fullname) 3650 (genPrivateKey "ecdsa") }}
{{- $_ := set $new (printf "%s-ca" $fullname) (dict "tls.crt" ($ca.Cert | b64enc) "tls.key" ($ca.Key | b64enc)) }}
{{- end }}
{{- $names := include "thalweg.tlsNames" . | fromJson }}
{{- $cert := genSignedCertWithKey $fullname $names.ips $names.dns 3650 $ca (genPrivateKey "ecdsa") }}
{{- $_ := set $new $tls.secret (dict "ca.crt" (dig "data" "ca.crt" ($ca.Cert | b64enc) $secret) "tls.crt" ($cert.Cert | b64enc) "tls.key" ($cert.Key | b64enc)) }}
{{- end }}
{{- end }}

{{- range $name, $data := $new }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    {{- if eq $name $tls.secret }}
    thalweg.dev/names: {{ $hash | quote }}
    {{- end }}
type: {{ ternary "Opaque" "kubernetes.io/tls" (hasKey $data "token") }}
data:
  {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
