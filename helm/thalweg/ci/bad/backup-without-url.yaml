# says: broker.backup has an interval or a retention but no store
broker: {backup: {interval: 1m}}
