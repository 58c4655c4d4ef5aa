# Old records in a bucket.
broker:
  objectStore:
    url: s3://records/production?region=eu-west-1
    credentialsSecret: bucket-keys
    byDefault: true
