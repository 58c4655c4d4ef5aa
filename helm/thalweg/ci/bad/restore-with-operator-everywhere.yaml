# says: would block the topics and users of other clusters
broker: {backup: {url: "s3://backups"}}
operator: {enabled: true, allNamespaces: true}
restore: {enabled: true}
