# says: /mirrors/0/from/0
mirrors: [{name: old, from: ["SASL_SSL://kafka:9092"]}]
