{{- $auto := .Values.broker.autoscaling }}
{{- if and $auto.enabled (include "thalweg.hasCluster" .) }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ include "thalweg.fullname" . }}-broker
  labels:
    {{- include "thalweg.labels" . | nindent 4 }}
    app.kubernetes.io/component: broker
  {{- include "thalweg.annotations" (dict "root" .) | nindent 2 }}
spec:
  # Not the StatefulSet: the operator must drain a broker before its pod stops.
  scaleTargetRef:
    apiVersion: thalweg.io/v1alpha1
    kind: Cluster
    name: {{ include "thalweg.fullname" . }}
  minReplicas: {{ .Values.broker.replicas }}
  maxReplicas: {{ $auto.maxReplicas }}
  metrics:
    - type: Resource
      resource:
        name: cpu
        target:
          type: Utilization
          averageUtilization: {{ $auto.targetCPUUtilizationPercentage }}
    {{- with $auto.extraMetrics }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  behavior:
    scaleUp:
      stabilizationWindowSeconds: {{ $auto.scaleUpStabilizationSeconds }}
      policies:
        - type: Pods
          value: 1
          periodSeconds: 300
    scaleDown:
      stabilizationWindowSeconds: {{ $auto.scaleDownStabilizationSeconds }}
      policies:
        - type: Pods
          value: 1
          periodSeconds: 300
{{- end }}
