# says: the mirror old has more replicas than there are brokers
mirrors: [{name: old, from: ["kafka:9092"], replicationFactor: 4}]
