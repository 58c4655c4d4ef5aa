# A test cluster on one machine: three controllers, three brokers, two coordinators, an OpenTelemetry
# collector, Prometheus and Grafana. Do not use it for important data.
#
#   deploy/image                                        build thalweg:dev from target/release/thalweg
#   docker compose -f deploy/compose.yaml up -d --wait
#   thalweg cluster describe                            on this machine: brokers at ports 9292, 9293 and 9294
#   kcat -b 127.0.0.1:9092 -L                           Kafka's protocol: ports 9092, 9093 and 9094
#   http://localhost:9790                               the web console and the HTTP API, at the first broker
#   http://localhost:3000                               dashboards; alerts are at http://localhost:9090
#   docker compose -f deploy/compose.yaml cp otel-collector:/var/lib/otel/traces.json .
#   docker compose -f deploy/compose.yaml down          stop; add -v to delete the volumes too
#
# Brokers advertise localhost, for clients on this machine. For clients in containers of this network:
#   BROKER_1=broker-1:9292 BROKER_2=broker-2:9292 BROKER_3=broker-3:9292 docker compose ...
# For Kafka's clients there, set KAFKA_1=broker-1:9092 and so on.

name: thalweg

x-server: &server
  image: ${THALWEG_IMAGE:-thalweg:dev}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 60s

# If there is no collector, the servers only log a warning.
x-telemetry: &telemetry
  OTEL_EXPORTER_OTLP_ENDPOINT: http://otel-collector:4317
  OTEL_RESOURCE_ATTRIBUTES: deployment.environment.name=compose
  OTEL_METRIC_EXPORT_INTERVAL: 15000

# The servers need neither certificates nor tokens, so publish their ports only on the loopback address.
x-controller: &controller
  <<: *telemetry
  THALWEG_TLS: "off"
  THALWEG_LISTEN: 0.0.0.0:9490
  THALWEG_METRICS_LISTEN: 0.0.0.0:9690
  THALWEG_VOTERS: 1@controller-1:9490,2@controller-2:9490,3@controller-3:9490
  THALWEG_DATA_DIR: /var/lib/thalweg

x-broker: &broker
  <<: *telemetry
  THALWEG_TLS: "off"
  THALWEG_ACCESS_CONTROL: "off"
  THALWEG_LISTEN: 0.0.0.0:9292
  THALWEG_METRICS_LISTEN: 0.0.0.0:9690
  THALWEG_INTERNAL_LISTEN: 0.0.0.0:9392
  THALWEG_KAFKA_LISTEN: 0.0.0.0:9092
  THALWEG_CONTROLLERS: controller-1:9490,controller-2:9490,controller-3:9490
  THALWEG_DATA_DIR: /var/lib/thalweg

x-coordinator: &coordinator
  <<: *telemetry
  THALWEG_TLS: "off"
  THALWEG_LISTEN: 0.0.0.0:9590
  THALWEG_METRICS_LISTEN: 0.0.0.0:9690
  THALWEG_CONTROLLERS: controller-1:9490,controller-2:9490,controller-3:9490

services:
  controller-1:
    <<: *server
    command: [controller]
    environment: {<<: *controller, THALWEG_NODE_ID: 1}
    volumes: ["controller-1:/var/lib/thalweg"]
  controller-2:
    <<: *server
    command: [controller]
    environment: {<<: *controller, THALWEG_NODE_ID: 2}
    volumes: ["controller-2:/var/lib/thalweg"]
  controller-3:
    <<: *server
    command: [controller]
    environment: {<<: *controller, THALWEG_NODE_ID: 3}
    volumes: ["controller-3:/var/lib/thalweg"]

  broker-1:
    <<: *server
    command: [broker]
    environment:
      <<: *broker
      THALWEG_NODE_ID: 1
      THALWEG_RACK: a
      THALWEG_ADVERTISE: ${BROKER_1:-localhost:9292}
      THALWEG_INTERNAL_ADVERTISE: broker-1:9392
      THALWEG_KAFKA_ADVERTISE: ${KAFKA_1:-127.0.0.1:9092}
      THALWEG_HTTP_LISTEN: 0.0.0.0:9790
    ports: ["127.0.0.1:9292:9292", "127.0.0.1:9092:9092", "127.0.0.1:9790:9790"]
    volumes: ["broker-1:/var/lib/thalweg"]
  broker-2:
    <<: *server
    command: [broker]
    environment:
      <<: *broker
      THALWEG_NODE_ID: 2
      THALWEG_RACK: b
      THALWEG_ADVERTISE: ${BROKER_2:-localhost:9293}
      THALWEG_INTERNAL_ADVERTISE: broker-2:9392
      THALWEG_KAFKA_ADVERTISE: ${KAFKA_2:-127.0.0.1:9093}
    ports: ["127.0.0.1:9293:9292", "127.0.0.1:9093:9092"]
    volumes: ["broker-2:/var/lib/thalweg"]
  broker-3:
    <<: *server
    command: [broker]
    environment:
      <<: *broker
      THALWEG_NODE_ID: 3
      THALWEG_RACK: c
      THALWEG_ADVERTISE: ${BROKER_3:-localhost:9294}
      THALWEG_INTERNAL_ADVERTISE: broker-3:9392
      THALWEG_KAFKA_ADVERTISE: ${KAFKA_3:-127.0.0.1:9094}
    ports: ["127.0.0.1:9294:9292", "127.0.0.1:9094:9092"]
    volumes: ["broker-3:/var/lib/thalweg"]

  coordinator-1:
    <<: *server
    command: [coordinator]
    environment: {<<: *coordinator, THALWEG_NODE_ID: 1, THALWEG_ADVERTISE: "coordinator-1:9590"}
  coordinator-2:
    <<: *server
    command: [coordinator]
    environment: {<<: *coordinator, THALWEG_NODE_ID: 2, THALWEG_ADVERTISE: "coordinator-2:9590"}

  otel-collector:
    image: ${OTEL_COLLECTOR_IMAGE:-otel/opentelemetry-collector-contrib:0.155.0}
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # The volume belongs to root. Without capabilities, the process can only write to this volume.
    user: "0:0"
    command: [--config=/etc/otel/collector.yaml]
    # For programs on this machine, set OTEL_EXPORTER_OTLP_ENDPOINT=http://localhost:4317
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318"]
    volumes:
      - ./otel:/etc/otel:ro
      - otel:/var/lib/otel
  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.5.0}
    restart: unless-stopped
    command: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus, --storage.tsdb.retention.time=7d]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus:/etc/prometheus:ro
      - prometheus:/prometheus
  grafana:
    image: ${GRAFANA_IMAGE:-grafana/grafana:12.1.1}
    restart: unless-stopped
    # No login for users of this machine.
    environment: {GF_AUTH_ANONYMOUS_ENABLED: "true", GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer}
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana:/var/lib/grafana/dashboards:ro

volumes:
  controller-1:
  controller-2:
  controller-3:
  broker-1:
  broker-2:
  broker-3:
  otel:
  prometheus:
