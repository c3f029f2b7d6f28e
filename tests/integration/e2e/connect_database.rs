//! The binary reaches the database that the user named, and `check` predicts `run` there.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_state::Dialect;
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::certificates::Certificates;
use aedile_tests_support::databases::{Cluster, Database, Kind, Pooler, Raw};
use aedile_tests_support::environment::{BOUND, Environment, drained, leader};
use aedile_tests_support::for_each_server;
use aedile_tests_support::picomq::Picomq;
use aedile_tests_support::port::closed_port;
use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::{catalog, inspect};

for_each_server!(check_names_missing_privileges);

const CHECK: &[&str] = &["check"];
const PASS: &[&str] = &["run", "--until-idle", "--wait=60s"];

fn run(code: i32, command: &[&str], env: &Environment, url: &str) -> String {
    let storage = env.storage();
    binary::run_for(
        code,
        &[command, &["--meta-url", url, "--storage", &storage]].concat(),
    )
}

async fn marks(env: &Environment) -> usize {
    inspect::marks(&inspect::state(&mut env.raw().await).await).len()
}

fn with_parameter(url: &str, parameter: &str) -> String {
    format!(
        "{url}{}{parameter}",
        if url.contains('?') { '&' } else { '?' }
    )
}

async fn check_names_missing_privileges(kind: Kind) {
    let env = Environment::new(kind, 5, 5).await;
    let (all, create) = match kind {
        Kind::Postgres => ("ALL TABLES IN SCHEMA public", "CREATE ON SCHEMA public"),
        _ => ("*", "CREATE ON *"),
    };
    let mut raw = env.raw().await;
    if kind == Kind::Postgres {
        raw.run("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
            .await
            .unwrap();
    }
    let tables = raw.tables().await.unwrap();
    let (basic, update) = (
        format!("SELECT, INSERT, DELETE ON {all}"),
        format!("UPDATE ON {all}"),
    );
    let role = async |grants: &[&str]| env.database().role(grants).await.unwrap();
    for (granted, missing) in [
        (&*update, "CREATE for aedile_run"),
        (create, "UPDATE for meta_lease"),
    ] {
        let report = run(3, CHECK, &env, &role(&[&basic, granted]).await);
        assert!(report.contains(missing), "{report}");
    }
    let url = role(&[&basic, &update, create]).await;
    let report = run(0, CHECK, &env, &url);
    assert!(report.contains("every privilege"), "{report}");
    assert_eq!(raw.tables().await.unwrap(), tables);
    run(0, PASS, &env, &url);
    // CREATE is needed only while a table is missing.
    run(0, CHECK, &env, &role(&[&basic, &update]).await);
    if kind == Kind::Mariadb {
        let report = run(
            3,
            CHECK,
            &env,
            &role(&["SELECT, INSERT, UPDATE ON *"]).await,
        );
        assert!(report.contains("DELETE for meta_log"), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_symlink_to_an_open_sqlite_file_includes_its_wal() {
    let env = Environment::new(Kind::Sqlite, 10, 0).await;
    let mut writer = env.raw().await;
    writer.run("PRAGMA journal_mode = WAL").await.unwrap();
    catalog::destroyed(&mut writer, &env.catalog.live[..7]).await;
    let link = env.dir().join("link.db");
    std::os::unix::fs::symlink(env.database().path().unwrap(), &link).unwrap();
    let report = run(0, CHECK, &env, &format!("sqlite:{}", link.display()));
    assert!(report.contains("7 marks"), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_path_selects_the_schema() {
    let database = Database::create(Kind::Postgres).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    raw.run("CREATE SCHEMA pico").await.unwrap();
    let env = Environment::at(
        with_parameter(&database.url(), "options[search_path]=pico"),
        5,
        5,
    )
    .await;
    env.put_all();
    run(
        3,
        PASS,
        &env,
        &with_parameter(&database.url(), "search_path=typo"),
    );
    run(
        0,
        PASS,
        &env,
        &with_parameter(&database.url(), "search_path=pico"),
    );
    assert_eq!(marks(&env).await, 0);
    let public = "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'";
    assert_eq!(raw.integers(public).await.unwrap(), [0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_ignored_search_path_is_still_found() {
    let env = Environment::new(Kind::Postgres, 5, 5).await;
    env.raw().await.run("CREATE SCHEMA pico").await.unwrap();
    run(
        0,
        PASS,
        &env,
        &with_parameter(env.url(), "search_path=pico"),
    );
    assert_eq!(marks(&env).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_list_skips_read_only_hosts_and_follows_a_failover() {
    let (primary, mut standby) = (
        Cluster::start().await.unwrap(),
        Cluster::start().await.unwrap(),
    );
    let mut raw = Raw::connect(&standby.maintenance_url()).await.unwrap();
    raw.run("ALTER SYSTEM SET default_transaction_read_only = on")
        .await
        .unwrap();
    standby.stop();
    standby.restart().await.unwrap();
    let env = Environment::at(primary.maintenance_url(), 10, 5).await;
    env.put_all();
    let proxy = Proxy::start("127.0.0.1".to_owned(), primary.port())
        .await
        .unwrap();
    let ports =
        [closed_port(), standby.port(), proxy.port(), primary.port()].map(|port| port.to_string());
    let dsn = format!(
        "host={} port={} user=postgres dbname=postgres",
        ["127.0.0.1"; 4].join(","),
        ports.join(",")
    );
    let mut node = Node::start(
        "a",
        env.dir(),
        &["--meta-url", &dsn, "--storage", &env.storage()],
    );
    let mut raw = env.raw().await;
    drained(&mut raw, BOUND).await;

    proxy.black_hole();
    // Both the log and the lease must reconnect, past a host that never answers.
    raw.run("UPDATE meta_lease SET holder = '', expires_at_ms = 0")
        .await
        .unwrap();
    leader(&mut raw, &[&node], BOUND).await;
    catalog::destroyed(&mut raw, &env.catalog.live[5..]).await;
    drained(&mut raw, BOUND).await;
    assert_eq!(node.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_systems_authorities_are_trusted_only_by_name() {
    let (ours, other) = (Certificates::generate(), Certificates::generate());
    let mut server = Cluster::start().await.unwrap();
    let env = Environment::at(server.maintenance_url(), 1, 0).await;
    server.enable_tls(&ours).await.unwrap();
    let (right, wrong) = (&*ours.path("ca.crt"), &*other.path("ca.crt"));
    for (root, mode, system, code, message) in [
        ("system", "", right, 0, ""),
        ("system", "", wrong, 3, "certificate"),
        ("system", "&sslmode=verify-ca", right, 2, "verify-full"),
        ("system", "&sslmode=require", right, 2, "verify-full"),
        (wrong, "&sslmode=verify-full", right, 3, "certificate"),
        (right, "&sslmode=verify-full", wrong, 0, ""),
    ] {
        let url = format!("{}?sslrootcert={root}{mode}", env.url());
        let output = binary::run_with(
            &["state", "--meta-url", &url],
            &[("SSL_CERT_FILE", system), ("SSL_CERT_DIR", "")],
        );
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{url}: {stderr}");
        assert!(
            stderr.contains(message) && stderr.is_empty() == message.is_empty(),
            "{url}: {stderr}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn released_picomq_needs_no_write_access_to_its_lease() {
    let mut pico = Picomq::new(Kind::Postgres, Dialect::Retention, 2).await;
    pico.aedile(0, "run --until-idle");
    pico.raw
        .run("UPDATE meta_lease SET holder = 'node-1-1', expires_at_ms = 99999999999999")
        .await
        .unwrap();
    let grants = [
        "SELECT, INSERT, DELETE ON ALL TABLES IN SCHEMA public",
        "UPDATE ON aedile_lease",
    ];
    let url = pico.database.role(&grants[..1]).await.unwrap();
    let report = pico.aedile(3, &format!("check --meta-url {url}"));
    assert!(report.contains("UPDATE for aedile_lease"), "{report}");
    let url = pico.database.role(&grants).await.unwrap();
    let report = pico.aedile(0, &format!("check --meta-url {url}"));
    assert!(!report.contains("--take-over"), "{report}");
    pico.aedile(0, &format!("run --until-idle --wait 60s --meta-url {url}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_settings_either_work_or_fail_the_check() {
    let server = Cluster::start().await.unwrap();
    let env = Environment::at(server.url("postgres"), 10, 3).await;
    env.put_all();
    let mut raw = env.raw().await;
    for statement in [
        "ALTER DATABASE postgres SET standard_conforming_strings = off",
        "ALTER DATABASE postgres SET bytea_output = escape",
        "CREATE ROLE pico LOGIN IN ROLE pg_read_all_data, pg_write_all_data",
    ] {
        raw.run(statement).await.unwrap();
    }
    let pooler = Pooler::start(&server, 2).await.unwrap();
    for (url, ids) in [(env.url().to_owned(), 0..3), (pooler.url("postgres"), 3..6)] {
        catalog::destroyed(&mut raw, &env.catalog.live[ids]).await;
        run(0, PASS, &env, &url);
        assert_eq!(marks(&env).await, 0);
    }
    let url = env.url().replace("postgres@", "pico@");
    run(0, CHECK, &env, &url);
    raw.run("REVOKE USAGE ON LANGUAGE plpgsql FROM PUBLIC")
        .await
        .unwrap();
    assert!(run(3, CHECK, &env, &url).contains("plpgsql"));
}
