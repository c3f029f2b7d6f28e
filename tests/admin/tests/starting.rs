//! A node whose database is unreachable or locked at startup.

use aedile_tests_admin::{Client, TOKEN};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::{BOUND, Environment, drained, logged};
use aedile_tests_support::for_each_database;
use aedile_tests_support::port::closed_port;
use aedile_tests_support::proxy::Proxy;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_waits_for_its_database_and_says_so() {
    for kind in [Kind::Postgres, Kind::Mariadb] {
        let database = Database::create(kind).await.unwrap();
        let (host, port) = database.address().unwrap();
        let mut proxy = Proxy::start(&host, port).await.unwrap();
        let env = Environment::at(database.url(), 5, 5).await;
        env.put_all();
        let url = database.url_by("127.0.0.1", proxy.port()).unwrap();
        proxy.refuse().await;
        let storage = env.storage();
        let args = [
            ["--meta-url", &url],
            ["--storage", &storage],
            ["--admin", "127.0.0.1:0"],
            ["--admin-token", TOKEN],
        ];
        let mut node = Node::start("anna", env.dir(), args.as_flattened());
        let client = Client::of(&node).await;
        let ready = client.ask("GET", "/readyz", &[], None).await;
        let check = &ready.json()["checks"][0];
        assert_eq!((ready.status, &check["name"]), (503, &json!("database")));
        let reason = check["reason"].as_str().unwrap();
        assert!(reason.contains("cannot be reached"), "{reason}");
        assert_eq!(client.get("/livez").await["alive"], true);
        assert_eq!(client.ask("GET", "/", &[], None).await.status, 200);
        let status = client.ask("GET", "/api/v1/status", &[], None).await;
        assert!(
            status.status == 503 && status.json()["error"] == "starting",
            "{}",
            status.body
        );
        assert!(!node.log().contains("panicked"), "{}", node.log());

        proxy.accept().await.unwrap();
        client
            .until_answered("a node that works", "/api/v1/status", |status| {
                status["leader"]["here"] == true && status["node"]["backlog"]["destroyed"] == 0
            })
            .await;
        assert_eq!(node.stop(), Some(0));
    }
}

for_each_database!(a_node_waits_for_a_locked_database);

/// A backup or a `VACUUM` can hold a lock for longer than the lock timeout.
async fn a_node_waits_for_a_locked_database(kind: Kind) {
    let env = Environment::new(kind, 5, 5).await;
    let (lock, unlock) = match kind {
        Kind::Sqlite => ("BEGIN IMMEDIATE", "ROLLBACK"),
        Kind::Postgres => ("BEGIN; LOCK TABLE meta_log", "ROLLBACK"),
        Kind::Mariadb => ("LOCK TABLES meta_log WRITE", "UNLOCK TABLES"),
    };
    let mut raw = env.raw().await;
    raw.run(lock).await.unwrap();
    let mut node = env.node("anna", &["--admin", "off"]);
    logged(&node, "retrying until it is available").await;
    raw.run(unlock).await.unwrap();
    drained(&mut raw, BOUND).await;
    assert_eq!(node.stop(), Some(0), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_node_shuts_down_cleanly() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let port = closed_port();
    let url = format!("postgres://pico:secret@127.0.0.1:{port}/pico");
    let storage = env.storage();
    let args = [
        "--meta-url",
        &url,
        "--storage",
        &storage,
        "--admin",
        "127.0.0.1:0",
    ];
    let mut node = Node::start("anna", env.dir(), &args);
    let client = Client::of(&node).await;
    let ready = client.ask("GET", "/readyz", &[], None).await;
    assert_eq!(ready.status, 503);
    assert!(!ready.body.contains("secret"), "{}", ready.body);
    assert_eq!(node.stop(), Some(0), "{}", node.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_node_enforces_access_checks() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let url = format!("postgres://pico@127.0.0.1:{}/pico", closed_port());
    let storage = env.storage();
    let wait = |name: &str, listen: &str| {
        let cluster_flags = ["--meta-url", &url, "--storage", &storage];
        let admin = ["--admin", listen, "--admin-token", TOKEN];
        Node::start(name, env.dir(), &[cluster_flags, admin].concat())
    };
    // Host and origin checks apply.
    let anna = wait("anna", "127.0.0.1:0");
    let client = Client::of(&anna).await;
    client.ask("GET", "/readyz", &[], None).await;
    for foreign in [("Host", "evil.example"), ("Origin", "http://evil.example")] {
        let reply = client.ask("GET", "/api/v1/status", &[foreign], None).await;
        assert_eq!(reply.status, 403, "{}", reply.body);
    }
    let page = client.ask("GET", "/", &[], None).await;
    let policy = page.header("content-security-policy");
    assert!(policy.contains("default-src 'none'"), "{}", page.head);

    // On a non-loopback address, the failure reason requires the token.
    let bert = wait("bert", "0.0.0.0:0");
    let address = Client::of(&bert).await.address.to_string();
    for (token, is_shown) in [
        (None, false),
        (Some("not-the-token-at-all"), false),
        (Some(TOKEN), true),
    ] {
        let mut ask = vec!["probe", "ready", "--admin", &address];
        ask.extend(token.iter().flat_map(|token| ["--admin-token", token]));
        let asked = binary::run(&ask);
        let printed = String::from_utf8_lossy(&asked.stderr).into_owned();
        assert_eq!(asked.status.code(), Some(12), "{printed}");
        assert_eq!(printed.contains("cannot be reached"), is_shown, "{printed}");
        assert_eq!(
            printed.contains("--admin-token-file"),
            !is_shown,
            "{printed}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nonexistent_database_fails_startup() {
    for kind in [Kind::Postgres, Kind::Mariadb] {
        let database = Database::create(kind).await.unwrap();
        let url = database.url();
        let (base_url, _) = url.rsplit_once('/').unwrap();
        let env = Environment::new(Kind::Sqlite, 1, 0).await;
        let (url, storage) = (format!("{base_url}/there_is_none"), env.storage());
        let args = [
            "run",
            "--admin",
            "off",
            "--meta-url",
            &url,
            "--storage",
            &storage,
        ];
        let output = aedile_tests_support::binary::run(&args);
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(3), "{printed}");
        assert!(printed.contains("refuses the login"), "{printed}");
    }
}
