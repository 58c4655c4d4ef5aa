# says: no store for tiered storage
broker: {backup: {url: "s3://backups"}, objectStore: {byDefault: true}}
