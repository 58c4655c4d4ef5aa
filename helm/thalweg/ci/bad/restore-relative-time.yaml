# says: each retry of the Job must choose the same point
broker: {backup: {url: "s3://backups"}}
restore: {enabled: true, time: -2h}
