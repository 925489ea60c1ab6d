# Two brokers that share one PostgreSQL, for trying out failover:
#   export POSTGRES_PASSWORD=...
#   docker compose -f packaging/compose.yaml up -d --wait
#   docker compose -f packaging/compose.yaml exec broker1 hqueue status
# The consoles are on http://127.0.0.1:9191/ and :9192. Security is off.
# Run clients in this network: an attached consumer has to reach both brokers by name.
name: hqueue

x-broker: &broker
  build: {context: .., dockerfile: Containerfile}
  environment:
    PGPASSWORD: ${POSTGRES_PASSWORD:?}
  depends_on:
    postgres: {condition: service_healthy}
  restart: unless-stopped
  stop_grace_period: 30s

services:
  postgres:
    image: postgres:15
    environment:
      POSTGRES_USER: hqueue
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?}
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      # Over TCP, because the image first runs a temporary server on its Unix socket.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, hqueue]
      interval: 2s
      retries: 30
    restart: unless-stopped

  broker1:
    <<: *broker
    command: >-
      broker --postgres postgres://hqueue@postgres:5432/hqueue --advertise broker1:9190
      --data /var/lib/hqueue --listen 0.0.0.0:9190 --http 0.0.0.0:9191 --http-api on
    ports: ["127.0.0.1:9191:9191"]
    volumes: ["broker1:/var/lib/hqueue"]

  broker2:
    <<: *broker
    command: >-
      broker --postgres postgres://hqueue@postgres:5432/hqueue --advertise broker2:9190
      --data /var/lib/hqueue --listen 0.0.0.0:9190 --http 0.0.0.0:9191 --http-api on
    ports: ["127.0.0.1:9192:9191"]
    volumes: ["broker2:/var/lib/hqueue"]

volumes:
  postgres:
  broker1:
  broker2:
