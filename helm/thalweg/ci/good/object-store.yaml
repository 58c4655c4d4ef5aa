# Old records in a bucket.
broker:
  settings: {object-store-cache: 512MiB, object-store-interval: 5s}
  objectStore:
    url: s3://records/production?region=eu-west-1
    credentialsSecret: bucket-keys
    byDefault: true
