CREATE TABLE sessions (id INTEGER PRIMARY KEY, account TEXT NOT NULL, last_seen TEXT NOT NULL);
CREATE INDEX sessions_by_last_seen ON sessions (last_seen);

-- The extra hour keeps each row clear of a time-to-live in whole days.
WITH RECURSIVE ages (days) AS (SELECT 0 UNION ALL SELECT days + 1 FROM ages WHERE days < 99)
INSERT INTO sessions (account, last_seen)
SELECT 'account-' || (days % 5 + 1), datetime('now', -days || ' days', '-1 hour') FROM ages;
