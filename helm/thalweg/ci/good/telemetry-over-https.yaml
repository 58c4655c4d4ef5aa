# A collector behind a proxy with TLS, at the default port.
telemetry:
  otlp: {endpoint: "https://telemetry.example.com/otlp", protocol: http/protobuf, caSecret: collector}
networkPolicy: {egress: {restricted: true}}
