apiVersion: v2
name: thalweg
description: Kafka's partitioned and replicated log, with a gRPC API
type: application
version: 0.12.0
appVersion: "0.12.0"
kubeVersion: ">=1.30.0-0"
keywords: [messaging, streaming, log, kafka, grpc]
annotations:
  artifacthub.io/license: Apache-2.0
  artifacthub.io/category: streaming-messaging
  artifacthub.io/changes: |
    - kind: added
      description: Controllers, brokers and coordinators
