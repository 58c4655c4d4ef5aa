# The web console, also under the name of an Ingress.
broker:
  http: {enabled: true, hosts: [console.example.com], allowedOrigins: ["https://shop.example.com"], pathPrefix: /thalweg}
networkPolicy: {enabled: true}
