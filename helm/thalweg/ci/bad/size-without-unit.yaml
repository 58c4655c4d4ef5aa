# says: throttle
mirrors: [{name: old, from: ["kafka:9092"], throttle: 20}]
