# says: caSecret is only for s3://
broker: {objectStore: {url: "gs://records", caSecret: ca}}
