# says: the brokers cannot reach the object store
broker: {objectStore: {url: "s3://records"}}
networkPolicy: {egress: {restricted: true}}
