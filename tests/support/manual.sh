# shellcheck shell=bash
# Prepares the situations that the manual's examples start from. See src/manual.rs.

work=$PWD
export AEDILE_WHO=ops AEDILE_ADMIN=off AEDILE_CACHE_DIR=$REPO/target/manual-cache
trap stop_nodes EXIT

# Repeats a command until its output has a line that matches the pattern.
await_output() { # PATTERN COMMAND...
    local deadline=$((SECONDS + 120)) output
    until output=$("${@:2}" 2>&1); grep -Eq "$1" <<<"$output"; do
        if ((SECONDS > deadline)); then
            printf 'no line matches %s:\n%s\n' "$1" "$output"
            exit 1
        fi
        sleep 0.3
    done
}

await_deletion() { # OBJECT
    await_output 'No such file' env LC_ALL=C ls objects/*/DEFAULT/"$1"
}

start_node() { # NAME FLAG...
    AEDILE_ADMIN=off aedile run --heartbeat 1s --node "$@" >"$1.log" 2>&1 &
    await_output "^ *$1 " aedile status
}

use_admin_of() { # NODE
    AEDILE_ADMIN=$(grep -Eom 1 '127.0.0.1:[1-9][0-9]*' "$1.log")
}

stop_nodes() {
    jobs -p | xargs -r kill 2>/dev/null
    wait
}

# Stands in for a PicoMQ node that writes to the database.
picomq() { # ACTION ARGUMENT...
    python3 "$REPO/tests/support/manual.py" "${AEDILE_META_URL#sqlite:}" "$@"
}

empty_directory() {
    stop_nodes
    cd "$(mktemp -d -p "$work")" || exit
    export AEDILE_ADMIN=off AEDILE_META_URL=sqlite:$PWD/meta.db AEDILE_STORAGE=-2@file://$PWD/objects
}

# Makes this directory look like a checkout after `make demo`.
built_checkout() {
    mkdir target && mv .bin target/debug && export TMPDIR=$work
}

# Fails unless the database of `aedile sample` has that many sessions.
expect_sessions() { # COUNT
    python3 -c "import sqlite3; print(*sqlite3.connect('app.db').execute('SELECT count(*) FROM sessions').fetchone())" | grep -x "$1"
}

# Moves to a new copy of the sample cluster.
sample() {
    empty_directory
    tar xzf "$REPO/examples/sample-cluster/cluster.tar.gz"
}

# Adds what a real node went on to write, with the current time.
continue_with() { # later|fork
    # A starting node deletes the write-ahead log of its predecessor.
    rm meta.db* objects/*/_kafka_picomq/1/*/wal/*
    # A restore reports the earliest evidence of a fork, so all files get the same time.
    tar xzmvf "$REPO/tests/fixtures/manual/$1.tar.gz" | xargs touch -r meta.db
}

outdated_database() {
    sample && cp meta.db dump.db &&
        continue_with later && aedile backup now &&
        rm meta.db* && mv dump.db meta.db
}

trimmed_by_mistake() {
    sample && aedile backup now || return
    BEFORE=$(date -u +%FT%T.%3NZ)
    export BEFORE
    picomq trim 0 500 && aedile backup now
}

# Leaves the destroyed composite 7 unreadable, with its contents in the file `intact`.
damaged_composite() {
    empty_directory
    zstd -dcf "$REPO"/tests/fixtures/store-c.db* >meta.db &&
        zstd -dcf "$REPO"/tests/fixtures/store-c-objects.tar* | tar x &&
        cp objects/*/DEFAULT/7 intact && truncate -s 20 objects/*/DEFAULT/7
}

# Starts a node, then moves the clock of every process forward by an hour.
clock_jump() {
    echo +0 >offset
    LD_PRELOAD=$(find /usr/lib* -maxdepth 3 -name libfaketime.so.1 -print -quit)
    export LD_PRELOAD FAKETIME_TIMESTAMP_FILE=$PWD/offset FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1
    start_node node-a
    await_output cleaner aedile runs
    echo +1h >next && mv next offset
    await_output 'aedile clock accept' aedile check
}

# Deploys a working plugin, then gives it a limit that it exceeds.
failing_plugin() {
    aedile plugin deploy "$REPO/host/builtins/modules/kv_ttl.wasm" \
        --plugin-config '{"rules": [{"prefix": "sessions/", "ttl": "1h"}]}' \
        --grant commands.put-kv,commands.delete-kv --kv-prefix sessions/ &&
        aedile plugin enable kv-ttl --wait &&
        aedile plugin set kv-ttl --limit host-call-bytes=4KiB --wait &&
        picomq put sessions/large 8192 &&
        ! aedile plugin run kv-ttl --wait &&
        await_output 'kv-ttl .* schedule +limit' aedile runs --failed
}

tripped_breaker() {
    printf '[plugins.orphans]\nenabled = true\n' >node.toml
    start_node node-a --config node.toml --orphan-grace 0s --orphan-breaker-count 1
    await_output 'breaker tripped' cat node-a.log
    await_output 'node-a +holder' aedile status
    await_output cleaner aedile runs
}

# Object 26 was uploaded, but the database has lost its commit.
uncommitted_upload() {
    sample && picomq abandon-upload && aedile run --until-idle &&
        tar xzf "$REPO/tests/fixtures/manual/later.tar.gz" --wildcards '*/DEFAULT/26'
}

# Builds with the compilers that `.ci/setup` installed, and shares the other guests' build directory.
use_toolchains() {
    unset RUSTFLAGS CARGO_ENCODED_RUSTFLAGS CARGO_BUILD_TARGET RUSTC_WRAPPER
    export PATH=$REPO/target/toolchains/python/bin:$PATH AEDILE_COMPILE_TIMEOUT=10m
    export CARGO_TARGET_DIR=${AEDILE_GUEST_TARGET_DIR:-$REPO/target/guests}
}

# Leaves a stopped cluster in ./aedile-data, whose last change has no backup. The buckets are folders
# of $BUCKETS. Unless the test names servers, the new databases and stores are local.
cluster_to_move() {
    if [ -z "$BUCKETS" ]; then
        BUCKETS=$work/buckets
        export DATABASE=sqlite:$work/jobs.db STAGING_DATABASE=sqlite:$work/staging.db
        export STORE=file://$BUCKETS/jobs STAGING_STORE=file://$BUCKETS/jobs-staging
    fi
    mkdir -p "$BUCKETS/jobs" "$BUCKETS/jobs-staging" &&
        aedile run --standalone --until-idle &&
        aedile plugin deploy "$REPO/host/builtins/modules/kv_ttl.wasm" \
            --plugin-config '{"rules": [{"prefix": "a/", "ttl": "1h"}]}' \
            --grant commands.put-kv,commands.delete-kv --kv-prefix a/ &&
        aedile plugin keys set kv-ttl note kept
}

# Stands in for the AWS command line.
aws() { # s3 sync FLAG FROM TO
    local from=${4/#s3:\//${BUCKETS:?}} to=${5/#s3:\//$BUCKETS}
    [ ! -d "$from" ] || { mkdir -p "$to" && cp -R "$from/." "$to"; }
}

# The tables and pg_cron's jobs of "Moving from pg_cron and crontab". Some releases of pg_cron refuse
# the last schedules, which are therefore written to its table.
pg_cron_jobs() {
    psql -Xq -v ON_ERROR_STOP=1 -o /dev/null <<'SQL'
CREATE EXTENSION pg_cron;
CREATE TABLE sales (amount int);
CREATE TABLE totals (sales int, note text);
CREATE TABLE ticks (minute timestamptz, client text);
CREATE PROCEDURE close_month() LANGUAGE plpgsql AS $$ BEGIN COMMIT; END $$;
SELECT cron.schedule('Daily totals', '10 0 * * *', $$DELETE FROM totals; INSERT INTO totals SELECT count(*), 'a;b' FROM sales;$$);
SELECT cron.schedule('vacuum_sales', '0 4 * * 0', 'VACUUM ANALYZE sales');
SELECT cron.schedule('* * * * *', $$INSERT INTO ticks VALUES (date_trunc('minute', now()), current_setting('application_name'))$$);
SELECT cron.schedule('vacuum sales', '0 3 */2 * 1', E'DO $x$ BEGIN\n  PERFORM ''"\\'';\nEND $x$;');
SELECT cron.schedule('月末', '0 0 1 1 *', 'CALL close_month()');
SELECT cron.schedule('poll', '0 0 1 1 *', 'SELECT 1');
SELECT cron.schedule('six', '0 0 1 1 *', $$INSERT INTO totals VALUES (0, 'index concurrently'); SELECT 1$$);
SELECT cron.schedule('weekend', '0 0 * * sat-sun', E'-- weekly\nVACUUM sales');
SELECT cron.schedule('remote', '0 0 1 1 *', 'SELECT 1');
SELECT cron.schedule('either', '0 3 1-7 1 1', 'SELECT 1');
UPDATE cron.job SET nodename = '127.0.0.1';
UPDATE cron.job SET schedule = '30 2 1 1 * *' WHERE jobname = 'six';
UPDATE cron.job SET nodeport = 9 WHERE jobname = 'remote';
UPDATE cron.job SET schedule = '0 0 $ * *' WHERE jobid = 5;
UPDATE cron.job SET schedule = '30 seconds', active = false WHERE jobid = 6;
SQL
}

# Both schedulers have run the job of every minute, never for the same one, and every entry works.
expect_one_tick_a_minute() {
    await_output '^2$' psql -Atc 'SELECT count(DISTINCT client) FROM ticks' &&
        psql -Atc 'SELECT count(*) = count(DISTINCT minute) FROM ticks' | grep -x t &&
        psql -Atc 'SELECT note FROM totals' | grep -x 'a;b' &&
        aedile plugin run sql.vacuum-sales-job-2 --wait &&
        aedile plugin run sql.job-5 --wait &&
        aedile export sql.six | grep -c -F -e 'GMT 30 2 1 1 *"' -e 'mode = "transaction"' | grep -x 2 &&
        aedile export sql.either | grep -F 'GMT 0 3 +1-7 1 1"' &&
        aedile export | grep -c '^enabled = false' | grep -x 4
}
