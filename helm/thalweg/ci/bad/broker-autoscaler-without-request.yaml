# says: set broker.resources.requests.cpu
operator: {enabled: true}
broker: {autoscaling: {enabled: true}, resources: {requests: {cpu: null}}}
