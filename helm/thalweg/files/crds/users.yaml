# Written from the code; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: users.thalweg.io
spec:
  group: thalweg.io
  names:
    categories:
      - thalweg
    kind: User
    plural: users
    shortNames:
      - twu
    singular: user
  scope: Namespaced
  versions:
    - additionalPrinterColumns:
        - jsonPath: ".status.principal"
          name: User
          type: string
        - jsonPath: ".status.secretName"
          name: Secret
          type: string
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
          description: "A user of a Thalweg cluster, with a token in a Secret."
          properties:
            spec:
              description: "A user of a Thalweg cluster, as it shall be."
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
                  description: "The Cluster resource, in this namespace, whose cluster the user belongs to."
                  type: object
                  properties:
                    name:
                      description: "Its name."
                      maxLength: 253
                      minLength: 1
                      type: string
                  required:
                    - name
                permissions:
                  description: "What the user may do."
                  items:
                    description: "Operations that the user may do with some resources, or may not do."
                    properties:
                      deny:
                        description: "Deny the operations. This wins over all that allows them."
                        type: boolean
                      operations:
                        description: "The operations: read, write, create, delete, alter, describe, describe-configs, alter-configs, operate or all."
                        items:
                          maxLength: 20
                          minLength: 1
                          type: string
                        maxItems: 10
                        minItems: 1
                        type: array
                      resources:
                        description: "The resources: a topic, or topic:NAME, group:NAME, transactional-id:NAME, subject:NAME or cluster. NAME* selects all names that begin with NAME."
                        items:
                          maxLength: 270
                          minLength: 1
                          type: string
                        maxItems: 100
                        minItems: 1
                        type: array
                    required:
                      - operations
                      - resources
                    type: object
                  maxItems: 100
                  type: array
                quota:
                  description: "How much of each broker the user may use. Default: as everyone."
                  type: object
                  properties:
                    bytesInPerSecond:
                      description: "Bytes that the user may send per second."
                      format: int64
                      minimum: 65536
                      type: integer
                    bytesOutPerSecond:
                      description: "Bytes that the user may receive per second."
                      format: int64
                      minimum: 65536
                      type: integer
                    callsPerSecond:
                      description: "Calls that the user may make per second. A stream is one call."
                      format: int64
                      minimum: 1
                      type: integer
                    connections:
                      description: "Connections that the user may have open."
                      format: int64
                      minimum: 1
                      type: integer
                roles:
                  description: "Roles of the user. It has all rights of its roles."
                  items:
                    maxLength: 250
                    minLength: 1
                    type: string
                  maxItems: 50
                  type: array
                saslMechanism:
                  description: "How Kafka's clients log in as the user. The Secret then also has the keys username, password, sasl.mechanism and sasl.jaas.config."
                  enum:
                    - PLAIN
                    - SCRAM-SHA-256
                    - SCRAM-SHA-512
                    - null
                  type: string
                secretName:
                  description: "The Secret for the user's token, which the operator creates. Default: the resource's name with -token at the end. Does not change."
                  maxLength: 253
                  minLength: 1
                  type: string
                userName:
                  description: "The user's name. Default: the resource's own. Does not change."
                  maxLength: 250
                  minLength: 1
                  type: string
              type: object
              x-kubernetes-validations:
                - message: "name the cluster once: with clusterRef or with bootstrap"
                  rule: "has(self.clusterRef) != has(self.bootstrap)"
                - message: "userName does not change: make another resource"
                  rule: "has(self.userName) == has(oldSelf.userName) && (!has(self.userName) || self.userName == oldSelf.userName)"
                - message: "secretName does not change: make another resource"
                  rule: "has(self.secretName) == has(oldSelf.secretName) && (!has(self.secretName) || self.secretName == oldSelf.secretName)"
            status:
              description: "A user, as it is."
              type: object
              properties:
                clusterId:
                  description: "The id of the cluster that the user belongs to."
                  type: string
                conditions:
                  default: []
                  description: "Ready: whether the user is as asked for, and if not, why."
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
                given:
                  default: {}
                  description: "What the operator has given to the user."
                  properties:
                    password:
                      description: "Whether the user has a password from the operator."
                      type: boolean
                    permissions:
                      description: "The permissions, each with one operation and one resource."
                      items:
                        description: "Operations that the user may do with some resources, or may not do."
                        properties:
                          deny:
                            description: "Deny the operations. This wins over all that allows them."
                            type: boolean
                          operations:
                            description: "The operations: read, write, create, delete, alter, describe, describe-configs, alter-configs, operate or all."
                            items:
                              maxLength: 20
                              minLength: 1
                              type: string
                            maxItems: 10
                            minItems: 1
                            type: array
                          resources:
                            description: "The resources: a topic, or topic:NAME, group:NAME, transactional-id:NAME, subject:NAME or cluster. NAME* selects all names that begin with NAME."
                            items:
                              maxLength: 270
                              minLength: 1
                              type: string
                            maxItems: 100
                            minItems: 1
                            type: array
                        required:
                          - operations
                          - resources
                        type: object
                      type: array
                    quota:
                      description: "Whether the user has a quota from the operator."
                      type: boolean
                    roles:
                      description: "The roles."
                      items:
                        type: string
                      type: array
                  type: object
                observedGeneration:
                  description: "The generation of the resource that was acted on last."
                  format: int64
                  type: integer
                principal:
                  description: "The user as the cluster knows it, such as user:billing. Set when this resource has the user."
                  type: string
                secretName:
                  description: "The Secret with the user's token."
                  type: string
          required:
            - spec
          type: object
      served: true
      storage: true
      subresources:
        status: {}
