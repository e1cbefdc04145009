# For one developer's machine: the passwords are public, and all ports are published on loopback only.
name: rollcall-example

services:
  app:
    build: .
    deploy:
      replicas: 3
    environment:
      ROLLCALL_CLUSTER: counters
      ROLLCALL_SECRET: ${ROLLCALL_SECRET:-for-development-only}
      NATS_URL: nats://app:for-development-only@nats:4222
      DATABASE_URL: postgres://postgres:for-development-only@postgres/postgres
      # The same database keeps the locks, if you add any.
      ROLLCALL_LEASES: postgres
      # No load balancer has to notice anything here.
      LINGER_MS: "0"
      # With LINGER_MS, longer than the keep-alive timeout.
      CLOSE_MS: "7000"
      DRAIN_MS: "30000"
    # Longer than LINGER_MS + CLOSE_MS + DRAIN_MS. The default is only 10 s.
    stop_grace_period: 60s
    restart: on-failure
    ports:
      - "127.0.0.1::3000"
    depends_on:
      nats:
        condition: service_healthy
      postgres:
        condition: service_healthy

  nats:
    image: nats:2.15.1-alpine
    command: ["--config", "/etc/nats/rollcall.conf", "--http_port", "8222"]
    environment:
      NATS_PASSWORD: for-development-only
    volumes:
      - ./nats.conf:/etc/nats/rollcall.conf:ro
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:8222/healthz"]
      interval: 2s

  postgres:
    image: postgres:17-alpine
    environment:
      POSTGRES_PASSWORD: for-development-only
    volumes:
      - states:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD", "pg_isready", "--host", "127.0.0.1", "--username", "postgres"]
      interval: 2s
      start_period: 30s

  prometheus:
    image: prom/prometheus:v3.5.0
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./alerts.yaml:/etc/prometheus/alerts.yaml:ro
    ports:
      - "127.0.0.1:9090:9090"

volumes:
  states:
