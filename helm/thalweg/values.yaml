# The default values run three controllers, three brokers and two coordinators, on different nodes if there
# are enough. They request 4.25 cores, 8 GiB of memory and 330 GiB of volumes.
# For other cases, see values-laptop.yaml, values-production.yaml and values-bench.yaml.
# `helm template` refuses values that contradict each other, and says what to change.

# -- Values that override those of this chart. A parent chart can set them for all of its charts.
global:
  # -- Image settings. Empty ones are taken from `image` below.
  image:
    # -- Registry, without a slash at the end.
    registry: ""
    # -- Tag.
    tag: ""
    # -- When nodes pull the image: Always, IfNotPresent or Never.
    pullPolicy: ""
  # -- Names of the secrets for the registry.
  imagePullSecrets: []
  # -- Storage class of volumes without their own storageClass.
  storageClass: ""

# -- The image of all services. Build it with the Dockerfile of the repository.
image:
  # -- Registry. Empty: the default registry of the nodes.
  registry: ""
  # -- Repository.
  repository: thalweg
  # -- Tag. Empty: the appVersion of the chart.
  tag: ""
  # -- Digest (sha256:...), instead of a tag.
  digest: ""
  # -- When nodes pull the image: Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent

# -- Names of the secrets for the registry.
imagePullSecrets: []
# -- Replaces the chart's name in the names of all objects.
nameOverride: ""
# -- Replaces the release and chart names in the names of all objects.
fullnameOverride: ""
# -- Labels of all objects.
commonLabels: {}
# -- Annotations of all objects.
commonAnnotations: {}
# -- DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local
# -- Set this to true if pods have IPv6 addresses. Servers then listen on [::].
ipv6: false

# -- The log of the servers, on standard error.
log:
  # -- Format: text or json.
  format: json
  # -- Log level, or a filter such as "info,thalweg_log=debug".
  level: info

# -- TLS encrypts all connections of clients and servers (docs/guides/secure.md). The servers' metrics port accepts
# connections with and without TLS, because probes cannot use it.
tls:
  # -- off, permissive (connections with and without TLS), required or auto. auto: a new installation requires TLS,
  # and an existing release keeps permissive or required. A release without TLS must name its mode.
  # Change a running release from off to permissive, and then to required.
  mode: auto
  # -- A Secret with the servers' certificate (tls.crt), its key (tls.key) and the certificate of the CA (ca.crt). The
  # chart's README lists the names that the certificate needs. Empty: see certManager.
  existingSecret: ""
  # -- Certificates from cert-manager.
  certManager:
    # -- The issuer, for example {name: thalweg-ca, kind: Issuer}. Whoever gets a certificate with
    # one of `serverNames` from it may do everything. It must sign names inside the Kubernetes cluster, and add its CA
    # as ca.crt. Empty: the chart creates a CA and a certificate, which are valid for 10 years.
    issuerRef: {}
    # -- How long a certificate is valid.
    duration: 2160h
    # -- How long before its end a certificate is replaced. The servers need no restart.
    renewBefore: 720h
  # -- Additional host names and IP addresses of the brokers, for example those of a load balancer.
  extraNames: []
  # -- The names that make a certificate a server's. Empty: the names of this release's pods.
  serverNames: []
  # -- A Secret with further CAs (ca.crt) that sign the certificates of clients, and never those of servers.
  clientCaSecret: ""
  # -- A Secret with a certificate for the clients' port (tls.crt, tls.key), for example of a public CA. Clients that
  # use one of its names get it.
  publicSecret: ""

# -- Access control: who may do what (docs/guides/access-control.md).
accessControl:
  # -- off, permissive (only log what would be refused), required or auto. auto: a new installation requires a
  # credential and rights from each client, and an existing release keeps permissive or required. A release
  # without access control must name its mode.
  mode: auto
  # -- The administrator's token, which may do everything.
  adminToken:
    # -- A Secret with the token. Empty: the chart creates one.
    existingSecret: ""
    # -- Key in the Secret.
    key: token
  # -- Who else may do everything, for example [cert:admin].
  superUsers: []
  # -- Also accept the tokens of an OpenID Connect provider, such as those of Kubernetes' service accounts.
  oidc:
    # -- The provider's URL. Empty: no such tokens are accepted. `kubectl get --raw /.well-known/openid-configuration`
    # prints that of Kubernetes.
    issuer: ""
    # -- The audience that the tokens must name.
    audience: thalweg
    # -- Whether the brokers fetch the keys from this cluster's API server, with their own service account and the
    # cluster's CA. Leave it off for a public issuer, as on EKS, GKE and AKS.
    useServiceAccount: false
    # -- A Secret with the CA of the provider's certificate (ca.crt). Empty: the public CAs. The file is
    # /etc/thalweg-oidc-ca/ca.crt.
    caSecret: ""
    # -- The claim that names the caller. Empty: sub.
    principalClaim: ""
    # -- The claim whose groups are roles of the caller. Empty: none.
    groupsClaim: ""
    # -- Further providers, with the settings of --oidc-providers. For example
    # [{name: people, issuer: "https://login.example.com", groups-claim: groups}].
    providers: []

# -- Controllers store the cluster metadata and elect partition leaders.
controller:
  # -- Number of controllers: 1, 3 or 5.
  replicas: 3
  # -- Number of controllers when the cluster was installed. It must never change. Empty: `replicas`. To grow
  # from 3 to 5 controllers, set this to 3 and `replicas` to 5, and add the new ones with `thalweg cluster
  # add-voter`.
  founders: null
  # -- Ids of controllers that differ from the number of their pod. If a controller has lost its volume, it
  # needs a new id: run `thalweg cluster remove-voter 2`, set {"2": 12}, then run `thalweg cluster add-voter
  # 12@ENDPOINT`.
  nodeIds: {}
  # -- Flags of `thalweg controller` without the leading dashes, for example broker-session: 9s. By default,
  # default-replication-factor, offsets-topic-replication-factor and transactions-topic-replication-factor are 3,
  # or the number of brokers if there are fewer.
  settings: {}
  # -- Port for brokers, coordinators and other controllers.
  port: 9490
  # -- Volumes for the metadata.
  persistence:
    # -- If false, the metadata is lost with the pod. Only for tests.
    enabled: true
    # -- Size of the volume.
    size: 10Gi
    # -- Storage class. Empty: global.storageClass, or the default of the Kubernetes cluster. "-": no storage
    # class.
    storageClass: ""
    # -- Access modes of the volume.
    accessModes: [ReadWriteOnce]
    # -- Annotations of the volume claim.
    annotations: {}
  # -- CPU and memory of the main container.
  resources:
    requests:
      cpu: 250m
      memory: 512Mi
    limits:
      memory: 2Gi
  # -- Limits how many pods a drain of nodes may stop at the same time.
  podDisruptionBudget:
    # -- Whether to create a PodDisruptionBudget.
    enabled: true
    # -- Maximum number of stopped pods.
    maxUnavailable: 1
  # -- Two pods on one node: soft (only if necessary), hard (never), none (allowed), custom (see affinity).
  antiAffinity: soft
  # -- Affinity of the pods. Only used with antiAffinity: custom.
  affinity: {}
  # -- Spreads the pods over zones.
  topologySpread:
    # -- Whether to spread the pods.
    enabled: true
    # -- Label of the nodes that contains the zone.
    topologyKey: topology.kubernetes.io/zone
    # -- If the pods cannot be spread evenly: DoNotSchedule or ScheduleAnyway.
    whenUnsatisfiable: ScheduleAnyway
  # -- Labels of the nodes to run on.
  nodeSelector: {}
  # -- Tolerations of the pods.
  tolerations: []
  # -- Priority class of the pods.
  priorityClassName: ""
  # -- Seconds that a pod has to stop after SIGTERM.
  terminationGracePeriodSeconds: 30
  # -- Seconds to wait between the removal of a pod from the Services and SIGTERM.
  preStopSleepSeconds: 0
  # -- Seconds after the start of a pod in which it must answer probes, or it is restarted (one probe every 5
  # s). A controller that waits for the other controllers is not restarted.
  startupSeconds: 300
  # -- Additional labels of the pods.
  podLabels: {}
  # -- Additional annotations of the pods.
  podAnnotations: {}
  # -- Additional environment variables.
  extraEnv: []
  # -- Additional volumes of the pods.
  extraVolumes: []
  # -- Additional volume mounts of the main container.
  extraVolumeMounts: []
  # -- Additional init containers.
  extraInitContainers: []
  # -- Additional containers of the pods.
  extraContainers: []
  # -- Additional fields of the pod spec, such as hostAliases. Fields that the chart sets are refused.
  extraPodSpec: {}

# -- Brokers store partitions and serve clients.
broker:
  # -- Number of brokers. New brokers get partitions automatically. Before you lower the number, drain the
  # brokers with the highest ids: `thalweg broker drain N`, and when they are stopped `thalweg broker
  # unregister N`. With the operator's Cluster resource (see operator.cluster), this happens automatically.
  # With autoscaling: the minimum number.
  replicas: 3
  # -- Changes the number of brokers with the load, one broker at a time. It removes a broker only if the data fits.
  autoscaling:
    # -- Whether to create an autoscaler. It needs operator.enabled, and a metrics server in the Kubernetes cluster.
    enabled: false
    # -- Maximum number of brokers. With broker.external, each of them has its Service from the start.
    maxReplicas: 9
    # -- Target CPU use, in percent of the requested CPU.
    targetCPUUtilizationPercentage: 70
    # -- Further metrics of the HorizontalPodAutoscaler. The one that asks for the most brokers wins.
    extraMetrics: []
    # -- Seconds of higher load before a broker is added.
    scaleUpStabilizationSeconds: 300
    # -- Seconds of lower load before a broker is removed. Its data moves with each removal.
    scaleDownStabilizationSeconds: 1800
  # -- When a broker's pod is ready. in-sync: while its replicas are in sync, so that the disruption budget
  # protects min.insync.replicas. registered: as soon as it has registered.
  readiness: in-sync
  # -- Flags of `thalweg broker` without the leading dashes, for example replication-throttled-rate: 100MiB.
  settings: {}
  # -- Ports of the brokers.
  ports:
    # -- Port for clients.
    client: 9292
    # -- Port for other brokers and coordinators.
    internal: 9392
  # -- Ports for Kafka's clients. They use the same TLS and access control as the client port.
  kafka:
    # -- Whether to serve Kafka's protocol.
    enabled: false
    # -- Port for clients in the Kubernetes cluster.
    port: 9092
    # -- With broker.external: port for clients outside.
    externalPort: 9094
    # -- With broker.external and NodePort: port of broker 1. Each further broker uses the next port.
    firstNodePort: 31092
  # -- The web console and the HTTP API. They use the same TLS and access control as the client port.
  http:
    # -- Whether to serve them.
    enabled: false
    # -- Their port, in the pods and in the Service for bootstrap.
    port: 9790
    # -- Without required access control: further host names of requests, such as that of an Ingress.
    hosts: []
    # -- Origins whose web pages may use the HTTP API, such as https://shop.example.
    allowedOrigins: []
    # -- Path under which an Ingress serves them, if it does not remove that path.
    pathPrefix: ""
  # -- The object store in which topics with remote.storage.enable keep their old records. credentialsSecret,
  # caSecret and egress also apply to the stores in broker.backup, even if url is empty.
  objectStore:
    # -- Its URL: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. Empty: no store.
    url: ""
    # -- Secret whose keys become environment variables of the brokers, such as AWS_ACCESS_KEY_ID. Empty: the
    # workload identity of the brokers' ServiceAccount.
    credentialsSecret: ""
    # -- Secret with ca.crt, for an S3 server whose certificate has a private CA.
    caSecret: ""
    # -- NetworkPolicyEgressRules for the brokers alone, with networkPolicy.egress.restricted: for the store,
    # and for the token service of a workload identity.
    egress: []
    # -- Whether new topics use the store, unless they are compacted or say otherwise.
    byDefault: false
  # -- Backups: see docs/guides/disaster-recovery.md. The credentials, CA and egress rules for their stores are
  # in broker.objectStore.
  backup:
    # -- URL of the object store for restore points, in the format of broker.objectStore.url. Empty: no backups.
    url: ""
    # -- Time between two restore points. 0s: only `thalweg backup create` takes them. Empty: 5m.
    interval: ""
    # -- How far back a restore can go. The newest complete point never expires. Empty: 7d.
    retention: ""
    # -- URL of a further store with restore points, such as another cluster's. It is only read.
    restoreFrom: ""
  # -- A ServiceAccount for the brokers alone, so that no other pod has their cloud identity.
  serviceAccount:
    # -- Whether to create it.
    create: false
    # -- Name. Empty: that of the brokers' StatefulSet if it is created, or else the ServiceAccount of all pods.
    name: ""
    # -- Annotations of the ServiceAccount, such as eks.amazonaws.com/role-arn.
    annotations: {}
  # -- The Service for bootstrap: any broker can answer every call.
  service:
    # -- Type: ClusterIP, NodePort or LoadBalancer.
    type: ClusterIP
    # -- Annotations of the Service.
    annotations: {}
    # -- Port on each node, with type NodePort. Empty: any free port.
    nodePort: null
    # -- Whether clients reach a broker in their own zone, if one is ready there. Needs Kubernetes 1.31.
    sameZone: true
  # -- Access from outside the Kubernetes cluster, with one address per broker. Brokers then advertise these
  # addresses to all clients.
  external:
    # -- Whether to create a Service per broker.
    enabled: false
    # -- Type. LoadBalancer: one load balancer per broker, reached as `host` on the client port. NodePort:
    # `host` with one port per broker.
    type: LoadBalancer
    # -- Host name that clients connect to. {id} is replaced with the broker's id, for example
    # broker-{id}.example.com. With NodePort, all brokers can have the same host: a node, or a load balancer
    # in front of the nodes.
    host: ""
    # -- Minimum number of brokers with an address. With Argo CD and the operator, keep this at the old number
    # while you lower `broker.replicas`: brokers need their address until they are drained.
    count: 0
    # -- With NodePort: port of broker 1. Each further broker uses the next port.
    firstNodePort: 30292
    # -- Annotations of the Services. {id} is replaced with the broker's id, for example
    # external-dns.alpha.kubernetes.io/hostname: broker-{id}.example.com.
    annotations: {}
    # -- Networks that may use a LoadBalancer. Empty: all networks.
    loadBalancerSourceRanges: []
    # -- Cluster or Local. Local keeps the client's address.
    externalTrafficPolicy: Local
  # -- Rack (zone) of the brokers. The replicas of a partition are spread over racks, and consumers read in their
  # own rack.
  rack:
    # -- How a broker gets its rack. none: no rack. fixed: see value. podLabel: from the pod's label, which
    # Kubernetes 1.35 and later copy from the node. initContainer: an init container reads the node's label,
    # with a ServiceAccount that may read nodes.
    mode: podLabel
    # -- With mode fixed: the rack.
    value: ""
    # -- Label that contains the zone. Kubernetes copies only the zone and the region to pods, so any other label of
    # the node needs the mode initContainer.
    label: topology.kubernetes.io/zone
    # -- With mode initContainer: an image with sh and kubectl.
    image: ""
  # -- Volumes for the records, one per disk. Partitions are distributed over the volumes.
  persistence:
    # -- If false, all records are lost with the pod. Only for tests and benchmarks.
    enabled: true
    # -- Number of volumes per broker.
    disks: 1
    # -- Size of each volume.
    size: 100Gi
    # -- Storage class. Empty: global.storageClass, or the default of the Kubernetes cluster. "-": no storage
    # class.
    storageClass: ""
    # -- Access modes of the volumes.
    accessModes: [ReadWriteOnce]
    # -- Annotations of the volume claims.
    annotations: {}
    # -- Without persistence: maximum size of a pod's data. Empty: no limit.
    emptyDirSizeLimit: ""
  # -- CPU and memory of the main container. Requests can use up to about 3 GiB of a broker's memory; the
  # rest of the limit is page cache.
  resources:
    requests:
      cpu: "1"
      memory: 2Gi
    limits:
      memory: 4Gi
  # -- Limits how many pods a drain of nodes may stop at the same time.
  podDisruptionBudget:
    # -- Whether to create a PodDisruptionBudget.
    enabled: true
    # -- Maximum number of stopped pods.
    maxUnavailable: 1
  # -- Two pods on one node: soft (only if necessary), hard (never), none (allowed), custom (see affinity).
  antiAffinity: soft
  # -- Affinity of the pods. Only used with antiAffinity: custom.
  affinity: {}
  # -- Spreads the pods over zones.
  topologySpread:
    # -- Whether to spread the pods.
    enabled: true
    # -- Label of the nodes that contains the zone.
    topologyKey: topology.kubernetes.io/zone
    # -- If the pods cannot be spread evenly: DoNotSchedule or ScheduleAnyway.
    whenUnsatisfiable: ScheduleAnyway
  # -- Labels of the nodes to run on.
  nodeSelector: {}
  # -- Tolerations of the pods.
  tolerations: []
  # -- Priority class of the pods.
  priorityClassName: ""
  # -- Seconds that a pod has to stop after SIGTERM. The broker first moves its leaderships to other brokers.
  terminationGracePeriodSeconds: 90
  # -- Maximum number of seconds that a pod waits, before it stops, until all partitions are in sync. So a
  # rolling restart continues only after the previous broker has caught up. 0: do not wait.
  preStopHealthSeconds: 45
  # -- Instead of preStopHealthSeconds: seconds to wait between the removal of a pod from the Services and
  # SIGTERM, so that load balancers notice the removal.
  preStopSleepSeconds: 0
  # -- Seconds after the start of a pod in which it must register, or it is restarted (one probe every 5 s).
  # After a crash, a broker first checks its last records.
  startupSeconds: 1800
  # -- Additional labels of the pods.
  podLabels: {}
  # -- Additional annotations of the pods.
  podAnnotations: {}
  # -- Additional environment variables.
  extraEnv: []
  # -- Additional volumes of the pods.
  extraVolumes: []
  # -- Additional volume mounts of the main container.
  extraVolumeMounts: []
  # -- Additional init containers.
  extraInitContainers: []
  # -- Additional containers of the pods.
  extraContainers: []
  # -- Additional fields of the pod spec, such as hostAliases. Fields that the chart sets are refused.
  extraPodSpec: {}

# -- Coordinators manage consumer groups and store nothing on disk. They run in a StatefulSet, so that a
# coordinator keeps its id when it restarts and its groups do not move twice.
coordinator:
  # -- Number of coordinators. With autoscaling: the initial number.
  replicas: 2
  # -- Flags of `thalweg coordinator` without the leading dashes, for example offsets-retention: 14d.
  settings: {}
  # -- Port for brokers.
  port: 9590
  # -- Changes the number of coordinators with the load.
  autoscaling:
    # -- Whether to create an autoscaler. It needs a metrics server in the Kubernetes cluster.
    enabled: false
    # -- Minimum number of coordinators.
    minReplicas: 2
    # -- Maximum number of coordinators.
    maxReplicas: 6
    # -- Target CPU use, in percent of the requested CPU.
    targetCPUUtilizationPercentage: 70
    # -- Seconds of lower load before a coordinator is removed. Groups move with each removal.
    scaleDownStabilizationSeconds: 600
  # -- CPU and memory of the main container.
  resources:
    requests:
      cpu: 250m
      memory: 256Mi
    limits:
      memory: 1Gi
  # -- Limits how many pods a drain of nodes may stop at the same time.
  podDisruptionBudget:
    # -- Whether to create a PodDisruptionBudget.
    enabled: true
    # -- Maximum number of stopped pods.
    maxUnavailable: 1
  # -- Two pods on one node: soft (only if necessary), hard (never), none (allowed), custom (see affinity).
  antiAffinity: soft
  # -- Affinity of the pods. Only used with antiAffinity: custom.
  affinity: {}
  # -- Spreads the pods over zones.
  topologySpread:
    # -- Whether to spread the pods.
    enabled: true
    # -- Label of the nodes that contains the zone.
    topologyKey: topology.kubernetes.io/zone
    # -- If the pods cannot be spread evenly: DoNotSchedule or ScheduleAnyway.
    whenUnsatisfiable: ScheduleAnyway
  # -- Labels of the nodes to run on.
  nodeSelector: {}
  # -- Tolerations of the pods.
  tolerations: []
  # -- Priority class of the pods.
  priorityClassName: ""
  # -- Seconds that a pod has to stop after SIGTERM. The coordinator first moves its groups to other
  # coordinators.
  terminationGracePeriodSeconds: 30
  # -- Seconds to wait between the removal of a pod from the Services and SIGTERM.
  preStopSleepSeconds: 0
  # -- Seconds after the start of a pod in which it must be ready, or it is restarted (one probe every 5 s).
  startupSeconds: 300
  # -- Additional labels of the pods.
  podLabels: {}
  # -- Additional annotations of the pods.
  podAnnotations: {}
  # -- Additional environment variables.
  extraEnv: []
  # -- Additional volumes of the pods.
  extraVolumes: []
  # -- Additional volume mounts of the main container.
  extraVolumeMounts: []
  # -- Additional init containers.
  extraInitContainers: []
  # -- Additional containers of the pods.
  extraContainers: []
  # -- Additional fields of the pod spec, such as hostAliases. Fields that the chart sets are refused.
  extraPodSpec: {}

# -- The operator manages topics as Kubernetes resources, and adds and removes brokers safely
# (docs/guides/kubernetes-operator.md). It also manages the clusters of releases without an operator.
operator:
  # -- Whether to run the operator.
  enabled: false
  # -- Number of operators. One is active, and the others wait to take over.
  replicas: 1
  # -- Whether to manage the resources of all namespaces instead of only the release's namespace. There must
  # be no other operator in the Kubernetes cluster then.
  allNamespaces: false
  # -- Whether the operator manages users, and writes their tokens into Secrets. It may then read the Secrets of the namespaces
  # that it manages.
  users: false
  # -- Whether the operator deletes the volumes of removed brokers. These volumes contain no records any more.
  deleteVolumes: false
  # -- The Cluster resource for the brokers of this release. With it, the operator drains brokers before a
  # lower `broker.replicas` removes them.
  cluster:
    # -- When to create it. auto: if Kubernetes knows the resource type, which is from the first upgrade after
    # its installation, and with Argo CD. always: for `helm template`, which cannot ask Kubernetes. never: the operator manages
    # only topics.
    create: auto
  # -- Flags of `thalweg operator` without the leading dashes, for example resync: 30s.
  settings: {}
  # -- ServiceAccount of the operator, with a token for Kubernetes.
  serviceAccount:
    # -- Annotations of the ServiceAccount.
    annotations: {}
  # -- CPU and memory of the main container.
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 256Mi
  # -- Two pods on one node: soft (only if necessary), hard (never), none (allowed), custom (see affinity).
  antiAffinity: soft
  # -- Affinity of the pods. Only used with antiAffinity: custom.
  affinity: {}
  # -- Spreads the pods over zones.
  topologySpread:
    # -- Whether to spread the pods.
    enabled: false
    # -- Label of the nodes that contains the zone.
    topologyKey: topology.kubernetes.io/zone
    # -- If the pods cannot be spread evenly: DoNotSchedule or ScheduleAnyway.
    whenUnsatisfiable: ScheduleAnyway
  # -- Labels of the nodes to run on.
  nodeSelector: {}
  # -- Tolerations of the pods.
  tolerations: []
  # -- Priority class of the pods.
  priorityClassName: ""
  # -- Seconds that a pod has to stop after SIGTERM. The operator first releases its lease.
  terminationGracePeriodSeconds: 30
  # -- Seconds after the start of a pod in which it must be ready, or it is restarted (one probe every 5 s).
  startupSeconds: 60
  # -- Additional labels of the pods.
  podLabels: {}
  # -- Additional annotations of the pods.
  podAnnotations: {}
  # -- Additional environment variables.
  extraEnv: []
  # -- Additional fields of the pod spec.
  extraPodSpec: {}

# -- Definitions of the Topic, User and Cluster resources, for the operator. They stay when the release is removed,
# and so do all resources.
crds:
  # -- Whether to install them. Only one release in a Kubernetes cluster may do this: set it to false in the
  # others.
  enabled: true

# -- A Job that runs before each installation, upgrade and rollback. It creates the certificates and the
# administrator's token, and refuses a change that would stop a broker with replicas. It runs on the same nodes
# as the controllers, and must reach the Kubernetes API.
prepare:
  # -- Whether to run it. Without it, nothing checks that brokers are drained, and Helm creates the Secrets.
  enabled: true
  # -- A ServiceAccount that has the rights of the Role in templates/prepare.yaml. Empty: the chart creates one
  # while the Job runs. With `rbac.create: false`, the Job runs only if you name one.
  serviceAccountName: ""
  # -- Time limit of the Job, in seconds.
  timeoutSeconds: 240
  # -- Additional labels of the pod.
  podLabels: {}
  # -- Additional annotations of the pod.
  podAnnotations: {}

# -- A Job that restores the whole cluster from broker.backup.url or broker.backup.restoreFrom. The cluster must
# have no topics. The Job runs again when its pod changes, but restores only once. It runs on the same
# nodes as the controllers.
restore:
  # -- Whether to run it. The operator then creates no topics or users until the restore has finished.
  # It cannot be combined with operator.allNamespaces.
  enabled: false
  # -- Restore the newest complete point up to this time, such as "2027-03-01T09:00:00Z". Empty: the newest.
  time: ""
  # -- Restore the point with this id instead, as `thalweg backup list` shows it.
  point: ""
  # -- Use only the points of the cluster with this id. Needed if the stores have points of several clusters.
  fromCluster: ""
  # -- Whether to bring back the users and tokens of the point, also those that were revoked since. A point that
  # has any needs this or withoutAccess.
  withAccess: false
  # -- Whether to leave out the users, tokens, ACLs, roles and quotas of the point.
  withoutAccess: false
  # -- Whether to restore a point of a cluster with access control, although accessControl.mode is not required.
  allowOpen: false
  # -- Additional labels of the pod.
  podLabels: {}
  # -- Additional annotations of the pod.
  podAnnotations: {}

# -- Mirrors that copy a Kafka or Thalweg cluster into this one. For each, a Job creates the mirror or gives it
# these values. The Job runs again when its pod changes. It neither resumes a paused mirror nor changes a
# promoted one. It runs on the same nodes as the controllers. Removing an entry does not delete the mirror.
mirrors: []
#  - name: old                     # Required.
#    from: ["kafka:9093"]          # Required. The source's brokers, on their port for Kafka's protocol.
#    tls:
#      enabled: true
#      caSecret: kafka-ca          # A Secret with ca.crt. Default: the public CAs.
#      certificateSecret: client   # A Secret with tls.crt and tls.key, for mTLS.
#    sasl:
#      mechanism: SCRAM-SHA-512    # Or SCRAM-SHA-256, or PLAIN.
#      user: mirror
#      passwordSecret: kafka-login
#      passwordKey: password       # The key in that Secret.
#    topics: ["*"]                 # Patterns of the topics. * stands for any text.
#    exclude: []                   # Patterns of the topics to leave out.
#    groups: ["*"]                 # Patterns of the groups and queues whose offsets are copied.
#    schemas: true                 # Whether to copy the schemas.
#    schemasTopic: _schemas        # The topic of the source's registry. Default: __schemas, or else _schemas.
#    acls: false                   # Whether to copy the ACLs.
#    throttle: 20MiB               # The most that each broker fetches in a second. Default: no limit.
#    replicationFactor: 3          # Of new topics. Default: the cluster's default-replication-factor.
#    topicConfig: {}               # Topic settings that replace the source's. Put the values in quotes.
#    egress: []                    # NetworkPolicyEgressRules that let the brokers reach all brokers of the
#                                  # source. Only used with networkPolicy.egress.restricted.
#    podLabels: {}                 # Additional labels of the Job's pod.
#    podAnnotations: {}            # Additional annotations of the Job's pod.

# -- Security context of the pods. It meets the "restricted" Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
# -- Security context of the containers.
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

# -- ServiceAccount of the pods. Its token is mounted only into the init container that reads a node's label.
serviceAccount:
  # -- Whether to create the ServiceAccount.
  create: true
  # -- Name. Empty: the name of the release.
  name: ""
  # -- Annotations of the ServiceAccount.
  annotations: {}
# -- Permissions of the ServiceAccounts.
rbac:
  # -- Whether to create the permission to read nodes (for broker.rack.mode=initContainer) and the permissions
  # of the operator and of the Job `prepare`.
  create: true

# -- Restricts network connections.
networkPolicy:
  # -- Whether to create NetworkPolicies. With them, only Thalweg's own pods can reach the controllers, the
  # coordinators and the brokers' internal port.
  enabled: true
  # -- Who may connect to the brokers' client port and Kafka ports, as NetworkPolicyPeers. Empty: everyone.
  clients: []
  # -- Who may connect to the metrics port, as NetworkPolicyPeers. Empty: everyone.
  scrapers: []
  # -- Outgoing connections of the pods.
  egress:
    # -- Whether to restrict them to Thalweg's pods, DNS, the collector of telemetry.otlp, and the rules
    # below.
    restricted: false
    # -- Address of the collector, as NetworkPolicyPeers. Empty: any address, on the port of
    # telemetry.otlp.endpoint.
    collectors: []
    # -- Additional rules, as NetworkPolicyEgressRules. broker.rack.mode=initContainer and the operator need a
    # rule for the Kubernetes API.
    extra: []

# -- Metrics for Prometheus.
metrics:
  # -- Whether servers open a port for metrics, health checks and the log filter. The port has no
  # authentication: see networkPolicy.scrapers.
  enabled: true
  # -- Port for metrics.
  port: 9690
  # -- A PodMonitor for the Prometheus operator.
  podMonitor:
    # -- Whether to create it. Needs the resource definitions of the Prometheus operator.
    enabled: false
    # -- Labels by which the Prometheus operator selects the resource.
    labels: {}
    # -- Time between two scrapes.
    interval: 30s
    # -- Time limit of a scrape.
    scrapeTimeout: 10s
  # -- Alerts for the Prometheus operator: those of deploy/prometheus for this release, and alerts for pods
  # that cannot be scraped and for volumes that fill up.
  prometheusRule:
    # -- Whether to create them. Needs the resource definitions of the Prometheus operator.
    enabled: false
    # -- Labels by which the Prometheus operator selects the resource.
    labels: {}
    # -- Labels of each alert.
    alertLabels: {}
    # -- URL of the runbooks, for example https://git.example.com/thalweg/docs/runbooks. Empty: alerts contain
    # only the name of the page.
    runbookUrl: ""
    # -- An alert fires if less than this percentage of a volume is free.
    minDiskFreePercent: 15
    # -- Additional rules.
    extraRules: []
  # -- Dashboards as ConfigMaps, for the sidecar of Grafana.
  dashboards:
    # -- Whether to create them.
    enabled: false
    # -- Labels by which the sidecar selects the ConfigMaps.
    labels:
      grafana_dashboard: "1"
    # -- Annotations, for example the folder in Grafana.
    annotations: {}

# -- OpenTelemetry: exports traces, metrics and logs over OTLP. The metrics port works independently of this.
telemetry:
  # -- The OpenTelemetry collector.
  otlp:
    # -- URL of the collector, for example http://otel-collector.observability:4317. https:// means TLS.
    # Empty: no export.
    endpoint: ""
    # -- Protocol: grpc, usually on port 4317, or http/protobuf, usually on port 4318.
    protocol: grpc
    # -- A Secret with the CA of the collector's certificate (ca.crt). Empty: the public CAs.
    caSecret: ""
    # -- A Secret with headers for each request, for example a token.
    headersSecret:
      # -- Name of the Secret. Empty: no headers.
      name: ""
      # -- Key in the Secret. Its value is a comma-separated list of name=value.
      key: headers
  # -- Traces of calls, and of records from the producer to the consumer.
  traces:
    # -- Whether to export them.
    enabled: true
    # -- Fraction of the traces that start in these servers to export, from 0 to 1. For traces of clients, the
    # client decides.
    sampleRatio: 0.01
  # -- The same metrics as on the metrics port.
  metrics:
    # -- Whether to export them.
    enabled: true
    # -- Seconds between two exports.
    intervalSeconds: 60
  # -- The log, in addition to standard error.
  logs:
    # -- Whether to export it.
    enabled: true
  # -- Additional resource attributes of all servers, for example deployment.environment.name: production.
  resourceAttributes: {}

# -- `helm test` waits for the cluster, creates a topic, writes three records, reads them and deletes the topic.
tests:
  # -- Whether to create the test.
  enabled: true
  # -- Time limit of the test, in seconds.
  timeoutSeconds: 280
