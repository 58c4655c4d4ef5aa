# says: also another port of the broker
broker: {kafka: {enabled: true, port: 9292}}
