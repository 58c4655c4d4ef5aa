# says: apart from those of broker.external.firstNodePort
broker: {kafka: {enabled: true, firstNodePort: 30294}, external: {enabled: true, type: NodePort, host: n}}
