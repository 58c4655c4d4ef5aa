# A restore from another cluster's store. Helm reads the point's id as a float.
broker:
  replicas: 5
  backup: {restoreFrom: "gs://backups/production"}
  objectStore: {credentialsSecret: bucket-keys}
operator: {enabled: true}
restore:
  enabled: true
  point: 1803891600000
  fromCluster: old
  withoutAccess: true
  podAnnotations: {sidecar.istio.io/inject: "false"}
