{{/* Names, labels and images. */}}

{{- define "thalweg.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{/* Prefix of all object names. It is short enough to append "-coordinator" and the number of a pod. */}}
{{- define "thalweg.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains (include "thalweg.name" .) .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "thalweg.name" .) | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "thalweg.selector" -}}
app.kubernetes.io/name: {{ include "thalweg.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "thalweg.labels" -}}
{{ include "thalweg.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Annotations of an object: the common ones and its own. Call with (dict "root" $ "own" map). */}}
{{- define "thalweg.annotations" -}}
{{- with merge (dict) (.own | default dict) .root.Values.commonAnnotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "thalweg.serviceAccountName" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "thalweg.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "thalweg.brokerServiceAccountName" -}}
{{- $own := .Values.broker.serviceAccount -}}
{{- if $own.create -}}
{{- default (printf "%s-broker" (include "thalweg.fullname" .)) $own.name -}}
{{- else -}}
{{- default (include "thalweg.serviceAccountName" .) $own.name -}}
{{- end -}}
{{- end -}}

{{- define "thalweg.image" -}}
{{- $registry := default .Values.image.registry .Values.global.image.registry -}}
{{- $tag := default (default .Chart.AppVersion .Values.image.tag) .Values.global.image.tag -}}
{{- with $registry }}{{ . }}/{{ end -}}
{{- .Values.image.repository -}}
{{- if .Values.image.digest }}@{{ .Values.image.digest }}{{ else }}:{{ $tag }}{{ end -}}
{{- end -}}

{{- define "thalweg.pullPolicy" -}}
{{- default .Values.image.pullPolicy .Values.global.image.pullPolicy -}}
{{- end -}}

{{- define "thalweg.pullSecrets" -}}
{{- with concat .Values.global.imagePullSecrets .Values.imagePullSecrets | uniq }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* The listen address for all interfaces. */}}
{{- define "thalweg.any" -}}
{{- if .Values.ipv6 }}[::]{{ else }}0.0.0.0{{ end -}}
{{- end -}}

{{/* The DNS domain of a StatefulSet's pods. Call with (dict "root" $ "kind" "broker"). */}}
{{- define "thalweg.podDomain" -}}
{{- printf "%s-%s.%s.svc.%s" (include "thalweg.fullname" .root) .kind .root.Release.Namespace .root.Values.clusterDomain -}}
{{- end -}}

{{/* The address of a controller. Call with (dict "root" $ "pod" 1). */}}
{{- define "thalweg.controllerEndpoint" -}}
{{- printf "%s-controller-%d.%s:%d" (include "thalweg.fullname" .root) (int .pod) (include "thalweg.podDomain" (dict "root" .root "kind" "controller")) (int .root.Values.controller.port) -}}
{{- end -}}

{{- define "thalweg.controllers" -}}
{{- $endpoints := list -}}
{{- range $pod := untilStep 1 (int (add 1 .Values.controller.replicas)) 1 -}}
{{- $endpoints = append $endpoints (include "thalweg.controllerEndpoint" (dict "root" $ "pod" $pod)) -}}
{{- end -}}
{{- join "," $endpoints -}}
{{- end -}}

{{- define "thalweg.founders" -}}
{{- .Values.controller.founders | default .Values.controller.replicas | int -}}
{{- end -}}

{{/* The initial controllers for --voters. This list never changes, even if a controller has a new id. */}}
{{- define "thalweg.voters" -}}
{{- $voters := list -}}
{{- range $pod := untilStep 1 (int (add 1 (include "thalweg.founders" . | int))) 1 -}}
{{- $voters = append $voters (printf "%d@%s" $pod (include "thalweg.controllerEndpoint" (dict "root" $ "pod" $pod))) -}}
{{- end -}}
{{- join "," $voters -}}
{{- end -}}

{{- define "thalweg.bootstrap" -}}
{{- printf "%s.%s.svc.%s:%d" (include "thalweg.fullname" .) .Release.Namespace .Values.clusterDomain (int .Values.broker.ports.client) -}}
{{- end -}}

{{/* Converts settings to the lines of a settings file. */}}
{{- define "thalweg.toml" -}}
{{- range $key, $value := . }}
{{ $key }} = {{ $value | toJson }}
{{- end }}
{{- end -}}

{{/*
The controllers' settings. The replication factors follow the planned number of brokers, so that a topic gets all its
replicas even if it is created while the brokers start.
*/}}
{{- define "thalweg.controllerSettings" -}}
{{- $replicas := min 3 (int .Values.broker.replicas) -}}
{{- $defaults := dict "default-replication-factor" $replicas "offsets-topic-replication-factor" $replicas "transactions-topic-replication-factor" $replicas -}}
{{- merge (dict) .Values.controller.settings $defaults | toJson -}}
{{- end -}}

{{/* Whether to create a Cluster resource for the brokers of this release. */}}
{{- define "thalweg.hasCluster" -}}
{{- $create := .Values.operator.cluster.create -}}
{{- /* Argo CD passes the kinds of the cluster but has no lookups. It applies a definition and its resources in one sync. */ -}}
{{- $isArgo := and (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") (not (include "thalweg.security" . | fromJson).lookups) -}}
{{- $isKnown := or $isArgo (.Capabilities.APIVersions.Has "thalweg.io/v1alpha1/Cluster") -}}
{{- if and .Values.operator.enabled (or (eq $create "always") (and (eq $create "auto") $isKnown)) -}}
true
{{- end -}}
{{- end -}}

{{/* The name of the operator's lease, which is also its name in the label thalweg.io/operator. */}}
{{- define "thalweg.operatorLease" -}}
{{- printf "%s-operator" (include "thalweg.fullname" .) -}}
{{- end -}}

{{/* Whether the Job of prepare.yaml runs. */}}
{{- define "thalweg.hasPrepare" -}}
{{- $prepare := .Values.prepare -}}
{{- if and $prepare.enabled (or .Values.rbac.create $prepare.serviceAccountName) -}}
true
{{- end -}}
{{- end -}}

{{/*
Whether the manifest of the brokers' StatefulSet has no replicas, because the operator owns them. Kubernetes resets the
field to 1 when it leaves a manifest. The Job prevents that, except where Helm applies manifests on the client.
*/}}
{{- define "thalweg.operatorOwnsReplicas" -}}
{{- if include "thalweg.hasCluster" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-broker" (include "thalweg.fullname" .)) -}}
{{- /* An upgrade without a StatefulSet creates it again for pods that run. */ -}}
{{- $canHandOver := and (not $set) (not (and .Release.IsUpgrade (include "thalweg.security" . | fromJson).lookups)) -}}
{{- $writers := list -}}
{{- range dig "metadata" "managedFields" (list) $set -}}{{- $writers = append $writers (printf "%s %s" .manager .operation) -}}{{- end -}}
{{- range $helm := list "helm" "helm-controller" -}}
{{- if and (has (printf "%s Apply" $helm) $writers) (not (has (printf "%s Update" $helm) $writers)) (not (hasPrefix "v3" $.Capabilities.HelmVersion.Version)) -}}
{{- $canHandOver = true -}}
{{- end -}}
{{- end -}}
{{- if or (dig "metadata" "annotations" "thalweg.dev/replicas-owner" "" $set) (and $canHandOver (include "thalweg.hasPrepare" .)) -}}
true
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The number of brokers right after this change. With the operator, that is never less than the present number. */}}
{{- define "thalweg.brokerReplicas" -}}
{{- $replicas := int .Values.broker.replicas -}}
{{- if and .Values.operator.enabled (ne .Values.operator.cluster.create "never") -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-broker" (include "thalweg.fullname" .)) -}}
{{- $replicas = max $replicas (int .spec.replicas) -}}
{{- end -}}
{{- end -}}
{{- $replicas -}}
{{- end -}}

{{/* The highest number of current, wanted and autoscaled brokers. Brokers need their settings and addresses until they are drained. */}}
{{- define "thalweg.brokersEver" -}}
{{- $auto := .Values.broker.autoscaling -}}
{{- max (int .Values.broker.replicas) (ternary (int $auto.maxReplicas) 0 $auto.enabled) (include "thalweg.brokerReplicas" . | int) (int .Values.broker.external.count) -}}
{{- end -}}

{{/* broker.kafka as JSON, with `external`: whether there is a port for clients outside. */}}
{{- define "thalweg.kafka" -}}
{{- $kafka := deepCopy .Values.broker.kafka -}}
{{- set $kafka "external" (and $kafka.enabled .Values.broker.external.enabled) | toJson -}}
{{- end -}}

{{/* The host:port at which Kafka's clients reach broker `pod` from outside. */}}
{{- define "thalweg.kafkaOutside" -}}
{{- $kafka := include "thalweg.kafka" .root | fromJson -}}
{{- $external := .root.Values.broker.external -}}
{{- $external.host | replace "{id}" (toString .pod) }}:{{ ternary (add $kafka.firstNodePort .pod -1) $kafka.externalPort (eq $external.type "NodePort") -}}
{{- end -}}
