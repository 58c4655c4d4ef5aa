# Written from the code; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: clusters.thalweg.io
spec:
  group: thalweg.io
  names:
    categories:
      - thalweg
    kind: Cluster
    plural: clusters
    shortNames:
      - twc
    singular: cluster
  scope: Namespaced
  versions:
    - additionalPrinterColumns:
        - jsonPath: ".spec.brokers"
          name: Wanted
          type: integer
        - jsonPath: ".status.brokers"
          name: Brokers
          type: integer
        - jsonPath: ".status.readyBrokers"
          name: Live
          type: integer
        - jsonPath: ".status.drainingBroker"
          name: Draining
          type: integer
        - jsonPath: ".status.underReplicatedPartitions"
          name: Under-Replicated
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
          description: "The brokers of a Thalweg cluster."
          properties:
            spec:
              description: "The brokers of a cluster, as they shall be."
              properties:
                bootstrap:
                  description: "Brokers to begin with, each host:port."
                  items:
                    maxLength: 300
                    minLength: 3
                    type: string
                  maxItems: 16
                  minItems: 1
                  type: array
                brokerIdOffset:
                  default: 0
                  description: "A broker's id is the number of its pod (which begins with spec.ordinals.start of the StatefulSet) and this. Does not change."
                  format: int32
                  maximum: 1000000
                  minimum: -1000000
                  type: integer
                brokers:
                  description: "How many brokers. Lowered, those with the highest numbers are drained and removed, one after the other. If it is missing, the operator sets it to the present number, so that an autoscaler can own it."
                  format: int32
                  maximum: 1000
                  minimum: 1
                  type: integer
                oneAtATime:
                  default: false
                  description: "Whether to add or remove only one broker at a time, and to wait for its moves before the next one. Set it for an autoscaler."
                  type: boolean
                statefulSet:
                  description: "The StatefulSet, in this namespace, that runs the brokers. Does not change."
                  properties:
                    name:
                      description: "Its name."
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                    - name
                  type: object
                volumes:
                  default: Retain
                  description: "What becomes of the volumes of a broker that is removed: Retain keeps their claims, Delete deletes them."
                  enum:
                    - Retain
                    - Delete
                  type: string
              required:
                - bootstrap
                - statefulSet
              type: object
              x-kubernetes-validations:
                - message: "statefulSet does not change: make another Cluster for another StatefulSet"
                  rule: "self.statefulSet.name == oldSelf.statefulSet.name"
                - message: "brokerIdOffset does not change: brokers keep their ids for life"
                  rule: "self.brokerIdOffset == oldSelf.brokerIdOffset"
            status:
              description: "The brokers of a cluster, as they are."
              type: object
              properties:
                brokers:
                  description: "Pods of the StatefulSet."
                  format: int32
                  type: integer
                clusterId:
                  description: "The cluster's id."
                  type: string
                conditions:
                  default: []
                  description: "Ready: as asked for, balanced and in sync. Progressing: brokers come or go. Available: every partition has a leader."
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
                controllerLeader:
                  description: "The controller that leads."
                  format: int64
                  type: integer
                drainingBroker:
                  description: "The broker that is being removed: drained, stopped, forgotten."
                  format: int32
                  type: integer
                drainingReplicasLeft:
                  description: "Replicas that it still holds."
                  format: int32
                  type: integer
                movingPartitions:
                  description: "Partitions that move at the moment."
                  format: int32
                  type: integer
                observedGeneration:
                  description: "The generation of the resource that was acted on last."
                  format: int64
                  type: integer
                offlinePartitions:
                  description: "Partitions without leader."
                  format: int32
                  type: integer
                quietSince:
                  description: "Since when nothing moves, after brokers came."
                  format: date-time
                  type: string
                readyBrokers:
                  description: "Brokers of the StatefulSet that the cluster holds for alive."
                  format: int32
                  type: integer
                selector:
                  description: "The labels of the pods, for what scales by their load."
                  type: string
                underReplicatedPartitions:
                  description: "Partitions with fewer replicas in sync than they have."
                  format: int32
                  type: integer
          required:
            - spec
          type: object
      served: true
      storage: true
      subresources:
        scale:
          labelSelectorPath: ".status.selector"
          specReplicasPath: ".spec.brokers"
          statusReplicasPath: ".status.brokers"
        status: {}
