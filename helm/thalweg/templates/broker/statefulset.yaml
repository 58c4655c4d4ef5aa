{{- $spec := .Values.broker }}
{{- $kind := dict "root" . "kind" "broker" "spec" $spec "port" $spec.ports.client "settings" (list $spec.settings $spec.external.enabled $spec.external.type $spec.external.host $spec.external.firstNodePort) }}
{{- $kafka := include "thalweg.kafka" . | fromJson }}
{{- $http := .Values.broker.http }}
{{- $store := $spec.objectStore }}
{{- $backup := $spec.backup }}
{{- if $kafka.external }}{{ $_ := set $kind "settings" (append $kind.settings $kafka) }}{{ end }}
{{- $domain := include "thalweg.podDomain" (dict "root" . "kind" "broker") }}
{{- $file := ternary "$(POD_NAME).toml" "broker.toml" $spec.external.enabled }}
{{- $asked := eq $spec.rack.mode "initContainer" }}
{{- $annotations := include "thalweg.securityAnnotations" . | fromJson }}
{{- $operatorOwnsReplicas := include "thalweg.operatorOwnsReplicas" . }}
{{- if $operatorOwnsReplicas }}{{ $_ := set $annotations "thalweg.dev/replicas-owner" "operator" }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "thalweg.fullname" . }}-broker
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
    {{- if .Values.operator.enabled }}
    # Other operators leave the resources of this cluster alone.
    thalweg.io/operator: {{ include "thalweg.operatorLease" . }}
    {{- end }}
  {{- include "thalweg.annotations" (dict "root" . "own" $annotations) | nindent 2 }}
spec:
  serviceName: {{ include "thalweg.fullname" . }}-broker
  {{- if not $operatorOwnsReplicas }}
  replicas: {{ include "thalweg.brokerReplicas" . }}
  {{- end }}
  ordinals:
    start: 1
  podManagementPolicy: Parallel
  # A rolling update continues when the last pod is ready, which means that its replicas are in sync.
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      {{- include "thalweg.selector" . | nindent 6 }}
      app.kubernetes.io/component: broker
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      {{- include "thalweg.podMetadata" $kind | nindent 6 }}
    spec:
      {{- include "thalweg.podSpec" $kind | nindent 6 }}
      {{- if or $asked $spec.extraInitContainers }}
      initContainers:
        {{- if $asked }}
        # Adds the node's zone to the settings.
        - name: rack
          image: {{ $spec.rack.image }}
          imagePullPolicy: {{ include "thalweg.pullPolicy" . }}
          securityContext:
            {{- toYaml .Values.containerSecurityContext | nindent 12 }}
          command:
            - sh
            - -ceu
            - |
              zone=$(kubectl get node "$NODE_NAME" -o 'jsonpath={.metadata.labels.{{ $spec.rack.label | replace "." "\\." }}}')
              cp "/settings/$SETTINGS" /etc/thalweg/
              [ -z "$zone" ] || printf 'rack = "%s"\n' "$zone" >> "/etc/thalweg/$SETTINGS"
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef:
                  fieldPath: spec.nodeName
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SETTINGS
              value: {{ $file }}
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
            limits:
              memory: 128Mi
          volumeMounts:
            - name: settings
              mountPath: /settings
              readOnly: true
            - name: settings-with-rack
              mountPath: /etc/thalweg
            - name: token
              mountPath: /var/run/secrets/kubernetes.io/serviceaccount
              readOnly: true
        {{- end }}
        {{- with $spec.extraInitContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - {{- include "thalweg.container" $kind | nindent 10 }}
          args: [broker, --config=/etc/thalweg/{{ $file }}]
          {{- with $store.credentialsSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          env:
            {{- include "thalweg.env" $kind | nindent 12 }}
            {{- if not .Values.metrics.enabled }}
            # For the readiness probe alone.
            - name: THALWEG_METRICS_LISTEN
              value: "{{ ternary "[::1]" "127.0.0.1" .Values.ipv6 }}:{{ .Values.metrics.port }}"
            {{- end }}
            # For commands that users run in this pod.
            - name: THALWEG_BOOTSTRAP
              value: "{{ ternary "[::1]" "127.0.0.1" .Values.ipv6 }}:{{ $spec.ports.client }}"
            # The id of a broker is the number of its pod, from 1.
            - name: THALWEG_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: THALWEG_LISTEN
              value: "{{ include "thalweg.any" . }}:{{ $spec.ports.client }}"
            - name: THALWEG_INTERNAL_LISTEN
              value: "{{ include "thalweg.any" . }}:{{ $spec.ports.internal }}"
            {{- if not $spec.external.enabled }}
            - name: THALWEG_ADVERTISE
              value: $(POD_NAME).{{ $domain }}:{{ $spec.ports.client }}
            {{- end }}
            - name: THALWEG_INTERNAL_ADVERTISE
              value: $(POD_NAME).{{ $domain }}:{{ $spec.ports.internal }}
            {{- if $kafka.enabled }}
            - name: THALWEG_KAFKA_LISTEN
              value: "{{ include "thalweg.any" . }}:{{ $kafka.port }}"
            - name: THALWEG_KAFKA_ADVERTISE
              value: $(POD_NAME).{{ $domain }}:{{ $kafka.port }}
            {{- end }}
            {{- if $http.enabled }}
            {{- $service := include "thalweg.fullname" . }}
            {{- $qualified := printf "%s.%s" $service .Release.Namespace }}
            - name: THALWEG_HTTP_LISTEN
              value: "{{ include "thalweg.any" . }}:{{ $http.port }}"
            - name: THALWEG_HTTP_HOST
              value: {{ concat (list $service $qualified (print $qualified ".svc") (print $qualified ".svc." .Values.clusterDomain)) $http.hosts | join "," | quote }}
            {{- with $http.allowedOrigins }}
            - name: THALWEG_HTTP_ALLOW_ORIGIN
              value: {{ join "," . | quote }}
            {{- end }}
            {{- with $http.pathPrefix }}
            - name: THALWEG_HTTP_PATH_PREFIX
              value: {{ quote . }}
            {{- end }}
            {{- end }}
            {{- with $store.url }}
            - name: THALWEG_OBJECT_STORE
              value: {{ quote . }}
            {{- end }}
            {{- if $store.caSecret }}
            - name: AWS_CA_BUNDLE
              value: /etc/thalweg-store-ca/ca.crt
            {{- end }}
            {{- if $store.byDefault }}
            - name: THALWEG_REMOTE_STORAGE_BY_DEFAULT
              value: "true"
            {{- end }}
            {{- with $backup.url }}
            - name: THALWEG_BACKUP
              value: {{ quote . }}
            {{- end }}
            {{- with $backup.interval }}
            - name: THALWEG_BACKUP_INTERVAL
              value: {{ quote . }}
            {{- end }}
            {{- with $backup.retention }}
            - name: THALWEG_BACKUP_RETENTION
              value: {{ quote . }}
            {{- end }}
            {{- with $backup.restoreFrom }}
            - name: THALWEG_RESTORE_FROM
              value: {{ quote . }}
            {{- end }}
            - name: THALWEG_CONTROLLERS
              value: {{ include "thalweg.controllers" . }}
            {{- $dirs := list }}
            {{- range $disk := until (int $spec.persistence.disks) }}
            {{- $dirs = append $dirs (printf "/var/lib/thalweg/broker/%d/data" $disk) }}
            {{- end }}
            # This cannot be in the settings file: the image sets this variable, and variables win over the
            # file.
            - name: THALWEG_DATA_DIR
              value: {{ join "," $dirs }}
            {{- if eq $spec.rack.mode "fixed" }}
            - name: THALWEG_RACK
              value: {{ $spec.rack.value | quote }}
            {{- else if eq $spec.rack.mode "podLabel" }}
            # Empty if the pod does not have this label. The broker then has no rack.
            - name: THALWEG_RACK
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['{{ $spec.rack.label }}']
            {{- end }}
          ports:
            - name: grpc
              containerPort: {{ $spec.ports.client }}
            - name: grpc-internal
              containerPort: {{ $spec.ports.internal }}
            {{- if $kafka.enabled }}
            - name: kafka
              containerPort: {{ $kafka.port }}
            {{- end }}
            {{- if $kafka.external }}
            - name: kafka-external
              containerPort: {{ $kafka.externalPort }}
            {{- end }}
            {{- if $http.enabled }}
            - name: web
              containerPort: {{ $http.port }}
            {{- end }}
            {{- include "thalweg.metricsPort" . | nindent 12 }}
          volumeMounts:
            - name: {{ ternary "settings-with-rack" "settings" $asked }}
              mountPath: /etc/thalweg
              readOnly: true
            {{- range $disk := until (int $spec.persistence.disks) }}
            - name: data-{{ $disk }}
              mountPath: /var/lib/thalweg/broker/{{ $disk }}
            {{- end }}
            {{- include "thalweg.securityMounts" $kind | nindent 12 }}
            {{- with $spec.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with $spec.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: settings
          configMap:
            name: {{ include "thalweg.fullname" . }}-broker
        {{- if $asked }}
        - name: settings-with-rack
          emptyDir:
            sizeLimit: 1Mi
        - name: token
          projected:
            sources:
              - serviceAccountToken:
                  path: token
              - configMap:
                  name: kube-root-ca.crt
                  items:
                    - key: ca.crt
                      path: ca.crt
              - downwardAPI:
                  items:
                    - path: namespace
                      fieldRef:
                        fieldPath: metadata.namespace
        {{- end }}
        {{- if not $spec.persistence.enabled }}
        {{- range $disk := until (int $spec.persistence.disks) }}
        - name: data-{{ $disk }}
          {{- if $spec.persistence.emptyDirSizeLimit }}
          emptyDir:
            sizeLimit: {{ $spec.persistence.emptyDirSizeLimit }}
          {{- else }}
          emptyDir: {}
          {{- end }}
        {{- end }}
        {{- end }}
        {{- include "thalweg.securityVolumes" $kind | nindent 8 }}
        {{- with $spec.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- if $spec.persistence.enabled }}
  volumeClaimTemplates:
    {{- range $disk := until (int $spec.persistence.disks) }}
    {{- include "thalweg.claim" (dict "root" $ "name" (printf "data-%d" $disk) "persistence" $spec.persistence) | nindent 4 }}
    {{- end }}
  {{- end }}
