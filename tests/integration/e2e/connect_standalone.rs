//! A standalone cluster's connections: its schema, its TLS, its distance and what they log.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::time::Duration;

use aedile_tests_support::certificates::Certificates;
use aedile_tests_support::databases::{Cluster, Database, Kind, Pooler, Raw};
use aedile_tests_support::environment::{BOUND, logged};
use aedile_tests_support::port::closed_port;
use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::wait::until;
use aedile_tests_support::{binary, for_each_database, for_each_server, leases};
use serde_json::Value;
use tempfile::TempDir;

for_each_database!(no_filter_or_trigger_prints_a_stored_value);
for_each_server!(
    a_login_may_outlast_an_attempt,
    each_connection_takes_its_login_from_the_file,
    check_fails_if_the_ttl_is_too_short_for_the_distance
);

const START: &str = "run --standalone --until-idle --wait=60s";

/// The environment of one cluster's nodes and commands.
struct Site {
    url: String,
    store: TempDir,
}

impl Site {
    fn new(url: impl Into<String>) -> Self {
        Self {
            url: url.into(),
            store: TempDir::new().unwrap(),
        }
    }

    /// Asserts the exit code, and returns the standard output and the log.
    fn run_with(&self, code: i32, command: &str, more: &[(&str, &str)]) -> [String; 2] {
        let storage = format!("file://{}", self.store.path().display());
        let own = [
            ("AEDILE_META_URL", &*self.url),
            ("AEDILE_STORAGE", &*storage),
        ];
        let output = binary::run_with(
            &command.split(' ').collect::<Vec<_>>(),
            &[&own[..], more].concat(),
        );
        assert_eq!(output.status.code(), Some(code), "{command}: {output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
    }

    fn run(&self, code: i32, command: &str) {
        self.run_with(code, command, &[]);
    }

    /// How many findings of `check` in this state mention a setting or a term.
    fn findings(&self, code: i32, state: &str, term: &str, more: &[(&str, &str)]) -> usize {
        let [report, _] = self.run_with(code, "check --json", more);
        let report: Value = serde_json::from_str(&report).unwrap();
        let items = report["items"].as_array().unwrap().iter();
        items
            .filter(|item| item["state"] == state && item.to_string().contains(term))
            .count()
    }
}

async fn no_filter_or_trigger_prints_a_stored_value(kind: Kind) {
    const VALUE: &str = "stored-4711";
    const FILTER: &str =
        "warn,aedile=trace,sqlx=trace,sqlx::query=trace,sqlx::postgres::notice=trace";
    let database = Database::create(kind).await.unwrap();
    let site = Site::new(database.url());
    site.run(0, START);
    let assert_silent = |code, action: &str| {
        let command = format!("plugin {action} backup --why {VALUE}");
        let [_, log] = site.run_with(code, &command, &[("AEDILE_LOG_LEVEL", FILTER)]);
        for leak in [VALUE, &hex::encode(VALUE), "INSERT INTO"] {
            assert!(!log.contains(leak), "{leak}: {log}");
        }
    };
    assert_silent(0, "disable");
    let trigger = "CREATE TRIGGER audit BEFORE INSERT ON meta_log FOR EACH ROW";
    let trigger = match kind {
        Kind::Postgres => format!(
            "CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
             RAISE WARNING '%', NEW; RAISE '%', encode(NEW.payload, 'escape'); END $$; \
             {trigger} EXECUTE FUNCTION audit()"
        ),
        Kind::Sqlite => format!("{trigger} BEGIN SELECT RAISE(ABORT, '{VALUE}'); END"),
        Kind::Mariadb => format!("{trigger} SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{VALUE}'"),
    };
    database.raw().await.unwrap().run(&trigger).await.unwrap();
    assert_silent(3, "enable");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_its_own_store_reaches_a_cluster_through_another_schema() {
    const CHANGES: &str = "SELECT max(idx) FROM meta_log UNION ALL SELECT epoch FROM meta_lease";
    let server = Cluster::start().await.unwrap();
    let url = server.url("postgres");
    let mut raw = Raw::connect(&url).await.unwrap();
    raw.run("CREATE SCHEMA staging").await.unwrap();
    let mut production = Site::new(&url);
    production.run(0, START);
    production.url = format!("{url}?schema=staging");
    production.run(0, START);
    production.run(0, "lease freeze");
    production.run_with(0, "lease unfreeze", &[("AEDILE_STORAGE", "")]);

    let before = raw.integers(CHANGES).await.unwrap();
    for parameter in ["schema=staging", "options=-csearch_path=staging,public"] {
        let staging = Site::new(format!("{url}?{parameter}"));
        for command in [
            START,
            "run --until-idle",
            "check",
            "status",
            "plugin disable backup",
            "lease freeze",
            "lease unfreeze",
            "backup now",
            "store confirm",
            "restore --yes",
            "uninstall --yes",
        ] {
            staging.run(5, command);
        }
        // Only an empty directory can be removed.
        std::fs::remove_dir(&staging.store).unwrap();
        staging.run(5, "lease freeze");
    }
    let mut staging = Site::new(format!("{url}?options=-csearch_path=staging"));
    staging.run(0, START);
    staging.url = format!("{url}?schema=staging");
    staging.run(0, "plugin disable backup");
    assert_eq!(raw.integers(CHANGES).await.unwrap(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pooler_takes_the_schema_only_from_the_role() {
    let server = Cluster::start().await.unwrap();
    let mut raw = Raw::connect(&server.url("postgres")).await.unwrap();
    raw.run("CREATE SCHEMA jobs").await.unwrap();
    let site = |pooler: &Pooler| Site::new(format!("{}&schema=jobs", pooler.url("postgres")));
    for setting in ["", "ignore_startup_parameters = options"] {
        let pooler = Pooler::with(&server, 2, setting).await.unwrap();
        let site = site(&pooler);
        let storage = format!("file://{}", site.store.path().display());
        let arguments = [
            "--standalone",
            "--meta-url",
            &site.url,
            "--storage",
            &storage,
        ];
        let mut node = binary::Node::start("a", site.store.path(), &arguments);
        let (code, _) = until("the node exits", BOUND, async || node.ended()).await;
        assert_eq!(code, Some(3));
    }
    raw.run("ALTER ROLE postgres SET search_path = jobs")
        .await
        .unwrap();
    let pooler = Pooler::start(&server, 2).await.unwrap();
    site(&pooler).run(0, START);
    let public = "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'";
    assert_eq!(raw.integers(public).await.unwrap(), [0]);
}

async fn a_login_may_outlast_an_attempt(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let mut near = leases::Node::start(leases::options(&database.url(), "near"));
    near.term().await;
    near.stop().await;
    let attempt = leases::options("", "far").attempt_limit();
    let (_proxy, url) = Proxy::distant(&database, attempt / 2).await.unwrap();
    let mut far = leases::Node::start(leases::options(&url, "far"));
    far.term().await;
    far.stop().await;
}

async fn check_fails_if_the_ttl_is_too_short_for_the_distance(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let (_proxy, url) = Proxy::distant(&database, Duration::from_millis(260))
        .await
        .unwrap();
    assert_eq!(
        Site::new(url).findings(3, "fail", "--ttl", &[("AEDILE_TTL", "2s")]),
        1
    );
}

#[test]
fn a_demand_that_cannot_be_honoured_is_refused_with_the_spelling_that_works() {
    for (scheme, parameter, spelling) in [
        ("mysql", "sslMode=VERIFY_IDENTITY", "`ssl-mode`"),
        ("mysql", "ssl_ca=ca.pem", "`ssl-ca`"),
        ("mysql", "sslmode=require", "REQUIRED"),
        ("mysql", "ssl=true", "ssl-mode=VERIFY_IDENTITY"),
        ("mysql", "tls=true", "ssl-mode=VERIFY_IDENTITY"),
        ("mysql", "sslaccept=strict", "ssl-mode=VERIFY_IDENTITY"),
        ("mysql", "requireSSL=true", "ssl-mode=VERIFY_IDENTITY"),
        ("mysql", "useSSL=false", "ssl-mode=DISABLED"),
        ("mysql", "ssl-mode=VERIFY_CA", "ssl-ca"),
        (
            "mysql",
            "ssl-mode=DISABLED&enable-cleartext-plugin=true",
            "TLS or a socket",
        ),
        ("postgres", "channelBinding=require", "`channel_binding`"),
        ("postgres", "ssl=require", "sslmode=verify-full"),
        ("postgres", "sslcrldir=lists", "sslcrl"),
    ] {
        let url = format!("{scheme}://u@127.0.0.1:{}/d?{parameter}", closed_port());
        assert_eq!(
            Site::new(&url).findings(2, "fail", spelling, &[]),
            1,
            "{url}"
        );
        let beside = Site::new("sqlite:/nowhere/meta.db");
        let variables = [("AEDILE_DATABASES_APP_URL", &*url)];
        assert_eq!(beside.findings(2, "fail", spelling, &variables), 1, "{url}");
    }
}

async fn each_connection_takes_its_login_from_the_file(kind: Kind) {
    let (server, set_password, end_sessions) = if kind == Kind::Postgres {
        let mut server = Cluster::start().await.unwrap();
        server.require_passwords().await.unwrap();
        let end =
            "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'node'";
        (server, "ALTER USER node PASSWORD", end)
    } else {
        (
            Cluster::mariadb().await.unwrap(),
            "ALTER USER node IDENTIFIED BY",
            "KILL USER node",
        )
    };
    let mut raw = Raw::connect(&server.maintenance_url()).await.unwrap();
    raw.run("CREATE USER node").await.unwrap();
    let own = match kind {
        Kind::Postgres => "CREATE DATABASE meta OWNER node",
        _ => "CREATE DATABASE meta; GRANT ALL ON meta.* TO node",
    };
    raw.run(own).await.unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut rotate = async |token: &str| {
        raw.run(&format!("{set_password} '{token}'")).await.unwrap();
        let url = server.url("meta");
        let (scheme, address) = (
            url.split(':').next().unwrap(),
            url.rsplit('@').next().unwrap(),
        );
        std::fs::write(&file, format!("{scheme}://node:{token}@{address}\n")).unwrap();
        raw.run(end_sessions).await.unwrap();
    };
    rotate("first-token").await;
    let site = Site::new(format!("file:{}", file.path().display()));
    let (storage, logs) = (
        format!("file://{}", site.store.path().display()),
        TempDir::new().unwrap(),
    );
    let arguments = [
        "--standalone",
        "--meta-url",
        &site.url,
        "--storage",
        &storage,
    ];
    let mut node = binary::Node::start("a", logs.path(), &arguments);
    logged(&node, "leading").await;
    rotate("second-token").await;
    site.run(0, "plugin run backup --wait=60s");

    // The server has no TLS.
    let demand = match kind {
        Kind::Postgres => "sslmode=require",
        _ => "ssl-mode=REQUIRED",
    };
    let url = std::fs::read_to_string(&file).unwrap();
    let separator = if url.contains('?') { '&' } else { '?' };
    std::fs::write(&file, format!("{}{separator}{demand}", url.trim())).unwrap();
    raw.run(end_sessions).await.unwrap();
    logged(&node, "does not support TLS").await;
    std::fs::write(&file, url).unwrap();
    site.run(0, "plugin run backup --wait=60s");
    assert_eq!(node.stop(), Some(0));
    assert!(!node.log().contains("restarting") && !node.log().contains("-token"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_can_have_capitals() {
    let database = Database::create(Kind::Postgres).await.unwrap();
    let mut raw = database.raw().await.unwrap();
    raw.run(r#"CREATE SCHEMA "MyApp"; CREATE SCHEMA folded"#)
        .await
        .unwrap();
    for (named, schema) in [("MyApp", "MyApp"), ("Folded", "folded")] {
        let site = Site::new(format!("{}?schema={named}", database.url()));
        site.run(0, START);
        site.run(0, START);
        let logs = format!(
            "SELECT count(*) FROM pg_tables WHERE schemaname = '{schema}' AND tablename = 'meta_log'"
        );
        assert_eq!(raw.integers(&logs).await.unwrap(), [1]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_certificate_names_its_remedy() {
    let certificates = Certificates::generate();
    let mut server = Cluster::start().await.unwrap();
    let login = format!(
        "hostaddr=127.0.0.1 port={} user=postgres host=localhost",
        server.port()
    );
    let assert_names = |settings: &str, remedy| {
        let site = Site::new(format!("{login} {settings}"));
        // A plugin's database has a driver of its own, and causes only a warning.
        for state in ["fail", "warn"] {
            let found = site.findings(3, state, remedy, &[("AEDILE_DATABASES_APP_URL", &site.url)]);
            assert_eq!(found, 1, "{state}: {remedy}");
        }
    };
    assert_names("sslmode=require", "enable TLS");
    server.enable_tls(&certificates).await.unwrap();
    assert_names("sslmode=verify-full", "sslrootcert");
    let verified = format!(
        "sslmode=verify-full sslrootcert={}",
        certificates.path("ca.crt")
    );
    assert_names(&format!("{verified} host=other.test"), "subjectAltName");
}
