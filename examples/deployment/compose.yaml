# Single-machine evaluation setup: two nodes, a database and an S3-compatible store.
#
#   export AEDILE_ADMIN_TOKEN=$(openssl rand -hex 16)
#   docker compose -f examples/deployment/compose.yaml up --build
#
# The dashboards are at http://127.0.0.1:7460 and :7461 and ask for the token.
name: aedile
services:
  aedile:
    image: aedile
    build:
      context: ../..
    deploy:
      replicas: 2
    environment:
      AEDILE_META_URL: postgres://pico:pico@database/pico
      AEDILE_STORAGE: "-2@s3://records?region=us-east-1&endpoint=http://storage:9000&pathStyle=true"
      # Required for PicoMQ before 0.1.0, and refused after 0.1.1: see docs/reference/compatibility.md.
      # AEDILE_TAKE_OVER: "true"
      AEDILE_ADMIN: 0.0.0.0:7460
      AEDILE_ADMIN_TOKEN: "${AEDILE_ADMIN_TOKEN:?make one with openssl rand -hex 16}"
      AEDILE_CACHE_DIR: /home/nonroot/cache
      AWS_ACCESS_KEY_ID: picomq
      AWS_SECRET_ACCESS_KEY: picomq-secret
    volumes:
      # A new volume takes its owner from the image, whose user owns this directory.
      - cache:/home/nonroot
    ports:
      - target: 7460
        published: "7460-7461"
        host_ip: 127.0.0.1
    depends_on:
      database:
        condition: service_healthy
      storage:
        condition: service_healthy
    restart: unless-stopped
    # Shutdown waits for running ticks to finish.
    stop_grace_period: 90s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

  database:
    image: postgres:15-alpine
    environment:
      POSTGRES_USER: pico
      POSTGRES_PASSWORD: pico
    healthcheck:
      # Use TCP: during initialization, PostgreSQL accepts only Unix socket connections.
      test: ["CMD", "pg_isready", "--host=127.0.0.1", "--username=pico"]
      interval: 2s
      retries: 30
    volumes:
      - database:/var/lib/postgresql/data

  storage:
    image: minio/minio:RELEASE.2025-04-22T22-12-26Z
    # MinIO treats each directory that exists at startup as a bucket.
    entrypoint: ["/bin/sh", "-c", "mkdir -p /data/records && exec minio server /data"]
    environment:
      MINIO_ROOT_USER: picomq
      MINIO_ROOT_PASSWORD: picomq-secret
    healthcheck:
      test: ["CMD", "mc", "ready", "local"]
      interval: 2s
      retries: 30
    volumes:
      - storage:/data

volumes:
  cache:
  database:
  storage:
