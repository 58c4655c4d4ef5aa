# says: set broker.objectStore.url or broker.backup.url
broker: {objectStore: {credentialsSecret: bucket-keys}}
