//! Beside `psql`.

use aedile_tests_support::databases::{Cluster, Pooler};

use super::Outcome::{Clean, Error, Warning};
use super::{Case, Client, Route, Target, compare, one_by_one, together};

const SCHEMA: &str = "
    CREATE TABLE orders (id int PRIMARY KEY, shop int, placed date);
    INSERT INTO orders SELECT n, n % 3, date '2020-01-01' + n FROM generate_series(1, 120) n;
    CREATE INDEX orders_placed ON orders (placed);
    CREATE TABLE notes (note text);
    CREATE SEQUENCE starts;
    CREATE MATERIALIZED VIEW totals AS SELECT shop, count(*) FROM orders GROUP BY 1;
    CREATE UNIQUE INDEX ON totals (shop);
    CREATE TABLE events (day int) PARTITION BY RANGE (day);
    CREATE TABLE events_old PARTITION OF events FOR VALUES FROM (0) TO (10);
    CREATE PROCEDURE maintain() LANGUAGE plpgsql AS $$ BEGIN
        IF NOT pg_try_advisory_lock(7) THEN RETURN; END IF;
        INSERT INTO notes VALUES (nextval('starts')); COMMIT;
        PERFORM pg_advisory_unlock(7); END $$;";

const REPORT: &str = "SELECT count(*) FROM orders, events";
const DAY_FIRST: &str = "ALTER DATABASE {database} SET DateStyle = 'ISO, DMY'";
const BY_DATE: &[&str] = &["DELETE FROM orders WHERE placed >= '01/04/2020'"];
const NOTE_LIMITS: &[&str] = &["INSERT INTO notes SELECT name || setting FROM pg_settings \
    WHERE name IN ('lock_timeout', 'idle_in_transaction_session_timeout', 'TimeZone') ORDER BY 1"];
const LIMITED_LOGIN: &str = "ALTER ROLE postgres IN DATABASE {database} SET lock_timeout = 1900; \
    ALTER ROLE postgres IN DATABASE {database} SET idle_in_transaction_session_timeout = '9s'; \
    ALTER ROLE postgres IN DATABASE {database} SET TimeZone = 'Asia/Tokyo'";

fn statements() -> Vec<Case> {
    vec![
        together(&[
            "DELETE FROM orders WHERE shop = 1;",
            "REFRESH MATERIALIZED VIEW CONCURRENTLY totals",
        ]),
        together(&[
            "WITH old AS (DELETE FROM orders WHERE id < 9 RETURNING id) INSERT INTO notes SELECT id FROM old",
        ]),
        together(&[
            "SELECT id INTO TEMP old FROM orders WHERE id < 9",
            "DELETE FROM orders USING old WHERE old.id = orders.id",
        ]),
        together(&[
            "SET LOCAL work_mem = '8MB'",
            "TRUNCATE orders",
            "ANALYZE orders",
        ]),
        together(&["TRUNCATE orders", "INSERT INTO orders VALUES (NULL)"]).gives(Error),
        together(&["SET LOCAL work_mem = 'plenty'", "TRUNCATE orders"]).gives(Error),
        together(&["DO $$ BEGIN RAISE WARNING 'look'; DELETE FROM orders; END $$"]).gives(Warning),
        together(&["DROP TABLE IF EXISTS missing"]),
        together(&["CALL maintain()"]).gives(Error),
        one_by_one(&[
            "SET maintenance_work_mem = '8MB'",
            "VACUUM (ANALYZE) orders",
            "CLUSTER orders USING orders_pkey",
        ]),
        one_by_one(&["SET LOCAL work_mem = '8MB'"]).gives(Warning),
        one_by_one(&["CALL maintain()", "CALL maintain()"]),
        one_by_one(&["CREATE UNIQUE INDEX CONCURRENTLY shops ON orders (shop)"]).gives(Error),
        together(&["TRUNCATE notes; TRUNCATE orders"])
            .except("Several statements in one string", Error),
        together(&["SAVEPOINT a", "TRUNCATE orders"]).except("`BEGIN`", Error),
        together(&[
            "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE",
            "TRUNCATE orders",
        ])
        .except("An isolation level", Error),
        together(&["SELECT repeat('x', 3000000)"]).except("A large result", Error),
    ]
}

fn logins_and_urls() -> Vec<Case> {
    vec![
        together(BY_DATE).after(DAY_FIRST),
        together(BY_DATE).after(DAY_FIRST).through(Route::Pooler),
        together(BY_DATE).with("options=-cDateStyle%3DDMY"),
        together(BY_DATE)
            .through(Route::Socket)
            .with("sslmode=require"),
        together(NOTE_LIMITS).after(LIMITED_LOGIN),
        together(NOTE_LIMITS)
            .after(LIMITED_LOGIN)
            .through(Route::Pooler),
        together(NOTE_LIMITS)
            .with("options=-clock_timeout%3D1900%20-cidle_in_transaction_session_timeout%3D9s"),
        together(&["INSERT INTO notes SELECT min(placed)::text FROM orders"])
            .after("ALTER DATABASE {database} SET DateStyle = German")
            .except("A date, a float or `bytea` as text", Clean),
        one_by_one(&["INSERT INTO notes SELECT pg_sleep(3)::text"])
            .after("ALTER ROLE postgres IN DATABASE {database} SET statement_timeout = '2s'")
            .gives(Error)
            .except("The login's limit on a statement", Clean),
    ]
}

fn poolers_and_long_transactions() -> Vec<Case> {
    let pooled = |statements| one_by_one(statements).through(Route::Pooler);
    let beside_report = |statements| one_by_one(statements).beside(REPORT);
    vec![
        pooled(&["CALL maintain()", "VACUUM orders", "CALL maintain()"]),
        pooled(&["DO $$ BEGIN INSERT INTO notes VALUES (nextval('starts')); COMMIT; END $$"]),
        pooled(&["SET work_mem = '8MB'"]).except("`SET` behind a pooler", Error),
        pooled(&["REINDEX TABLE CONCURRENTLY orders"]).beside(REPORT),
        beside_report(&["CREATE INDEX CONCURRENTLY IF NOT EXISTS shops ON orders (shop)"]),
        beside_report(&["REINDEX TABLE CONCURRENTLY orders"]),
        beside_report(&["DROP INDEX CONCURRENTLY orders_placed"]),
        beside_report(&["ALTER TABLE events DETACH PARTITION events_old CONCURRENTLY"]),
        beside_report(&["ALTER TABLE orders ADD paid bool"]).except("A wait for a lock", Error),
        one_by_one(&["CREATE INDEX CONCURRENTLY IF NOT EXISTS orders_placed ON orders (placed)"])
            .after("UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'orders_placed'::regclass")
            .except("A concurrent build over an invalid index", Error),
    ]
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_job_does_what_psql_does() {
    run(&[
        statements(),
        logins_and_urls(),
        poolers_and_long_transactions(),
    ]
    .concat())
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL, pg_partman and PgBouncer"]
async fn pg_partman_makes_the_same_partitions() {
    // Version 5 has changed the arguments.
    const PARTITIONED: &str = "CREATE SCHEMA partman; CREATE EXTENSION pg_partman SCHEMA partman;
        CREATE TABLE visits (id bigint NOT NULL) PARTITION BY RANGE (id);
        DO $$ BEGIN PERFORM partman.create_parent(p_parent_table => 'public.visits',
            p_control => 'id', p_interval => '10', p_type => (SELECT CASE WHEN extversion < '5'
            THEN 'native' ELSE 'range' END FROM pg_extension WHERE extname = 'pg_partman')); END $$;
        INSERT INTO visits VALUES (45)";
    const MAINTAIN: &[&str] = &[
        "CALL partman.run_maintenance_proc()",
        "INSERT INTO visits_p80 VALUES (85)",
        "CALL partman.run_maintenance_proc()",
        "INSERT INTO visits_p120 VALUES (125)",
    ];
    let cases = [
        one_by_one(MAINTAIN),
        one_by_one(MAINTAIN).through(Route::Pooler),
        together(&["SELECT partman.run_maintenance()"]).through(Route::Pooler),
    ];
    run(&cases.map(|case| case.after(PARTITIONED))).await;
}

async fn run(cases: &[Case]) {
    let cluster = Cluster::of(100).await.unwrap();
    let pooler = Pooler::start(&cluster, 1).await.unwrap();
    let (server, psql) = (cluster.url("postgres"), Client::Psql);
    let mut pairs = Vec::new();
    for (number, case) in cases.iter().enumerate() {
        let targets = ["hand", "job"].map(|user| {
            let name = format!("{user}{number}");
            psql.ask(&server, &[&format!("CREATE DATABASE {name}")]);
            let admin = cluster.url(&name);
            psql.ask(&admin, &[SCHEMA, &case.setup.replace("{database}", &name)]);
            let url = match case.route {
                Route::Direct => format!("{admin}?application_name=test"),
                Route::Pooler => pooler.url(&name),
                Route::Socket => {
                    let (socket, port) = (cluster.socket_directory().display(), cluster.port());
                    format!("postgresql://postgres:unused@/{name}?host={socket}&port={port}")
                }
            };
            let url = format!("{url}&{}", case.parameters);
            Target {
                url: url.trim_end_matches('&').to_owned(),
                admin,
            }
        });
        pairs.push((*case, targets));
    }
    compare(psql, &pairs).await;
}
