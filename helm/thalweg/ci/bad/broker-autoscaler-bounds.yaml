# says: broker.replicas is 3 and broker.autoscaling.maxReplicas 2
operator: {enabled: true}
broker: {autoscaling: {enabled: true, maxReplicas: 2}}
