# Only the brokers can reach and use the bucket.
broker:
  objectStore:
    url: s3://records/production?region=eu-west-1
    caSecret: bucket-ca
    egress: [{ports: [{protocol: TCP, port: 443}]}]
  serviceAccount:
    create: true
    annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/records"}
networkPolicy: {enabled: true, egress: {restricted: true}}
