# Backups without tiered storage, in a bucket that only the brokers can reach.
broker:
  backup: {url: "s3://backups/production?region=eu-west-1", interval: 1m, retention: 30d}
  objectStore:
    credentialsSecret: bucket-keys
    caSecret: bucket-ca
    egress: [{ports: [{protocol: TCP, port: 443}]}]
  serviceAccount: {create: true}
networkPolicy: {enabled: true, egress: {restricted: true}}
restore: {enabled: true, time: "2027-03-01T09:00:00Z"}
