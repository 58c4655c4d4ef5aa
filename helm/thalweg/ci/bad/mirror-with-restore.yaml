# says: restore.enabled needs a cluster without topics
broker: {backup: {url: "s3://backups"}}
restore: {enabled: true}
mirrors: [{name: old, from: ["kafka:9092"]}]
