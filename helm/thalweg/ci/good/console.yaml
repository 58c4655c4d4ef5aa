# The web console, also under the name of an Ingress.
broker:
  http: {enabled: true, hosts: [console.example.com]}
networkPolicy: {enabled: true}
