{{- if .Values.tests.enabled }}
{{- $name := printf "%s-test" (include "thalweg.fullname" .) }}
# The image has no shell, so each step is a separate container. A failed step fails the pod. `consume` ends
# after three records, or the pod's deadline ends it.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  activeDeadlineSeconds: {{ .Values.tests.timeoutSeconds }}
  serviceAccountName: {{ include "thalweg.serviceAccountName" . }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- include "thalweg.pullSecrets" . | nindent 2 }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- $steps := list
      (dict "name" "health" "args" (list "cluster" "health" "--timeout-ms" (mul 900 (int .Values.tests.timeoutSeconds) | toString)))
      (dict "name" "create" "args" (list "topic" "create" "$(TOPIC)" "--partitions" "3"))
      (dict "name" "produce" "args" (list "produce" "$(TOPIC)" "/records/lines"))
      (dict "name" "consume" "args" (list "consume" "$(TOPIC)" "--from-beginning" "--max-records" "3")) }}
  initContainers:
    {{- range $steps }}
    {{- include "thalweg.testStep" (dict "root" $ "step" .) | nindent 4 }}
    {{- end }}
  containers:
    {{- include "thalweg.testStep" (dict "root" $ "step" (dict "name" "delete" "args" (list "topic" "delete" "$(TOPIC)"))) | nindent 4 }}
  volumes:
    - name: records
      configMap:
        name: {{ $name }}
    {{- include "thalweg.securityVolumes" (dict "root" . "kind" "test") | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  lines: |
    one
    two
    three
{{- end }}
