# Three nodes on one machine, each with a broker, a manager and a volume. In the root of the repository:
#   docker build -f docs/deploy/Dockerfile -t flotilla .
#   docker compose -f docs/deploy/compose.yaml up --wait
#
# Programs on this machine connect to 127.0.0.1:9092, and other containers to flotilla-1:9092. The console is at
# http://127.0.0.1:8101. There is no TLS and no login, so the ports are published only on the loopback address.
#
# With COMPOSE_PROFILES=schemas, Karapace runs as a schema registry at http://127.0.0.1:8081.
#
# The service `link` copies another cluster into this cluster, and starts only if you name it:
#   LINK_FLAGS='--from kafka.example:9092' docker compose -f docs/deploy/compose.yaml up --detach link
name: flotilla

x-settings: &settings
  FLOTILLA_MANAGERS: 101=flotilla-1,102=flotilla-2,103=flotilla-3
  FLOTILLA_INSECURE_LISTEN: "true"
  # Clients on the host cannot resolve the names of containers. A second listener tells them the published ports.
  FLOTILLA_OUTSIDE: 0.0.0.0:19092
  FLOTILLA_OUTSIDE_BROKERS: 1=127.0.0.1:9092,2=127.0.0.1:9093,3=127.0.0.1:9094
  FLOTILLA_SCHEMA_REGISTRY: ${COMPOSE_PROFILES:+http://karapace:8081}

x-node: &node
  image: flotilla
  restart: unless-stopped
  stop_grace_period: 30s
  read_only: true
  cap_drop: [ALL]
  healthcheck:
    # The image has no curl. This succeeds if the container's own broker serves clients.
    test: [CMD, flotilla, topic, list]
    interval: 5s
    timeout: 5s
    retries: 3
    start_period: 60s

services:
  flotilla-1:
    <<: *node
    environment: { <<: *settings, FLOTILLA_ID: "1" }
    ports: ["127.0.0.1:9092:19092", "127.0.0.1:8001:8001", "127.0.0.1:8101:8101"]
    volumes: ["data-1:/data"]
  flotilla-2:
    <<: *node
    environment: { <<: *settings, FLOTILLA_ID: "2" }
    ports: ["127.0.0.1:9093:19092", "127.0.0.1:8002:8001", "127.0.0.1:8102:8101"]
    volumes: ["data-2:/data"]
  flotilla-3:
    <<: *node
    environment: { <<: *settings, FLOTILLA_ID: "3" }
    ports: ["127.0.0.1:9094:19092", "127.0.0.1:8003:8001", "127.0.0.1:8103:8101"]
    volumes: ["data-3:/data"]

  # Karapace may wait for a minute if it has to create its topic: see docs/schemas.md.
  schemas-topic:
    profiles: [schemas]
    image: flotilla
    command: flotilla topic create _schemas --partitions 1 --config cleanup.policy=compact --if-not-exists -b flotilla-1
    depends_on:
      flotilla-1: { condition: service_healthy }
      flotilla-2: { condition: service_healthy }
      flotilla-3: { condition: service_healthy }
  karapace:
    profiles: [schemas]
    image: ghcr.io/aiven-open/karapace:5.0.3
    entrypoint: [python3, -m, karapace]
    restart: unless-stopped
    environment:
      KARAPACE_KARAPACE_REGISTRY: "true"
      KARAPACE_BOOTSTRAP_URI: flotilla-1:9092,flotilla-2:9092,flotilla-3:9092
      KARAPACE_ADVERTISED_HOSTNAME: karapace
      KARAPACE_HOST: 0.0.0.0
      KARAPACE_PORT: "8081"
    ports: ["127.0.0.1:8081:8081"]
    depends_on:
      schemas-topic: { condition: service_completed_successfully }

  # LINK_FILES is the absolute path of a directory with the source's password or certificates, which user 900 can read.
  # The flags find it at /source, for example: --from-certs /source --from-user link --from-password-file /source/password
  link:
    profiles: [link]
    image: flotilla
    command: flotilla link run --bootstrap flotilla-1,flotilla-2,flotilla-3 ${LINK_FLAGS:-}
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    volumes: ["${LINK_FILES:-no-link-files}:/source:ro"]

volumes:
  data-1:
  data-2:
  data-3:
  no-link-files:
