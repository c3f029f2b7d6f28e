# Two standalone nodes and PostgreSQL on one machine. In this directory, write a file .env
# that sets POSTGRES_PASSWORD and AEDILE_ADMIN_TOKEN, each from `openssl rand -hex 16`. Then:
#
#   docker compose build
#   docker compose up --wait
#   docker compose exec -T node-a aedile apply - --grant sql.execute --yes --wait < jobs.toml
#
# The dashboards are at http://127.0.0.1:7460 and :7461 and ask for the token.
# docs/start/install.md has the details.
#
# For PicoMQ, set AEDILE_META_URL and AEDILE_STORAGE to its nodes' values, and add the AWS_*
# credentials. Remove AEDILE_STANDALONE, AEDILE_DATABASES_*, `depends_on` and the service
# `database`. docs/reference/compatibility.md says whether you need AEDILE_TAKE_OVER.
name: aedile-jobs

x-node: &node
  image: aedile
  # The image is built here, and is not on Docker Hub.
  pull_policy: never
  environment:
    AEDILE_STANDALONE: "true"
    AEDILE_META_URL: "postgres://aedile:${POSTGRES_PASSWORD:?set it in .env}@database/aedile"
    AEDILE_STORAGE: file:///var/lib/aedile-data/store
    # The database that jobs know as `app`, and the jobs that may use it.
    AEDILE_DATABASES_APP_URL: postgres://jobs:sample@database/app
    AEDILE_DATABASES_APP_PLUGINS: "row-ttl.*,sql.*"
    AEDILE_ADMIN: 0.0.0.0:7460
    AEDILE_ADMIN_TOKEN: "${AEDILE_ADMIN_TOKEN:?set it in .env}"
    AEDILE_CACHE_DIR: /home/nonroot/cache
  volumes:
    # A new volume takes its owner from the image, whose user owns both directories.
    - store:/var/lib/aedile-data/store
    - cache:/home/nonroot
  depends_on:
    database:
      condition: service_healthy
  # Unlike the image's own check, this one also needs the database and the store.
  healthcheck:
    test: ["CMD", "/usr/local/bin/aedile", "probe", "ready"]
    interval: 5s
    timeout: 6s
    start_period: 5m
  restart: unless-stopped
  # A stop takes seconds, unless it lets a POST or a statement without a key finish.
  # Keep this above your jobs' longest `wall` limit.
  stop_grace_period: 3h
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  # Two services instead of replicas, so that each node keeps its name and its port.
  node-a:
    <<: *node
    build:
      context: ../..
    hostname: node-a
    ports: ["127.0.0.1:7460:7460"]

  node-b:
    <<: *node
    hostname: node-b
    ports: ["127.0.0.1:7461:7460"]

  database:
    image: postgres:17-alpine
    environment:
      POSTGRES_USER: aedile
      POSTGRES_PASSWORD: "${POSTGRES_PASSWORD:?set it in .env}"
    healthcheck:
      # Use TCP: during initialization, PostgreSQL accepts only Unix socket connections.
      test: ["CMD", "pg_isready", "--host=127.0.0.1", "--username=aedile"]
      interval: 2s
      retries: 30
    volumes:
      - database:/var/lib/postgresql/data
      - ./sample-app.sql:/docker-entrypoint-initdb.d/sample-app.sql:ro,z
    restart: unless-stopped

volumes:
  cache:
  database:
  # Backups, deployed modules and the jobs' files.
  store:
