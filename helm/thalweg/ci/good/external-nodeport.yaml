# External clients use ports of the nodes. Object names and labels are changed.
fullnameOverride: msg
commonLabels: {team: platform}
commonAnnotations: {owner: "platform@example.com"}
broker:
  replicas: 5
  preStopHealthSeconds: 0
  preStopSleepSeconds: 5
  external:
    enabled: true
    type: NodePort
    host: nodes.example.com
    firstNodePort: 31000
    externalTrafficPolicy: Cluster
  kafka: {enabled: true}
  service:
    type: NodePort
    nodePort: 30999
  settings:
    replica-lag-time-max: 10s
    replication-throttled-rate: 100MiB
