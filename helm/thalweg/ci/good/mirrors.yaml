# One mirror with every value, and one with few.
broker: {replicas: 5}
networkPolicy: {egress: {restricted: true}}
mirrors:
  - name: old
    from: ["kafka-0.example.com:9093", "kafka-1.example.com:9093"]
    tls: {enabled: true, caSecret: kafka-ca, certificateSecret: kafka-client}
    sasl: {mechanism: SCRAM-SHA-256, user: mirror, passwordSecret: kafka-login, passwordKey: secret}
    topics: ["orders*", payments]
    exclude: ["*.tmp"]
    groups: ["shop-*"]
    schemas: false
    schemasTopic: registry
    acls: true
    throttle: 20MiB
    replicationFactor: 4
    topicConfig: {retention.ms: "86400000", min.insync.replicas: "2"}
    egress:
      - to: [{ipBlock: {cidr: 192.0.2.0/24}}]
        ports: [{protocol: TCP, port: 9093}]
    podLabels: {team: platform}
    podAnnotations: {sidecar.istio.io/inject: "false"}
  - name: primary
    from: ["primary-thalweg.east.svc.cluster.local:9092"]
    tls: {enabled: true}
    sasl: {user: standby, passwordSecret: primary-login}
    throttle: 100MB
    egress:
      - to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: east}}}]
