# says: broker.http.port is also another port
broker: {kafka: {enabled: true}, http: {enabled: true, port: 9092}}
