# says: restore.enabled needs the store that has the backup
broker: {objectStore: {url: "s3://records"}}
restore: {enabled: true}
