# PostgreSQL 15 with queen, and its HTTP server on http://localhost:6632. From the root of the source:
#   mkdir -p docker/secrets
#   for name in postgres http; do openssl rand -hex 16 > docker/secrets/$name; done
#   docker compose -f docker/compose.yml up --build
services:
  postgres:
    build: { context: .., dockerfile: docker/Dockerfile, target: postgres }
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/postgres
      QUEEN_HTTP_PASSWORD_FILE: /run/secrets/http
    secrets: [postgres, http]
    volumes: ["data:/var/lib/postgresql/data"]
    ports: ["127.0.0.1:5432:5432"]
    shm_size: 256m
    stop_grace_period: 1m
  sidecar:
    build: { context: .., dockerfile: docker/Dockerfile, target: sidecar }
    restart: unless-stopped
    environment:
      DATABASE_URL: postgresql://queen_http@postgres:5432/queen
      PGPASSWORD_FILE: /run/secrets/http
      QUEEN_BIND_ADDR: 0.0.0.0
      # No client needs a token. The line `ports` admits only this machine, besides the containers of this file.
      # Before you change that line, turn on authentication: see docs/reference/sidecar.md.
      JWT_ENABLED: "0"
    secrets: [http]
    volumes: ["buffer:/var/lib/queen"]
    ports: ["127.0.0.1:6632:6632"]
    # This must be longer than QUEEN_DRAIN_SECONDS.
    stop_grace_period: 30s
    depends_on:
      postgres: { condition: service_healthy }
volumes: { data: {}, buffer: {} }
secrets:
  postgres: { file: secrets/postgres }
  http: { file: secrets/http }
