# says: missing property 'passwordSecret'
mirrors: [{name: old, from: ["kafka:9092"], sasl: {user: mirror}}]
