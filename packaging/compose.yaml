# Two brokers that share one PostgreSQL, for trying out failover:
#   export POSTGRES_PASSWORD=...
#   docker compose -f packaging/compose.yaml up -d --wait
#   docker compose -f packaging/compose.yaml exec broker1 hqueue status
# The first start creates a CA and an administrator (docs/security.md). Copy what a client needs with:
#   docker compose -f packaging/compose.yaml cp broker1:/etc/hqueue/security/ca.pem .
#   docker compose -f packaging/compose.yaml cp broker1:/etc/hqueue/admin.token .
# The consoles are on https://127.0.0.1:9191/ and :9192.
# Run clients in this network: an attached consumer has to reach both brokers by name.
name: hqueue

x-broker: &broker
  build: {context: .., dockerfile: Containerfile}
  environment:
    PGPASSWORD: ${POSTGRES_PASSWORD:?}
    # For the commands that you run in the container.
    HQUEUE_TLS_CA: /etc/hqueue/security/ca.pem
    HQUEUE_TOKEN_FILE: /etc/hqueue/admin.token
  depends_on:
    postgres: {condition: service_healthy}
    secrets: {condition: service_completed_successfully}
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

  secrets:
    build: {context: .., dockerfile: Containerfile}
    entrypoint: [sh, -ec]
    command: ["test -e security || (umask 077; hqueue auth init security --host broker1,broker2,127.0.0.1 >admin.token)"]
    volumes: ["secrets:/var/lib/hqueue"]

  broker1:
    <<: *broker
    command: >-
      broker --postgres postgres://hqueue@postgres:5432/hqueue --advertise broker1:9190
      --data /var/lib/hqueue --security /etc/hqueue/security --listen 0.0.0.0:9190 --http 0.0.0.0:9191
    ports: ["127.0.0.1:9191:9191"]
    volumes: ["broker1:/var/lib/hqueue", "secrets:/etc/hqueue:ro"]

  broker2:
    <<: *broker
    command: >-
      broker --postgres postgres://hqueue@postgres:5432/hqueue --advertise broker2:9190
      --data /var/lib/hqueue --security /etc/hqueue/security --listen 0.0.0.0:9190 --http 0.0.0.0:9191
    ports: ["127.0.0.1:9192:9191"]
    volumes: ["broker2:/var/lib/hqueue", "secrets:/etc/hqueue:ro"]

volumes:
  postgres:
  secrets:
  broker1:
  broker2:
