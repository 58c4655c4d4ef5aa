# says: the brokers cannot reach the source of the mirror old
mirrors: [{name: old, from: ["kafka:9092"]}]
networkPolicy: {enabled: true, egress: {restricted: true}}
