# Kafka's clients in the cluster and behind load balancers.
broker:
  kafka: {enabled: true, port: 19092}
  external: {enabled: true, host: "broker-{id}.example.com"}
