# says: broker.autoscaling needs the operator
broker: {autoscaling: {enabled: true}}
