{{- if .Values.operator.enabled }}
{{- $name := printf "%s-operator" (include "thalweg.fullname" .) }}
{{- $all := .Values.operator.allNamespaces }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
  {{- include "thalweg.annotations" (dict "root" . "own" .Values.operator.serviceAccount.annotations) | nindent 2 }}
automountServiceAccountToken: false
{{- if .Values.rbac.create }}
---
# The managed resources: in the release's namespace, or in all namespaces with operator.allNamespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "ClusterRole" "Role" $all }}
metadata:
  name: {{ if $all }}{{ .Release.Namespace }}-{{ end }}{{ $name }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
rules:
  - apiGroups: [thalweg.io]
    resources: [topics, users, clusters]
    verbs: [get, list, watch]
  # To set finalizers, and the first number of brokers for an autoscaler.
  - apiGroups: [thalweg.io]
    resources: [topics, users, clusters]
    verbs: [patch]
  - apiGroups: [thalweg.io]
    resources: [topics/status, users/status, clusters/status]
    verbs: [patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch]
  # To change the number of brokers, and nothing else of the StatefulSet.
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    verbs: [patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  {{- if .Values.operator.users }}
  # The tokens of User resources. The operator changes only Secrets that it has created.
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
  {{- end }}
  {{- if .Values.operator.deleteVolumes }}
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, delete]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ ternary "ClusterRoleBinding" "RoleBinding" $all }}
metadata:
  name: {{ if $all }}{{ .Release.Namespace }}-{{ end }}{{ $name }}
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: {{ ternary "ClusterRole" "Role" $all }}
  name: {{ if $all }}{{ .Release.Namespace }}-{{ end }}{{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
---
# The lease that selects the active operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-lease
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-lease
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: operator
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}-lease
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
{{- end }}
{{- end }}
