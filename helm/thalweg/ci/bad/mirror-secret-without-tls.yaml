# says: the mirror old has a Secret for TLS, but no TLS
mirrors: [{name: old, from: ["kafka:9092"], tls: {caSecret: kafka-ca}}]
