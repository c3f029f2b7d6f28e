//! Passwords that change under a running node, and logins that are refused.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::os::unix::fs::PermissionsExt as _;

use aedile_log::{LogError, LogOptions};
use aedile_tests_support::binary::Node;
use aedile_tests_support::catalog;
use aedile_tests_support::databases::{Cluster, Pooler, Raw};
use aedile_tests_support::environment::{BOUND, Environment, drained};
use aedile_tests_support::logs::open;
use aedile_tests_support::wait::until;

/// A cluster whose role `pico` has the password `first`.
async fn cluster() -> (Cluster, Environment) {
    let mut server = Cluster::start().await.unwrap();
    server.require_passwords().await.unwrap();
    let env = Environment::at(server.url("postgres"), 10, 3).await;
    env.put_all();
    let create = "CREATE ROLE pico SUPERUSER LOGIN PASSWORD 'first'";
    env.raw().await.run(create).await.unwrap();
    (server, env)
}

fn write(env: &Environment, file: &str, text: &str) {
    let path = env.dir().join(file);
    std::fs::write(&path, text).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).unwrap();
}

/// Starts a node that finds its files in the environment's directory, and waits until it works.
async fn working_node(env: &Environment) -> Node {
    let directory = env.dir().to_str().unwrap();
    let passwords = format!("{directory}/pgpass");
    let variables = [
        ("CONFIGURATION_DIRECTORY", directory),
        ("PGPASSFILE", &passwords),
    ];
    let args = ["--storage", &env.storage(), "--admin", "off"];
    let node = Node::start_with("a", env.dir(), &args, &variables);
    drained(&mut env.raw().await, BOUND).await;
    node
}

/// Changes the password to `second`, ends the node's sessions and gives it new work.
async fn rotate(env: &Environment) {
    let mut raw = env.raw().await;
    raw.run("ALTER ROLE pico PASSWORD 'second'").await.unwrap();
    let end =
        "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'pico'";
    raw.run(end).await.unwrap();
    catalog::destroyed(&mut raw, &env.catalog.live[..3]).await;
}

fn write_url(env: &Environment, server: &Cluster, login: &str) {
    let url = format!("postgres://{login}@127.0.0.1:{}/postgres", server.port());
    write(env, "credentials", &format!("AEDILE_META_URL={url}\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_password_file_is_read_for_each_connection_and_never_quoted() {
    let (server, env) = cluster().await;
    write_url(&env, &server, "pico");
    write(&env, "pgpass", "misplaced\n*:*:*:pico:first\n");
    let mut node = working_node(&env).await;
    write(&env, "pgpass", "*:*:*:pico:second\n");
    rotate(&env).await;
    drained(&mut env.raw().await, BOUND).await;
    assert_eq!(node.stop(), Some(0));
    let log = node.log();
    assert!(
        !log.contains("restarting") && !log.contains("misplaced"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_password_file_can_name_a_socket() {
    let (server, env) = cluster().await;
    let (directory, port) = (server.socket_directory().display(), server.port());
    let url = format!("postgres://pico@/postgres?host={directory}&port={port}");
    write(&env, "credentials", &format!("AEDILE_META_URL={url}\n"));
    let lines = format!("/other:*:*:*:wrong\n{directory}:{port}:postgres:pico:first\n");
    write(&env, "pgpass", &lines);
    assert_eq!(working_node(&env).await.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_node_restarts_with_the_new_password_in_its_configuration() {
    let (server, env) = cluster().await;
    write_url(&env, &server, "pico:first");
    let mut node = working_node(&env).await;
    write_url(&env, &server, "pico:second");
    rotate(&env).await;
    drained(&mut env.raw().await, BOUND).await;
    assert_eq!(node.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_that_stays_refused_ends_the_process() {
    let (server, env) = cluster().await;
    write_url(&env, &server, "pico:first");
    let mut node = working_node(&env).await;
    rotate(&env).await;
    let (code, _) = until("the node exits", BOUND, async || node.ended()).await;
    assert_eq!(code, Some(3), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_that_a_pooler_refuses_is_not_an_outage() {
    let server = Cluster::start().await.unwrap();
    let pooler = Pooler::start(&server, 2).await.unwrap();
    let refused = open(&pooler.url("missing"), LogOptions::default()).await;
    assert!(
        matches!(refused, Err(LogError::Login { .. })),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_can_have_a_comma_and_an_emoji() {
    let mut server = Cluster::start().await.unwrap();
    server.require_passwords().await.unwrap();
    let mut raw = Raw::connect(&server.maintenance_url()).await.unwrap();
    let creation = "CREATE USER \"a,b\" SUPERUSER PASSWORD 'first\u{1f511}'";
    raw.run(creation).await.unwrap();
    let port = server.port();
    let url = format!("postgres://a%2Cb:first%F0%9F%94%91@127.0.0.1:{port}/postgres");
    let opened = open(&url, LogOptions::default()).await;
    assert!(opened.is_ok(), "{opened:?}");
}
