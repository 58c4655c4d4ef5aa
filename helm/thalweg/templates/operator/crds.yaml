{{- if and .Values.operator.enabled .Values.crds.enabled }}
{{- /* Deleting a definition would delete all resources of this type. */}}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" "kustomize.toolkit.fluxcd.io/prune" "disabled" }}
{{- range $path, $_ := .Files.Glob "files/crds/*.yaml" }}
{{- $definition := $.Files.Get $path | fromYaml }}
---
apiVersion: {{ $definition.apiVersion }}
kind: {{ $definition.kind }}
metadata:
  name: {{ $definition.metadata.name }}
  labels:
    {{- include "thalweg.labels" $ | nindent 4 }}
    app.kubernetes.io/component: operator
  {{- include "thalweg.annotations" (dict "root" $ "own" $keep) | nindent 2 }}
spec:
  {{- toYaml $definition.spec | nindent 2 }}
{{- end }}
{{- end }}
