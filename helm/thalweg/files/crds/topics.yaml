# Written from the code; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: topics.thalweg.io
spec:
  group: thalweg.io
  names:
    categories:
      - thalweg
    kind: Topic
    plural: topics
    shortNames:
      - twt
    singular: topic
  scope: Namespaced
  versions:
    - additionalPrinterColumns:
        - jsonPath: ".status.topicName"
          name: Topic
          type: string
        - jsonPath: ".status.partitions"
          name: Partitions
          type: integer
        - jsonPath: ".status.replicationFactor"
          name: Factor
          type: integer
        - jsonPath: ".status.conditions[?(@.type==\"Ready\")].status"
          name: Ready
          type: string
        - jsonPath: ".status.conditions[?(@.type==\"Ready\")].reason"
          name: Reason
          type: string
        - jsonPath: ".status.conditions[?(@.type==\"Ready\")].message"
          name: Message
          priority: 1
          type: string
        - jsonPath: ".metadata.creationTimestamp"
          name: Age
          type: date
      name: v1alpha1
      schema:
        openAPIV3Schema:
          description: "A topic of a Thalweg cluster."
          properties:
            spec:
              description: "A topic, as it shall be."
              properties:
                bootstrap:
                  description: "Instead of clusterRef: brokers to begin with, each host:port."
                  items:
                    maxLength: 300
                    minLength: 3
                    type: string
                  maxItems: 16
                  minItems: 1
                  type: array
                clusterRef:
                  description: "The Cluster resource, in this namespace, whose cluster the topic is in."
                  type: object
                  properties:
                    name:
                      description: "Its name."
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                    - name
                config:
                  additionalProperties:
                    x-kubernetes-int-or-string: true
                  description: "Keys of the topic's configuration that differ from their default. All others are at their default: a key that is removed here, or was set by somebody else, is returned to it."
                  maxProperties: 100
                  type: object
                deletionPolicy:
                  default: Retain
                  description: "What becomes of the topic when this resource is deleted: Retain keeps it with its records, Delete deletes both."
                  enum:
                    - Retain
                    - Delete
                  type: string
                dryRun:
                  default: false
                  description: "Only tell in status.pendingChanges what would be done."
                  type: boolean
                forcePartitions:
                  description: "Consent to adding partitions although that moves keys to other partitions, and breaks what the reason ForceRequired names. It counts only while it equals partitions, so it does not cover a later change."
                  format: int32
                  maximum: 10000
                  minimum: 1
                  type: integer
                partitions:
                  description: "How many partitions. More can be asked for later; fewer cannot. Default: the cluster's, and then whatever the topic has."
                  format: int32
                  maximum: 10000
                  minimum: 1
                  type: integer
                replicationFactor:
                  description: "How many brokers hold each partition. Does not change. Default: the cluster's."
                  format: int32
                  maximum: 1000
                  minimum: 1
                  type: integer
                topicName:
                  description: "The topic's name, for names that Kubernetes does not allow. Default: the resource's own. Does not change."
                  maxLength: 249
                  minLength: 1
                  type: string
                  pattern: "^[a-zA-Z0-9._-]+$"
              type: object
              x-kubernetes-validations:
                - message: "name the cluster once: with clusterRef or with bootstrap"
                  rule: "has(self.clusterRef) != has(self.bootstrap)"
                - message: "topicName does not change: a topic cannot be renamed"
                  rule: "has(self.topicName) == has(oldSelf.topicName) && (!has(self.topicName) || self.topicName == oldSelf.topicName)"
                - message: "replicationFactor does not change: give the partitions other replicas with `thalweg topic reassign`"
                  rule: "!has(oldSelf.replicationFactor) || (has(self.replicationFactor) && self.replicationFactor == oldSelf.replicationFactor)"
                - message: "topicName is neither '.' nor '..', and does not begin with '__', which is the system's own"
                  rule: "!has(self.topicName) || (self.topicName != '.' && self.topicName != '..' && !self.topicName.startsWith('__'))"
            status:
              description: "A topic, as it is."
              type: object
              properties:
                clusterId:
                  description: "The id of the cluster that it is in."
                  type: string
                conditions:
                  default: []
                  description: "Ready: whether the topic is as asked for, and if not, why."
                  items:
                    description: "One thing that can be said of a resource."
                    properties:
                      lastTransitionTime:
                        description: "When the status changed last."
                        format: date-time
                        type: string
                      message:
                        description: "Why, in a sentence."
                        type: string
                      observedGeneration:
                        description: "The generation of the resource that this was said of."
                        format: int64
                        type: integer
                      reason:
                        description: "Why, in one word."
                        type: string
                      status:
                        description: "Whether it holds."
                        enum:
                          - "True"
                          - "False"
                          - Unknown
                        type: string
                      type:
                        description: "What it is about, such as Ready."
                        type: string
                    required:
                      - lastTransitionTime
                      - message
                      - reason
                      - status
                      - type
                    type: object
                  type: array
                  x-kubernetes-list-map-keys:
                    - type
                  x-kubernetes-list-type: map
                observedGeneration:
                  description: "The generation of the resource that was acted on last."
                  format: int64
                  type: integer
                partitions:
                  description: "How many partitions it has."
                  format: int32
                  type: integer
                pendingChanges:
                  description: "What differs between the topic and what is asked for, and was not done: because it cannot be, or because of dryRun."
                  items:
                    type: string
                  type: array
                replicationFactor:
                  description: "How many brokers hold each."
                  format: int32
                  type: integer
                topicId:
                  description: "The topic's id. A topic of the same name with another id is not this one."
                  type: string
                topicName:
                  description: "The topic's name."
                  type: string
          required:
            - spec
          type: object
      served: true
      storage: true
      subresources:
        status: {}
