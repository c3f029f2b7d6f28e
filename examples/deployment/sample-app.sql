-- A sample application database. PostgreSQL's image runs this file at its first start.
CREATE DATABASE app;
\connect app

CREATE TABLE sample_sessions (id bigint PRIMARY KEY, last_seen timestamptz NOT NULL);
CREATE INDEX ON sample_sessions (last_seen);
INSERT INTO sample_sessions VALUES
    (1, now() - interval '40 days'),
    (2, now() - interval '31 days'),
    (3, now() - interval '10 days'),
    (4, now());

-- Jobs have a login of their own, which cannot reach Aedile's metadata.
CREATE ROLE jobs LOGIN PASSWORD 'sample';
REVOKE CONNECT ON DATABASE aedile FROM PUBLIC;
GRANT SELECT, INSERT, UPDATE, DELETE ON sample_sessions TO jobs;
-- For the table in which Aedile records the transactions that must run exactly once.
GRANT CREATE ON SCHEMA public TO jobs;
