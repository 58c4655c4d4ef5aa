{{/*
TLS and access control. Returns JSON:
  lookups    whether `lookup` works. It finds nothing in `helm template`, in --dry-run=client and in Argo CD
  running    whether the release has servers already, and ready, whether some of them are ready
  tls        mode (off, permissive or required), auto, guessed (auto without lookups), source (chart, certManager or existing), secret
  access     mode, auto, guessed, source (chart or existing), secret, key
  oidc       issuer (empty: none), audience, useServiceAccount
tls.was, tls.secretWas and access.was tell how the existing servers run.
*/}}
{{- define "thalweg.security" -}}
{{- /* The result is stored, because each `lookup` is a request. */ -}}
{{- if not (hasKey . "thalwegSecurity") -}}
{{- $name := include "thalweg.fullname" . -}}
{{- $servers := dict -}}
{{- range $kind := list "controller" "broker" "coordinator" -}}
{{- if not $servers -}}
{{- $servers = lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" $name $kind) -}}
{{- end -}}
{{- end -}}
{{- /* Every namespace has this ConfigMap. The release's namespace may not exist yet. */ -}}
{{- $lookups := not (empty $servers) -}}
{{- range $namespace := list .Release.Namespace "default" -}}
{{- if not $lookups -}}
{{- $lookups = not (empty (lookup "v1" "ConfigMap" $namespace "kube-root-ca.crt")) -}}
{{- end -}}
{{- end -}}
{{- $annotations := dig "metadata" "annotations" (dict) $servers | default dict -}}

{{- $values := .Values.tls -}}
{{- $tls := dict "was" (index $annotations "thalweg.dev/tls" | default "off") "secretWas" (index $annotations "thalweg.dev/tls-secret" | default "") -}}
{{- $_ := set $tls "extraEnv" (include "thalweg.extraEnvSets" (dict "root" . "kinds" (list "controller" "broker" "coordinator") "prefix" "THALWEG_TLS")) -}}
{{- $_ := include "thalweg.setMode" (dict "into" $tls "values" $values "running" $servers) -}}
{{- if $values.existingSecret -}}
{{- $_ := merge $tls (dict "source" "existing" "secret" $values.existingSecret) -}}
{{- else if $values.certManager.issuerRef.name -}}
{{- $_ := merge $tls (dict "source" "certManager" "secret" (printf "%s-tls-issued" $name)) -}}
{{- else -}}
{{- $_ := merge $tls (dict "source" "chart" "secret" (printf "%s-tls" $name)) -}}
{{- end -}}

{{- $values = .Values.accessControl -}}
{{- $access := dict "was" (index $annotations "thalweg.dev/access-control" | default "off") -}}
{{- $_ := set $access "extraEnv" (include "thalweg.extraEnvSets" (dict "root" . "kinds" (list "broker") "prefix" "THALWEG_ACCESS_CONTROL")) -}}
{{- $_ := include "thalweg.setMode" (dict "into" $access "values" $values "running" $servers) -}}
{{- $secret := $values.adminToken.existingSecret -}}
{{- if $secret -}}
{{- $_ := merge $access (dict "source" "existing" "secret" $secret "key" $values.adminToken.key) -}}
{{- else -}}
{{- $_ := merge $access (dict "source" "chart" "secret" (printf "%s-admin-token" $name) "key" "token") -}}
{{- end -}}

{{- range list $tls $access -}}
{{- $_ := set . "guessed" (and .auto (not .extraEnv) (not $lookups)) -}}
{{- end -}}

{{- $oidc := pick $values.oidc "issuer" "audience" "useServiceAccount" -}}

{{- $ready := gt (int (dig "status" "readyReplicas" 0 $servers)) 0 -}}
{{- $_ := set . "thalwegSecurity" (dict "lookups" $lookups "running" (not (empty $servers)) "ready" $ready "tls" $tls "access" $access "oidc" $oidc | toJson) -}}
{{- end -}}
{{- .thalwegSecurity -}}
{{- end -}}

{{/*
Sets "mode" and "auto". With auto, existing servers keep their mode, and new ones use "required". _check.tpl refuses to
keep off in this way. YAML reads off without quotes as false.
*/}}
{{- define "thalweg.setMode" -}}
{{- $mode := ternary "off" (toString .values.mode) (eq (toString .values.mode) "false") -}}
{{- $_ := set .into "auto" (eq $mode "auto") -}}
{{- if eq $mode "auto" -}}
{{- $mode = ternary .into.was "required" (not (empty .running)) -}}
{{- if .into.extraEnv -}}{{- $mode = "off" -}}{{- end -}}
{{- end -}}
{{- $_ := set .into "mode" $mode -}}
{{- end -}}

{{/* The first value extraEnv that sets a variable with this prefix, such as broker.extraEnv. */}}
{{- define "thalweg.extraEnvSets" -}}
{{- $found := list -}}
{{- range $kind := .kinds -}}
{{- range (index $.root.Values $kind).extraEnv -}}
{{- if hasPrefix $.prefix .name -}}{{- $found = append $found (printf "%s.extraEnv" $kind) -}}{{- end -}}
{{- end -}}
{{- end -}}
{{- with $found -}}{{- first . -}}{{- end -}}
{{- end -}}

{{/*
The lines of a server's settings file that turn TLS and access control off. A server does not start without a mode.
Variables win over the file, so these lines never replace another mode. They stay with permissive, because a pod that the
rolling update has not reached yet reads the new file when it restarts. Call with (dict "root" $ "kind" "broker").
*/}}
{{- define "thalweg.modesOff" -}}
{{- $security := include "thalweg.security" .root | fromJson -}}
{{- $parts := dict "tls" $security.tls -}}
{{- if eq .kind "broker" }}{{ $_ := set $parts "access-control" $security.access }}{{ end -}}
{{- range $setting, $part := $parts -}}
{{- /* With auto and extraEnv, nobody has asked for off: the variables must name the mode. */ -}}
{{- if and (ne $part.mode "required") (not (and $part.auto $part.extraEnv)) }}
{{ $setting }} = "off"
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Annotations of the StatefulSets, from which the next upgrade learns how the servers run. */}}
{{- define "thalweg.securityAnnotations" -}}
{{- $security := include "thalweg.security" . | fromJson -}}
{{- $annotations := dict -}}
{{- if ne $security.tls.mode "off" -}}
{{- $annotations = dict "thalweg.dev/tls" $security.tls.mode "thalweg.dev/tls-secret" $security.tls.secret -}}
{{- end -}}
{{- if ne $security.access.mode "off" -}}
{{- $_ := set $annotations "thalweg.dev/access-control" $security.access.mode -}}
{{- end -}}
{{- $annotations | toJson -}}
{{- end -}}

{{/*
Environment variables for TLS and the administrator's token. Commands in the pod use them too, such as preStop. Call with
(dict "root" $ "kind" "broker" "spec" .Values.broker).
*/}}
{{- define "thalweg.securityEnv" -}}
{{- $security := include "thalweg.security" .root | fromJson -}}
{{- $isServer := has .kind (list "controller" "broker" "coordinator") -}}
{{- $env := list -}}
{{- if ne $security.tls.mode "off" -}}
{{- if ne .kind "test" -}}
{{- /* The operator must not send its token without TLS. With permissive, the servers accept its connections too. */ -}}
{{- $env = append $env (dict "name" "THALWEG_TLS" "value" (ternary $security.tls.mode "required" $isServer)) -}}
{{- end -}}
{{- $env = append $env (dict "name" "THALWEG_TLS_CA_FILE" "value" "/etc/thalweg-tls/ca.crt") -}}
{{- if $isServer -}}
{{- $env = append $env (dict "name" "THALWEG_TLS_CERT_FILE" "value" "/etc/thalweg-tls/tls.crt") -}}
{{- $env = append $env (dict "name" "THALWEG_TLS_KEY_FILE" "value" "/etc/thalweg-tls/tls.key") -}}
{{- $names := list -}}
{{- range $kind := list "controller" "broker" "coordinator" -}}
{{- $names = append $names (printf "*.%s-%s.%s.svc.%s" (include "thalweg.fullname" $.root) $kind $.root.Release.Namespace $.root.Values.clusterDomain) -}}
{{- end -}}
{{- $env = append $env (dict "name" "THALWEG_TLS_SERVER_NAMES" "value" (join "," (.root.Values.tls.serverNames | default $names))) -}}
{{- $secrets := include "thalweg.optionalSecrets" . | fromJson -}}
{{- if index $secrets "client-ca" -}}
{{- $env = append $env (dict "name" "THALWEG_TLS_CLIENT_CA_FILE" "value" "/etc/thalweg-client-ca/ca.crt") -}}
{{- end -}}
{{- if $secrets.public -}}
{{- $env = append $env (dict "name" "THALWEG_TLS_PUBLIC_CERT_FILE" "value" "/etc/thalweg-public/tls.crt") -}}
{{- $env = append $env (dict "name" "THALWEG_TLS_PUBLIC_KEY_FILE" "value" "/etc/thalweg-public/tls.key") -}}
{{- end -}}
{{- if .root.Values.metrics.enabled -}}
{{- /* The probes of Kubernetes cannot use TLS. */ -}}
{{- $env = append $env (dict "name" "THALWEG_METRICS_TLS" "value" "permissive") -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if and (ne $security.access.mode "off") (has .kind (list "broker" "operator" "test")) -}}
{{- if eq .kind "broker" -}}
{{- $env = append $env (dict "name" "THALWEG_ACCESS_CONTROL" "value" $security.access.mode) -}}
{{- $env = append $env (dict "name" "THALWEG_ADMIN_TOKEN_FILE" "value" "/etc/thalweg-admin/token") -}}
{{- with .root.Values.accessControl.superUsers -}}
{{- $env = append $env (dict "name" "THALWEG_SUPER_USERS" "value" (join "," .)) -}}
{{- end -}}
{{- $oidc := .root.Values.accessControl.oidc -}}
{{- with $security.oidc.issuer -}}
{{- $env = append $env (dict "name" "THALWEG_OIDC_ISSUER" "value" .) -}}
{{- $env = append $env (dict "name" "THALWEG_OIDC_AUDIENCE" "value" $security.oidc.audience) -}}
{{- with $oidc.principalClaim -}}{{- $env = append $env (dict "name" "THALWEG_OIDC_PRINCIPAL_CLAIM" "value" .) -}}{{- end -}}
{{- with $oidc.groupsClaim -}}{{- $env = append $env (dict "name" "THALWEG_OIDC_GROUPS_CLAIM" "value" .) -}}{{- end -}}
{{- if and $oidc.caSecret (not $security.oidc.useServiceAccount) -}}
{{- $env = append $env (dict "name" "THALWEG_OIDC_CA_FILE" "value" "/etc/thalweg-oidc-ca/ca.crt") -}}
{{- end -}}
{{- end -}}
{{- $providers := list -}}
{{- range $oidc.providers -}}
{{- $settings := list -}}
{{- range $key, $value := . -}}{{- $settings = append $settings (printf "%s=%s" $key $value) -}}{{- end -}}
{{- $providers = append $providers (join " " $settings) -}}
{{- end -}}
{{- with $providers -}}{{- $env = append $env (dict "name" "THALWEG_OIDC_PROVIDERS" "value" (join "," .)) -}}{{- end -}}
{{- if $security.oidc.useServiceAccount -}}
{{- $env = append $env (dict "name" "THALWEG_OIDC_CA_FILE" "value" "/etc/thalweg-oidc/ca.crt") -}}
{{- $env = append $env (dict "name" "THALWEG_OIDC_TOKEN_FILE" "value" "/etc/thalweg-oidc/token") -}}
{{- end -}}
{{- end -}}
{{- $env = append $env (dict "name" "THALWEG_TOKEN_FILE" "value" "/etc/thalweg-admin/token") -}}
{{- end -}}
{{- if and (eq $security.tls.mode "off") (not $security.tls.extraEnv) (has .kind (list "broker" "test")) -}}
{{- $env = append $env (dict "name" "THALWEG_ALLOW_PLAINTEXT_CREDENTIALS" "value" "true") -}}
{{- end -}}
{{- $own := list -}}
{{- range .spec.extraEnv -}}{{- $own = append $own .name -}}{{- end -}}
{{- range $env }}
{{- if not (has .name $own) }}
- name: {{ .name }}
  value: {{ .value | quote }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The optional Secrets of a pod as JSON, by the end of their folder's name. */}}
{{- define "thalweg.optionalSecrets" -}}
{{- $security := include "thalweg.security" .root | fromJson -}}
{{- $secrets := dict -}}
{{- if and (has .kind (list "controller" "broker" "coordinator")) (ne $security.tls.mode "off") -}}
{{- with .root.Values.tls.clientCaSecret -}}{{- $_ := set $secrets "client-ca" . -}}{{- end -}}
{{- end -}}
{{- if and (eq .kind "broker") (ne $security.tls.mode "off") -}}
{{- with .root.Values.tls.publicSecret -}}{{- $_ := set $secrets "public" . -}}{{- end -}}
{{- end -}}
{{- if and (eq .kind "broker") (ne $security.access.mode "off") -}}
{{- with .root.Values.accessControl.oidc.caSecret -}}{{- $_ := set $secrets "oidc-ca" . -}}{{- end -}}
{{- end -}}
{{- if ne .kind "test" -}}
{{- with .root.Values.telemetry.otlp.caSecret -}}{{- $_ := set $secrets "otlp-ca" . -}}{{- end -}}
{{- end -}}
{{- if eq .kind "broker" -}}
{{- with .root.Values.broker.objectStore.caSecret -}}{{- $_ := set $secrets "store-ca" . -}}{{- end -}}
{{- end -}}
{{- $secrets | toJson -}}
{{- end -}}

{{/* Mounts for the files of thalweg.securityEnv. They are folders, because files that are mounted with subPath never change. */}}
{{- define "thalweg.securityMounts" -}}
{{- $security := include "thalweg.security" .root | fromJson -}}
{{- if ne $security.tls.mode "off" }}
- name: thalweg-tls
  mountPath: /etc/thalweg-tls
  readOnly: true
{{- end }}
{{- if and (ne $security.access.mode "off") (has .kind (list "broker" "operator" "test")) }}
- name: thalweg-admin
  mountPath: /etc/thalweg-admin
  readOnly: true
{{- end }}
{{- if and $security.oidc.useServiceAccount (eq .kind "broker") }}
- name: thalweg-oidc
  mountPath: /etc/thalweg-oidc
  readOnly: true
{{- end }}
{{- range $name, $_ := include "thalweg.optionalSecrets" . | fromJson }}
- name: thalweg-{{ $name }}
  mountPath: /etc/thalweg-{{ $name }}
  readOnly: true
{{- end }}
{{- end -}}

{{/* The volumes of these mounts. With "optional", the pod also starts before the Secrets exist. */}}
{{- define "thalweg.securityVolumes" -}}
{{- $security := include "thalweg.security" .root | fromJson -}}
{{- if ne $security.tls.mode "off" }}
- name: thalweg-tls
  secret:
    secretName: {{ $security.tls.secret }}
    {{- if .optional }}
    optional: true
    {{- end }}
    {{- if has .kind (list "operator" "test") }}
    # Clients do not need the servers' key.
    items:
      - key: ca.crt
        path: ca.crt
    {{- end }}
{{- end }}
{{- if and (ne $security.access.mode "off") (has .kind (list "broker" "operator" "test")) }}
- name: thalweg-admin
  secret:
    secretName: {{ $security.access.secret }}
    {{- if .optional }}
    optional: true
    {{- end }}
    items:
      - key: {{ $security.access.key }}
        path: token
{{- end }}
{{- if and $security.oidc.useServiceAccount (eq .kind "broker") }}
- name: thalweg-oidc
  projected:
    sources:
      - serviceAccountToken:
          path: token
      - configMap:
          name: kube-root-ca.crt
          items:
            - key: ca.crt
              path: ca.crt
{{- end }}
{{- range $name, $secret := include "thalweg.optionalSecrets" . | fromJson }}
- name: thalweg-{{ $name }}
  secret:
    secretName: {{ $secret | quote }}
    {{- if hasSuffix "-ca" $name }}
    # The Secret may also have the key of the CA.
    items:
      - key: ca.crt
        path: ca.crt
    {{- end }}
{{- end }}
{{- end -}}

{{/* The protocol of the ports for gRPC. Some load balancers would check a port with "https" by an HTTP request, and fail. */}}
{{- define "thalweg.appProtocol" -}}
{{- ternary "kubernetes.io/h2c" "tcp" (eq (include "thalweg.security" . | fromJson).tls.mode "off") -}}
{{- end -}}

{{/* The names and addresses at which clients and servers reach the servers, as JSON. */}}
{{- define "thalweg.tlsNames" -}}
{{- $name := include "thalweg.fullname" . -}}
{{- $namespace := .Release.Namespace -}}
{{- $names := list "localhost" -}}
{{- range $service := list $name (printf "%s-broker" $name) (printf "%s-controller" $name) (printf "%s-coordinator" $name) -}}
{{- $suffixes := list $namespace (printf "%s.svc" $namespace) (printf "%s.svc.%s" $namespace $.Values.clusterDomain) -}}
{{- $names = append $names $service -}}
{{- range $suffix := $suffixes -}}
{{- $names = append $names (printf "%s.%s" $service $suffix) -}}
{{- /* The pods of the headless Services. */ -}}
{{- if ne $service $name -}}{{- $names = append $names (printf "*.%s.%s" $service $suffix) -}}{{- end -}}
{{- end -}}
{{- end -}}
{{- if .Values.broker.external.enabled -}}
{{- range $pod := untilStep 1 (int (add 1 (include "thalweg.brokersEver" . | int))) 1 -}}
{{- $names = append $names ($.Values.broker.external.host | replace "{id}" (toString $pod)) -}}
{{- end -}}
{{- end -}}
{{- $names = concat $names (.Values.tls.extraNames | default list) | uniq -}}
{{- $dns := list -}}
{{- $ips := list "127.0.0.1" "::1" -}}
{{- range $names -}}
{{- if or (contains ":" .) (regexMatch "^[0-9.]+$" .) -}}{{- $ips = append $ips . -}}{{- else -}}{{- $dns = append $dns . -}}{{- end -}}
{{- end -}}
{{- dict "dns" $dns "ips" (uniq $ips) | toJson -}}
{{- end -}}

{{/* The annotation thalweg.dev/names of a certificate that is for these names. */}}
{{- define "thalweg.tlsNamesHash" -}}
{{- include "thalweg.tlsNames" . | fromJson | toJson | sha256sum | trunc 32 -}}
{{- end -}}
