{{- if include "thalweg.hasPrepare" . }}
{{- $values := .Values.prepare }}
{{- $fullname := include "thalweg.fullname" . }}
{{- $name := printf "%s-prepare" $fullname }}
{{- $security := include "thalweg.security" . | fromJson }}
{{- $setsReplicas := not (include "thalweg.operatorOwnsReplicas" .) }}

{{- /* What `thalweg operator prepare` checks and creates. */}}
{{- $release := dict "name" $fullname "setsReplicas" $setsReplicas }}
{{- range $key := list "tls" "access" }}
{{- $_ := set $release $key (dict "mode" (index $security $key).mode "isGuessed" (index $security $key).guessed) }}
{{- end }}
{{- $_ := set $release "token" (and (ne $security.access.mode "off") (eq $security.access.source "chart")) }}
{{- if and (ne $security.tls.mode "off") (eq $security.tls.source "chart") }}
{{- $names := include "thalweg.tlsNames" . | fromJson }}
{{- $_ := set $release "certificate" (dict "names" (concat $names.dns $names.ips) "hash" (include "thalweg.tlsNamesHash" .)) }}
{{- end }}
{{- if $setsReplicas }}
{{- $_ := set $release "lastBroker" (include "thalweg.brokerReplicas" . | int) }}
{{- else if .Values.broker.external.enabled }}
{{- $_ := set $release "lastBroker" (include "thalweg.brokersEver" . | int) }}
{{- end }}

{{- /* Argo CD runs these hooks before each sync. */}}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade,pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- if not $values.serviceAccountName }}
{{- $metadata := dict "root" . "name" $name "own" (merge (dict "helm.sh/hook-weight" "-1") $hook) }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "thalweg.prepareMetadata" $metadata }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "thalweg.prepareMetadata" $metadata }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $fullname }}-controller, {{ $fullname }}-broker]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  {{- if not $setsReplicas }}
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $fullname }}-broker]
    verbs: [patch]
  {{- end }}
  {{- if or $release.token $release.certificate }}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $fullname }}-ca, {{ $fullname }}-tls, {{ $fullname }}-admin-token]
    verbs: [get, update]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "thalweg.prepareMetadata" $metadata }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
{{- end }}
{{- $pod := include "thalweg.preparePod" (dict "root" . "values" $values "release" $release "account" (default $name $values.serviceAccountName)) }}
---
# Checks that the change is safe, and creates the missing Secrets. The pod of a Job cannot change, so for
# `kubectl apply` another pod gives the Job another name.
apiVersion: batch/v1
kind: Job
{{ include "thalweg.prepareMetadata" (dict "root" . "name" (printf "%s-%s" $name (sha256sum $pod | trunc 8)) "own" (merge (dict "helm.sh/hook-output-log-policy" "hook-failed") $hook)) }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ $values.timeoutSeconds }}
  ttlSecondsAfterFinished: 3600
  template:
    {{- $pod | nindent 4 }}
{{- end }}

{{- define "thalweg.prepareMetadata" -}}
metadata:
  name: {{ .name }}
  labels:
    {{- include "thalweg.labels" .root | nindent 4 }}
    app.kubernetes.io/component: prepare
  {{- include "thalweg.annotations" . | nindent 2 }}
{{- end -}}

{{/* The pod runs where a controller may run, and is a client like that of `helm test`. */}}
{{- define "thalweg.preparePod" -}}
{{- $client := dict "root" .root "kind" "test" "spec" dict "optional" true -}}
{{- $spec := merge (dict "topologySpread" dict "antiAffinity" "none") (pick .root.Values.controller "terminationGracePeriodSeconds" "priorityClassName" "nodeSelector" "tolerations") -}}
metadata:
  {{- include "thalweg.podMetadata" (dict "root" .root "kind" "prepare" "spec" (merge (dict) .values (dict "podLabels" dict "podAnnotations" dict)) "settings" list) | nindent 2 }}
spec:
  restartPolicy: Never
  {{- include "thalweg.podSpec" (dict "root" .root "kind" "prepare" "spec" $spec "serviceAccountName" .account) | nindent 2 }}
  containers:
    - name: prepare
      image: {{ include "thalweg.image" .root }}
      imagePullPolicy: {{ include "thalweg.pullPolicy" .root }}
      securityContext:
        {{- toYaml .root.Values.containerSecurityContext | nindent 8 }}
      args: [operator, prepare, {{ toJson .release | quote }}]
      terminationMessagePolicy: FallbackToLogsOnError
      env:
        - name: THALWEG_BOOTSTRAP
          value: {{ include "thalweg.bootstrap" .root }}
        {{- include "thalweg.securityEnv" $client | nindent 8 }}
      resources:
        requests:
          cpu: 50m
          memory: 32Mi
        limits:
          memory: 256Mi
      {{- with include "thalweg.securityMounts" $client }}
      volumeMounts:
        {{- . | nindent 8 }}
      {{- end }}
  {{- with include "thalweg.securityVolumes" $client }}
  volumes:
    {{- . | nindent 4 }}
  {{- end }}
{{- end -}}
