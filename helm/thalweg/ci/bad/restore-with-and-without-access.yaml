# says: restore.withAccess and restore.withoutAccess are both set
broker: {backup: {url: "s3://backups"}}
restore: {enabled: true, withAccess: true, withoutAccess: true}
