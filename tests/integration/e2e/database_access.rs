//! The databases and origins that nodes list for plugins: checks, reloads and a deploy's warnings.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use aedile_log::LogOptions;
use aedile_tests_admin::{Client, TOKEN};
use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::environment::{BOUND, Environment, logged};
use aedile_tests_support::logs;
use aedile_tests_support::plugin_cli::{IDLE, PluginCli, plugin};
use aedile_tests_support::port::Port;
use aedile_tests_support::wait::until;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

const PASSWORD: &str = "swordfish";
const URL: &str = "AEDILE_DATABASES_APP_URL";
const PLUGINS: &str = "AEDILE_DATABASES_APP_PLUGINS";

/// Traps unless it can read the table `marker` of the database `app`.
const READER: &str = r#"
(import "aedile:maintenance/sql@0.1.0" "query" (func $query (param i32 i32 i32 i32 i32 i32 i32)))
(data (i32.const 4096) "appSELECT 1 FROM marker")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (call $query (i32.const 4096) (i32.const 3) (i32.const 4099) (i32.const 20)
        (i32.const 0) (i32.const 0) (i32.const 2048))
    (if (i32.load8_u (i32.const 2048)) (then unreachable))
    (i32.const 1024))"#;

fn reader() -> Vec<u8> {
    plugin("job", "1.0.0", &["sql.query"], None, READER)
}

async fn database_with(table: &str) -> Database {
    let database = Database::create(Kind::Sqlite).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    raw.run(&format!("CREATE TABLE {table} (a)")).await.unwrap();
    database
}

/// Runs a command on the cluster, asserts its exit code, and returns its standard output.
fn run(env: &Environment, code: i32, command: &[&str], variables: &[(&str, &str)]) -> String {
    let flags = ["--meta-url", env.url(), "--storage", &env.storage()];
    let output = binary::run_with(&[command, &flags].concat(), variables);
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    assert!(!format!("{output:?}").contains(PASSWORD), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Starts a node, and waits for its heartbeat.
async fn node(env: &Environment, name: &str, variables: &[(&str, &str)]) -> Node {
    let flags = [
        "--meta-url",
        env.url(),
        "--storage",
        &env.storage(),
        "--heartbeat",
        "1h",
    ];
    let node = Node::start_with(name, env.dir(), &flags, variables);
    let query = format!("SELECT node FROM aedile_node WHERE node = '{name}'");
    until("a heartbeat", BOUND, async || {
        env.raw().await.texts(&query).await.ok()?.pop()
    })
    .await;
    node
}

/// The notes of a report that contain `topic`.
fn notes(report: &Value, topic: &str) -> Vec<String> {
    let notes = report["notes"].as_array().into_iter().flatten();
    let texts = notes.filter_map(Value::as_str);
    texts
        .filter(|note| note.contains(topic))
        .map(str::to_owned)
        .collect()
}

async fn check_reports_each_login(kind: Kind) {
    let env = Environment::new(kind, 1, 0).await;
    let mut raw = env.raw().await;
    raw.run("CREATE TABLE orders (id INT)").await.unwrap();
    let narrow = env.database().role(&["SELECT ON orders"]).await.unwrap();
    let check = |url: &str, trusted: &str, states: &[&str], remedy: &str| {
        let variables = [(URL, url), ("AEDILE_DATABASES_APP_TRUSTED", trusted)];
        let text = run(&env, 0, &["check", "--json"], &variables);
        let report: Value = serde_json::from_str(&text).unwrap();
        let items = report["items"].as_array().unwrap().iter();
        let found = items
            .filter(|item| item["what"] == "sql")
            .map(|item| &item["state"]);
        assert_eq!(Vec::from_iter(found), states, "{text}");
        assert!(text.contains(remedy), "{text}");
    };
    check(env.url(), "false", &["warn"], "trusted = true");
    check(env.url(), "true", &["ok"], "database `app`");
    check(&narrow, "false", &["ok", "warn"], "CREATE TABLE");
    let closed = Port::reserve().unwrap();
    let down = format!(
        "postgres://jobs:{PASSWORD}@{}/app?connect_timeout=1",
        closed.address()
    );
    check(&down, "false", &["warn"], "`connect_timeout`");
    let tables = raw.tables().await.unwrap();
    assert!(!tables.contains(&"aedile_transaction_key".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_each_login_on_postgres() {
    check_reports_each_login(Kind::Postgres).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_each_login_on_mariadb() {
    check_reports_each_login(Kind::Mariadb).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deploy_names_the_nodes_that_cannot_serve_the_plugin() {
    const NAMES: [&str; 4] = ["bare", "listing", "crowded", "watcher"];
    let cli = PluginCli::new(Kind::Sqlite).await;
    let closed = Port::reserve().unwrap();
    let url = format!("postgres://jobs:{PASSWORD}@{}/app", closed.address());
    let origin = format!("job=http://{}", closed.address());
    let many = (0..500)
        .map(|number| format!("other-{number}"))
        .collect::<Vec<_>>()
        .join(",");
    let allow = ("AEDILE_HTTP_ALLOW", origin.as_str());
    let nodes = [
        node(&cli.env, "bare", &[]).await,
        node(
            &cli.env,
            "listing",
            &[(URL, &url), (PLUGINS, "job.*"), allow],
        )
        .await,
        node(&cli.env, "crowded", &[(PLUGINS, &many), allow]).await,
        node(&cli.env, "watcher", &[("AEDILE_NO_LEASE", "true")]).await,
    ];
    let log = logs::open(cli.env.url(), LogOptions::default())
        .await
        .unwrap();
    let heartbeats = format!("{:?}", log.records().nodes().await.unwrap());
    for private in [PASSWORD, "127.0.0.1", "other-1"] {
        assert!(!heartbeats.contains(private), "{heartbeats}");
    }
    log.close().await;

    let deploy = |grants: &[&str], flags: &[&str]| {
        let module = cli.file("job.wasm", &plugin("job", "1.0.0", grants, None, IDLE));
        let report = cli.json(0, &[&["deploy", &module], flags].concat());
        ["http-allow", "[databases."].map(|topic| {
            let text = notes(&report, topic).concat();
            NAMES
                .into_iter()
                .filter(|name| text.contains(name))
                .collect::<Vec<_>>()
                .join(" ")
        })
    };
    assert_eq!(deploy(&[], &["--dry-run"]), ["", ""]);
    assert_eq!(
        deploy(&["http.send", "sql.query"], &["--dry-run"]),
        ["bare", "bare listing"]
    );
    assert_eq!(
        deploy(&["http.send", "sql.execute"], &["--instance", "eu"]),
        ["bare listing crowded", "bare"]
    );
    assert!(nodes.iter().all(|node| !node.log().contains(PASSWORD)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_follows_its_files_unless_they_are_invalid() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    let (wrong, right) = (database_with("other").await, database_with("marker").await);
    let point_to = |database: &Database| {
        cli.file(
            "credentials",
            format!("APP_URL={}\n", database.url()).as_bytes(),
        )
    };
    point_to(&wrong);
    cli.file("aedile.toml", b"");
    let directory = cli.env.dir().to_str().unwrap();
    let node = node(&cli.env, "a", &[("CONFIGURATION_DIRECTORY", directory)]).await;
    let module = cli.file("job.wasm", &reader());
    let is_listed = || {
        notes(
            &cli.json(0, &["deploy", &module, "--dry-run"]),
            "[databases.",
        )
        .is_empty()
    };
    let reloads = async |count: usize| {
        let has_reloaded =
            async || (node.log().matches("reloaded http-allow").count() >= count).then_some(());
        until("a reload", BOUND, has_reloaded).await;
    };
    assert!(!is_listed());

    cli.file(
        "aedile.toml",
        b"[databases.app]\nurl = 'env:APP_URL'\nplugins = ['job']",
    );
    until("the entry in the heartbeat", BOUND, async || {
        is_listed().then_some(())
    })
    .await;
    point_to(&right);
    reloads(2).await;
    node.signal(Signal::SIGHUP);
    reloads(3).await;
    cli.file("aedile.toml", b"[databases.app]\nmax-connections = 0");
    logged(&node, "keeping the allowed origins").await;
    let report = cli.json(0, &["deploy", &module, "--grant", "sql.query", "--wait"]);
    assert_eq!(report["verdict"]["state"], "accepted");

    cli.file("aedile.toml", b"");
    until("the entry's removal", BOUND, async || {
        (!is_listed()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dry_runs_and_passes_read_the_database_but_never_the_metadata() {
    let cli = PluginCli::new(Kind::Sqlite).await;
    cli.env
        .raw()
        .await
        .run("CREATE TABLE marker (a)")
        .await
        .unwrap();
    let app = database_with("marker").await;
    let module = cli.file("job.wasm", &reader());
    let with = |url: &str, code, command: &[&str]| {
        run(&cli.env, code, command, &[(URL, url), (PLUGINS, "job")])
    };
    let deploy = ["plugin", "deploy", &module, "--grant", "sql.query"];
    with(cli.env.url(), 6, &deploy);
    with("env:UNSET_URL", 0, &deploy);
    with(&app.url(), 0, &deploy);
    for command in [&["plan"][..], &["run", "--until-idle", "--only", "job"]] {
        with(&app.url(), 0, command);
        with(cli.env.url(), 6, command);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deploy_through_the_api_has_the_databases_of_the_environment() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let app = database_with("other").await;
    let variables = [
        (URL, "env:AEDILE_SECRET_OF_APP"),
        ("AEDILE_SECRET_OF_APP", &app.url()),
        (PLUGINS, "job"),
        ("AEDILE_ADMIN_TOKEN", TOKEN),
    ];
    let node = node(&env, "a", &variables).await;
    let client = Client::of(&node).await.with(TOKEN);
    client.until_leader().await;
    let mut request = json!({"module": STANDARD.encode(reader()), "dry_run": true});
    let refused = client.post("/api/v1/deploy", &request).await;
    assert_eq!(refused.status, 422, "{refused:?}");
    app.raw()
        .await
        .unwrap()
        .run("CREATE TABLE marker (a)")
        .await
        .unwrap();
    for (instance, warnings) in [(None, 0), (Some("eu"), 1)] {
        request["instance"] = json!(instance);
        let reply = client.post("/api/v1/deploy", &request).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        assert_eq!(
            notes(&reply.json(), "[databases.").len(),
            warnings,
            "{reply:?}"
        );
    }
}
