//! A password rotates without a restart, and neither it nor a parameter is ever disclosed.

use std::fs;

use aedile_tests_admin::Client;
use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::{Cluster, Kind};
use aedile_tests_support::inspect;
use aedile_tests_support::ledger::{Ledger, MEMO, Site, database_entry};
use serde_json::json;

aedile_tests_support::for_each_server!(a_password_rotates_and_no_secret_is_disclosed);

const JOB: &str = "ledger.job";
const OLD_PASSWORD: &str = "old-dummy-password";
const NEW_PASSWORD: &str = "new-dummy-password";
const END_KEPT_SESSIONS: &str = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity \
    WHERE application_name = 'aedile-job'";

async fn a_password_rotates_and_no_secret_is_disclosed(kind: Kind) {
    let (server, set_password) = server_with_login(kind).await;
    let mut administrator = inspect::connect(&server.maintenance_url()).await;
    let mut rotate = async |password: &str| {
        administrator
            .run(&format!("{set_password} '{password}'"))
            .await
            .unwrap();
        if kind == Kind::Postgres {
            // A session that the node has kept outlives its password.
            administrator.run(END_KEPT_SESSIONS).await.unwrap();
        }
    };
    let scheme = if kind == Kind::Postgres {
        "postgres"
    } else {
        "mariadb"
    };
    let url = |password: &str| format!("{scheme}://job:{password}@127.0.0.1:{}/app", server.port());
    let file = tempfile::NamedTempFile::new().unwrap();

    rotate(OLD_PASSWORD).await;
    fs::write(&file, url(OLD_PASSWORD) + "\n").unwrap();
    let mut ledger = Ledger::create(&url(OLD_PASSWORD)).await;
    let entry = database_entry("app", &format!("file:{}", file.path().display()));
    let site = Site::new(Kind::Sqlite, &format!("log-level = 'debug'\n{entry}")).await;
    let mut node = site.leader("a").await;
    site.deploy(JOB, 1, &["--on-demand"]);
    site.run(0, JOB, &json!({}));

    // The job passes the refusal's message on, so the search covers what the plugin saw.
    rotate(NEW_PASSWORD).await;
    let request = site.request(JOB, &json!({}));
    let operator = site.operator().await;
    operator
        .run("a refused login", |run| {
            run.plugin == JOB && run.outcome == "retry"
        })
        .await;
    operator.close().await;
    fs::write(&file, url(NEW_PASSWORD) + "\n").unwrap();
    site.command(0, &["runs", "show", &request, "--wait=2m"]);
    assert_eq!(ledger.balance().await, 2);

    // With a column of another type, the database's message quotes the parameter, which the host hides.
    let retype = "DROP TABLE entry; CREATE TABLE entry (step BIGINT, run TEXT, memo INTEGER)";
    ledger.0.run(retype).await.unwrap();
    let rejected = site.run(6, JOB, &json!({}));
    assert!(rejected.to_string().contains("***"), "{rejected}");

    let responses = api_responses(&node).await;
    assert_eq!(node.stop(), Some(0));
    assert!(node.log().contains("DEBUG"));
    for (place, text) in [
        ("API", responses),
        ("log", node.log()),
        ("metadata", metadata_files(&site)),
    ] {
        assert!(text.contains(JOB), "the {place} does not mention the job");
        for secret in [OLD_PASSWORD, NEW_PASSWORD, MEMO] {
            assert!(!text.contains(secret), "{secret} is in the {place}");
        }
    }
}

/// A server whose login `job` owns the database `app`, and the statement that sets its password.
async fn server_with_login(kind: Kind) -> (Cluster, &'static str) {
    let (server, statements, set_password) = if kind == Kind::Postgres {
        let mut server = Cluster::start().await.unwrap();
        server.require_passwords().await.unwrap();
        (
            server,
            ["CREATE USER job", "CREATE DATABASE app OWNER job"],
            "ALTER USER job PASSWORD",
        )
    } else {
        let statements = [
            "CREATE DATABASE app",
            "CREATE USER job; GRANT ALL ON app.* TO job",
        ];
        (
            Cluster::mariadb().await.unwrap(),
            statements,
            "ALTER USER job IDENTIFIED BY",
        )
    };
    let mut administrator = inspect::connect(&server.maintenance_url()).await;
    for statement in statements {
        administrator.run(statement).await.unwrap();
    }
    (server, set_password)
}

async fn api_responses(node: &Node) -> String {
    let client = Client::of(node).await;
    let lists = ["status", "nodes", "plugins", "runs", "requested-runs"];
    let mut paths = lists.map(String::from).to_vec();
    paths.extend([format!("plugins/{JOB}"), format!("plugins/{JOB}/history")]);
    let runs = client.get("/api/v1/runs").await;
    let runs = runs["runs"].as_array().unwrap();
    paths.extend(
        runs.iter()
            .map(|run| format!("runs/{}", run["run"].as_str().unwrap())),
    );
    let mut text = client.ask("GET", "/metrics", &[], None).await.body;
    for path in paths {
        text += &client.get(&format!("/api/v1/{path}")).await.to_string();
    }
    text
}

/// The bytes of every table, and of SQLite's write-ahead log.
fn metadata_files(site: &Site) -> String {
    let files = fs::read_dir(site.metadata.directory().unwrap()).unwrap();
    let bytes = files.flat_map(|file| fs::read(file.unwrap().path()).unwrap());
    String::from_utf8_lossy(&Vec::from_iter(bytes)).into_owned()
}
