# says: the brokers cannot reach the object store
broker: {backup: {url: "s3://backups"}}
networkPolicy: {enabled: true, egress: {restricted: true}}
