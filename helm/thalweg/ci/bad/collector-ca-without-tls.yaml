# says: begin telemetry.otlp.endpoint with https://
telemetry: {otlp: {endpoint: "http://collector:4317", caSecret: collector}}
