//! PostgreSQL's addresses, logins, TLS and poolers.

use aedile_tests_support::certificates::Certificates;
use aedile_tests_support::databases::{Cluster, Pooler};
use aedile_tests_support::port::Port;

use super::*;

#[tokio::test]
#[ignore = "needs PostgreSQL and openssl"]
async fn addresses_work_as_for_the_metadata() {
    let (own, foreign) = (Certificates::generate(), Certificates::generate());
    let mut cluster = Cluster::start().await.unwrap();
    let (url, port) = (cluster.url("postgres"), cluster.port());
    fails(
        Tick::at(&format!("{url}?sslmode=require"))
            .query("SELECT 1")
            .await,
        ErrorKind::Unavailable,
    );
    let mut raw = Raw::connect(&url).await.unwrap();
    raw.run("CREATE SCHEMA app; CREATE ROLE \"a@b\" LOGIN PASSWORD 'p@ss %41é'")
        .await
        .unwrap();
    let socket = cluster.socket_directory().display().to_string();
    let closed = Port::reserve().unwrap();
    for url in [
        format!("{url}?schema=app,public"),
        format!("host={socket} port={port} user=postgres options=-csearch_path=app"),
        format!(
            "host=127.0.0.1,127.0.0.1 port={},{port} user=postgres search_path=app",
            closed.number()
        ),
    ] {
        assert_eq!(
            Tick::at(&url).value("SELECT current_schema()").await,
            "app".into()
        );
    }
    cluster.enable_tls(&own).await.unwrap();
    cluster.require_passwords().await.unwrap();
    let login =
        format!("hostaddr=127.0.0.1 port={port} dbname=postgres user=a@b password='p@ss %41é'");
    let (own, foreign) = (own.path("ca.crt"), foreign.path("ca.crt"));
    for (settings, is_accepted) in [
        ("host=localhost".to_owned(), true),
        ("host=localhost password=p@ss".to_owned(), false),
        (
            format!("host=localhost sslmode=verify-full sslrootcert={own}"),
            true,
        ),
        (
            format!("host=other.test sslmode=verify-ca sslrootcert={own}"),
            true,
        ),
        (
            format!("host=other.test sslmode=verify-full sslrootcert={own}"),
            false,
        ),
        (
            format!("host=localhost sslmode=verify-ca sslrootcert={foreign}"),
            false,
        ),
        (
            format!("host=localhost sslmode=no-verify sslrootcert={foreign}"),
            true,
        ),
        ("host=localhost sslrootcert=system".to_owned(), false),
    ] {
        let mut tick = Tick::at(&format!("{login} {settings}"));
        let encrypted = tick
            .query("SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()")
            .await;
        if is_accepted {
            assert_eq!(
                encrypted.unwrap().rows,
                [[Value::Boolean(true)]],
                "{settings}"
            );
        } else {
            assert!(
                !fails(encrypted, ErrorKind::Unavailable)
                    .message
                    .contains("p@ss")
            );
        }
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_pooler_in_transaction_mode_gets_no_session_state() {
    let cluster = Cluster::start().await.unwrap();
    let pooler = Pooler::start(&cluster, 1).await.unwrap();
    let url = pooler.url("postgres");
    let mut application = Raw::connect(&url).await.unwrap();
    application.run(ACCOUNT).await.unwrap();
    let (mut first, mut second) = (Tick::at(&url), Tick::at(&url));
    for key in ["a", "b"] {
        assert_eq!(first.add_once(key).await, Ok(true));
        assert_eq!(second.add_once(key).await, Ok(false));
    }
    assert_eq!(first.value("SHOW lock_timeout").await, "1min".into());
    // A routine may commit, so it has the role's limits. Other statements have the host's.
    for statement in [
        "DO $$BEGIN ASSERT current_setting('lock_timeout') = '0'; END$$",
        "CREATE TABLE seen AS SELECT current_setting('lock_timeout')",
    ] {
        first.autocommit(statement).await.unwrap();
    }
    assert_eq!(first.value("TABLE seen").await, "1min".into());
    first.autocommit("VACUUM account").await.unwrap();
    fails(
        first.autocommit("SET lock_timeout = 5").await,
        ErrorKind::InvalidArgument,
    );
    let untouched = "DO $$BEGIN ASSERT current_setting('lock_timeout') = '0' \
        AND NOT EXISTS (SELECT FROM pg_prepared_statements); END$$";
    application.run(untouched).await.unwrap();
    first.budget.time = Duration::from_millis(200);
    fails(
        first.autocommit(&endless_update(Kind::Postgres)).await,
        ErrorKind::Timeout,
    );
    assert_eq!(second.add_once("c").await, Ok(true));
    assert_eq!(
        second.value("SELECT max(balance) FROM account").await,
        Value::Integer(3)
    );
}

#[tokio::test]
#[ignore = "needs PostgreSQL and PgBouncer"]
async fn a_routine_that_cannot_commit_starts_once_and_leaves_no_lock_on_a_pooler() {
    const COMMITS: &str =
        "DO $$BEGIN PERFORM pg_advisory_lock(nextval('public.starts')); COMMIT; END$$";
    let cluster = Cluster::start().await.unwrap();
    let pooler = Pooler::start(&cluster, 1).await.unwrap();
    let url = pooler.url("postgres");
    let mut application = Raw::connect(&cluster.url("postgres")).await.unwrap();
    application
        .run("CREATE SEQUENCE starts; CREATE SCHEMA app")
        .await
        .unwrap();
    let mut tick = Tick::at(&url);
    tick.begin().await;
    fails(tick.execute(COMMITS).await, ErrorKind::Statement);
    // Outside a transaction, it would have another schema.
    let mut tick = Tick::at(&format!("{url}&schema=app"));
    fails(tick.autocommit(COMMITS).await, ErrorKind::Statement);
    let facts = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' \
        UNION ALL SELECT last_value FROM starts";
    assert_eq!(application.integers(facts).await.unwrap(), [0, 2]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL and Linux"]
async fn a_silent_connection_has_a_keepalive() {
    const KEEPALIVE_TIMER: &str = "02:";
    let app = App::new(Kind::Postgres).await;
    let mut tick = app.tick();
    let Value::Integer(port) = tick.value("SELECT inet_client_port()").await else {
        panic!("the connection does not use TCP");
    };
    let server = app.database.address().unwrap().1;
    let ends = [format!(":{port:04X}"), format!(":{server:04X}")];
    let has_timer = |line: &str| {
        let fields: Vec<_> = line.split_whitespace().collect();
        fields[1].ends_with(&ends[0])
            && fields[2].ends_with(&ends[1])
            && fields[5].starts_with(KEEPALIVE_TIMER)
    };
    until("the timer", PATIENCE, async || {
        let sockets =
            ["tcp", "tcp6"].map(|name| std::fs::read_to_string(format!("/proc/net/{name}")));
        sockets
            .iter()
            .flatten()
            .flat_map(|table| table.lines())
            .any(has_timer)
            .then_some(())
    })
    .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn require_auth_withholds_the_password_from_other_methods() {
    let mut cluster = Cluster::start().await.unwrap();
    let mut raw = Raw::connect(&cluster.url("postgres")).await.unwrap();
    raw.run("CREATE USER job PASSWORD 'a+b'").await.unwrap();
    cluster
        .admit("host all all 127.0.0.1/32 password")
        .await
        .unwrap();
    let url = cluster.url("postgres");
    for (parameters, is_accepted) in [
        ("user=job&password=a+b&require_auth=md5,password", true),
        (
            "user=job&password=a+b&require_auth=!none&sslmode=prefer",
            true,
        ),
        ("user=job&password=a+b&require_auth=scram-sha-256", false),
        ("user=job&password=a+b&require_auth=!password", false),
        ("require_auth=none", true),
        ("require_auth=!none", false),
    ] {
        let answer = Tick::at(&format!("{url}?{parameters}"))
            .query("SELECT 1")
            .await;
        assert_eq!(answer.is_ok(), is_accepted, "{parameters}: {answer:?}");
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_huge_warning_or_error_leaves_the_session_usable() {
    let app = App::new(Kind::Postgres).await;
    let mut tick = app.tick();
    let process = tick.value("SELECT pg_backend_pid()").await;
    let raise = |level| format!("DO $$BEGIN RAISE {level} '%', repeat('é', 10000000); END$$");
    tick.autocommit(&raise("WARNING")).await.unwrap();
    let error = fails(
        tick.autocommit(&raise("EXCEPTION")).await,
        ErrorKind::Statement,
    );
    assert_eq!(error.sqlstate.as_deref(), Some("P0001"));
    assert_eq!(tick.value("SELECT pg_backend_pid()").await, process);
}
