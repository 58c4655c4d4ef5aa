# says: restore.time and restore.point are both set
broker: {backup: {url: "s3://backups"}}
restore: {enabled: true, time: "2027-03-01T09:00:00Z", point: 7}
