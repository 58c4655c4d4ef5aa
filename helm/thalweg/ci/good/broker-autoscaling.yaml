# An autoscaler for brokers that clients reach from outside.
operator: {enabled: true, cluster: {create: always}}
broker:
  autoscaling:
    enabled: true
    maxReplicas: 5
    extraMetrics: [{type: Pods, pods: {metric: {name: bytes_in}, target: {type: AverageValue, averageValue: 50Mi}}}]
  external: {enabled: true, type: NodePort, host: node.example.com}
