# The Job's pod has no volume.
tls: {mode: "off"}
accessControl: {mode: "off"}
broker: {replicas: 1}
mirrors:
  - {name: old, from: ["kafka:9092"]}
