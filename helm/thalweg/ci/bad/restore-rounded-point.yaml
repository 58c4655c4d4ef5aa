# says: restore.point is a number that Helm rounds
broker: {backup: {url: "s3://backups"}}
restore: {enabled: true, point: 9007199254740993}
