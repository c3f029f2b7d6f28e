//! A standalone cluster with one application database. Each table's column `n` numbers its rows.

use std::fs;
use std::path::Path;
use std::process::Output;

use aedile_tests_support::binary::{self, Node};
use aedile_tests_support::chaos::nodes::offset_by;
use aedile_tests_support::databases::{Cluster, Database, Kind, Raw};
use aedile_tests_support::environment::{BOUND, SHORT_TTL};
use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::tools;
use aedile_tests_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

const GRANTS: &str = "state,metrics,commands.put-kv,commands.delete-kv,sql.query,sql.execute";

/// Literals for times on either side of any cutoff.
pub(super) const OLD: &str = "'2001-02-03 04:05:06'";
pub(super) const FRESH: &str = "'2037-02-03 04:05:06'";

/// The exit code of a refused deploy or a failed run.
pub(super) const REFUSED: i32 = 6;

/// The gauges of a run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Kept {
    pub(super) protected: u64,
    pub(super) locked: u64,
    pub(super) slow: u64,
    pub(super) unreadable: u64,
}

pub(super) struct Fixture {
    pub(super) leader: Option<Node>,
    pub(super) raw: Raw,
    pub(super) app: Database,
    /// The database that `raw` is connected to.
    pub(super) url: String,
    /// The number of the latest job.
    jobs: usize,
    /// The environment of the node and of every command.
    variables: Vec<(String, String)>,
    pub(super) dir: TempDir,
}

impl Fixture {
    pub(super) async fn new(kind: Kind) -> Self {
        let app = Database::create(kind).await.unwrap();
        let fixture = Self {
            leader: None,
            raw: app.raw().await.unwrap(),
            url: app.url(),
            app,
            jobs: 0,
            variables: Vec::new(),
            dir: tempfile::tempdir().unwrap(),
        };
        fs::create_dir(fixture.dir.path().join("store")).unwrap();
        fixture.configure("", &fixture.app.url(), "");
        fixture
    }

    /// For a MariaDB server of its own with these global settings, which the caller must keep.
    pub(super) async fn on_mariadb_with(settings: &str) -> (Cluster, Self) {
        let server = Cluster::mariadb().await.unwrap();
        let mut root = Raw::connect(&server.maintenance_url()).await.unwrap();
        root.run(&format!("SET GLOBAL {settings}")).await.unwrap();
        let fixture = Self::on(&server, Kind::Mariadb).await;
        (server, fixture)
    }

    /// For a new database `app` on a private server.
    pub(super) async fn on(server: &Cluster, kind: Kind) -> Self {
        Self::at(&server.maintenance_url(), server.url("app"), kind).await
    }

    /// The same for any server, whose database `app` has this URL.
    pub(super) async fn at(maintenance_url: &str, url: String, kind: Kind) -> Self {
        let mut root = Raw::connect(maintenance_url).await.unwrap();
        root.run("CREATE DATABASE app").await.unwrap();
        let mut fixture = Self::new(kind).await;
        fixture.url = url;
        fixture.raw = Raw::connect(&fixture.url).await.unwrap();
        fixture.configure("", &fixture.url, "");
        fixture
    }

    /// Writes `aedile.toml` with further settings, and further keys in the database's entry.
    pub(super) fn configure(&self, settings: &str, url: &str, entry: &str) {
        let dir = self.dir.path().display();
        // Compiling the module takes longer than most of these tests.
        let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("row-ttl-cache");
        let config = format!(
            "meta-url = 'sqlite:{dir}/meta.db'\nstorage = 'file://{dir}/store'\n\
             cache-dir = {cache:?}\ncompile-timeout = '5m'\nheartbeat = '1s'\n{settings}\n\
             [databases.app]\nurl = {url:?}\nplugins = ['row-ttl.*']\n{entry}"
        );
        fs::write(self.dir.path().join("aedile.toml"), config).unwrap();
    }

    /// Shortens the lease, and puts a proxy that can lose commits before a server.
    pub(super) async fn prepare_for_crashes(&mut self) -> Option<Proxy> {
        let (proxy, url) = match self.kind() {
            Kind::Sqlite => (None, self.app.url()),
            _ => {
                let (proxy, url) = Proxy::of_commits(&self.app).await.unwrap();
                (Some(proxy), url)
            }
        };
        self.configure(&format!("ttl = '{SHORT_TTL}'"), &url, "");
        proxy
    }

    /// Offsets the cluster's clock, but not a database server's. Call it before a node starts.
    pub(super) fn offset_clock(&mut self, offset: &str) {
        self.variables = offset_by(offset).into();
    }

    /// Gives the machine a time zone. Call it before a node starts.
    pub(super) fn set_zone(&mut self, zone: &str) {
        self.variables = vec![("TZ".to_owned(), zone.to_owned())];
    }

    fn variables(&self) -> Vec<(&str, &str)> {
        let pairs = self.variables.iter();
        pairs.map(|(name, value)| (&**name, &**value)).collect()
    }

    fn config_flag(&self) -> String {
        format!("--config={}/aedile.toml", self.dir.path().display())
    }

    /// Starts a node unless one is running.
    pub(super) async fn lead(&mut self) {
        if self.leader.is_none() {
            let args = ["--standalone", &self.config_flag()];
            let log = self.dir.path().join("node.log");
            fs::write(log, "").unwrap();
            let node = Node::start_with("node", self.dir.path(), &args, &self.variables());
            aedile_tests_support::environment::logged(&node, "leading").await;
            self.leader = Some(node);
        }
    }

    pub(super) fn kind(&self) -> Kind {
        self.app.kind()
    }

    /// Translates SQL whose names are in double quotes, and whose `LOCAL_TIME` is a time without a zone.
    pub(super) fn spell(&self, text: &str) -> String {
        match self.kind() {
            Kind::Postgres => text.replace("LOCAL_TIME", "timestamp"),
            Kind::Mariadb => text.replace("LOCAL_TIME", "datetime").replace('"', "`"),
            Kind::Sqlite => text.replace("LOCAL_TIME", "datetime"),
        }
    }

    /// Runs statements, as [`Fixture::spell`] takes them.
    pub(super) async fn sql(&mut self, statements: &str) {
        let statements = self.spell(statements);
        self.raw.run(&statements).await.expect(&statements);
    }

    /// A table with the numbers from 1 in its column `n`.
    pub(super) fn numbers(&self, count: u64) -> String {
        match self.kind() {
            Kind::Postgres => format!("generate_series(1, {count}) AS n"),
            Kind::Mariadb => format!("(SELECT seq AS n FROM seq_1_to_{count}) AS numbers"),
            Kind::Sqlite => format!(
                "(WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s LIMIT {count}) \
                 SELECT n FROM s)"
            ),
        }
    }

    /// Creates the table `t`, whose rows have expired if they meet a condition.
    pub(super) async fn fill(&mut self, rows: u64, is_old: &str) {
        let numbers = self.numbers(rows);
        self.sql(&format!(
            "CREATE TABLE t (n bigint PRIMARY KEY, seen LOCAL_TIME); \
             INSERT INTO t SELECT n, {OLD} FROM {numbers}; \
             UPDATE t SET seen = {FRESH} WHERE NOT ({is_old})"
        ))
        .await;
    }

    /// Adds enough pages without rows to a PostgreSQL table that a run reads it by page.
    pub(super) async fn pad(&mut self, table: &str) {
        self.sql(&format!(
            "ALTER TABLE {table} SET (autovacuum_enabled = off)"
        ))
        .await;
        let rows = "SELECT generate_series(1000001, 1030000)";
        self.sql(&format!("BEGIN; INSERT INTO {table} (n) {rows}; ROLLBACK"))
            .await;
    }

    /// Makes deletes from `t` fail by mistake for some rows, and on purpose for others. The
    /// conditions name the row `OLD`.
    pub(super) async fn add_trigger(&mut self, is_broken: &str, is_held: &str) {
        let audit = format!("INSERT INTO audit VALUES (CASE WHEN NOT ({is_broken}) THEN 1 END)");
        let trigger = "CREATE TRIGGER audit BEFORE DELETE ON t FOR EACH ROW";
        let create = match self.kind() {
            Kind::Postgres => format!(
                "CREATE OR REPLACE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                     IF {is_held} THEN RAISE 'held'; END IF; {audit}; RETURN OLD; END $$;
                 {trigger} EXECUTE FUNCTION audit()"
            ),
            Kind::Mariadb => format!(
                "{trigger} BEGIN IF {is_held} THEN SIGNAL SQLSTATE '45000'; END IF; {audit}; END"
            ),
            Kind::Sqlite => {
                format!("{trigger} BEGIN SELECT RAISE(ABORT, 'held') WHERE {is_held}; {audit}; END")
            }
        };
        let table = "CREATE TABLE IF NOT EXISTS audit (actor int NOT NULL)";
        self.sql(&format!("{table}; {create}")).await;
    }

    /// The numbers of a table's rows.
    pub(super) async fn rows(&mut self, table: &str) -> Vec<i64> {
        let query = self.spell(&format!("SELECT n FROM {table} ORDER BY n"));
        self.raw.integers(&query).await.expect(&query)
    }

    pub(super) async fn number(&mut self, query: &str) -> i64 {
        self.raw.integers(query).await.expect(query)[0]
    }

    pub(super) fn output(&self, args: &[&str]) -> Output {
        binary::run_with(&[args, &[&self.config_flag()]].concat(), &self.variables())
    }

    pub(super) fn json(&self, code: i32, args: &[&str]) -> Value {
        let flags = ["--json", &self.config_flag()];
        binary::json_with(code, &[args, &flags].concat(), &self.variables())
    }

    /// The name of the latest job.
    pub(super) fn job(&self) -> String {
        format!("row-ttl.job-{}", self.jobs)
    }

    /// Deploys a new job, and returns the command's standard error.
    pub(super) async fn deploy(&mut self, code: i32, changes: &Value, flags: &[&str]) -> String {
        self.lead().await;
        self.jobs += 1;
        let config = config(changes);
        let instance = format!("--instance=job-{}", self.jobs);
        let deploy = ["plugin", "deploy", "row-ttl", &instance, "--grant", GRANTS];
        let output = self.output(&[&deploy[..], &["--plugin-config", &config], flags].concat());
        let errors = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{config}: {errors}");
        errors
    }

    /// Gives the latest job another configuration.
    pub(super) fn set(&self, changes: &Value) {
        let (job, config) = (self.job(), config(changes));
        self.json(
            0,
            &["plugin", "set", &job, "--yes", "--plugin-config", &config],
        );
    }

    /// The summary of a new job's preflight.
    pub(super) async fn preview(&mut self, changes: &Value) -> String {
        self.lead().await;
        let deploy = [
            "plugin",
            "deploy",
            "row-ttl",
            "--instance=preview",
            "--dry-run",
        ];
        let flags = ["--grant", GRANTS, "--plugin-config", &config(changes)];
        let report = self.json(0, &[&deploy[..], &flags].concat());
        report["preflight"]["summary"].as_str().unwrap().to_owned()
    }

    /// Requires that a deploy is refused, and names this key.
    pub(super) async fn assert_refused(&mut self, changes: &Value, key: &str) {
        self.assert_refused_for(changes, key, "").await;
    }

    /// The same, and requires these words in the error.
    pub(super) async fn assert_refused_for(&mut self, changes: &Value, key: &str, cause: &str) {
        let errors = self.deploy(REFUSED, changes, &[]).await;
        let has_cause = errors.contains(&format!(": `{key}`")) && errors.contains(cause);
        assert!(has_cause, "{changes}, {cause}: {errors}");
    }

    /// Runs the latest job to its end, and returns the command's report.
    pub(super) fn run(&self) -> Value {
        self.json(0, &["plugin", "run", &self.job(), "--wait=15m"])
    }

    /// Requests a run of the latest job, and returns the request's id.
    pub(super) fn request(&self) -> String {
        let queued = self.json(0, &["plugin", "run", &self.job()]);
        queued["request"]["id"].as_str().unwrap().to_owned()
    }

    /// Waits for a request, which must end with this exit code, and returns its run's summary.
    pub(super) fn finish(&self, code: i32, request: &str) -> String {
        let report = self.json(code, &["runs", "show", request, "--wait=3m"]);
        report["run"]["summary"].as_str().unwrap().to_owned()
    }

    /// Runs a new job, and commits these statements while it waits for their locks.
    pub(super) async fn race(&mut self, changes: &Value, statements: &str) {
        self.configure("", &self.url, "lock-timeout = '1m'");
        self.deploy(0, changes, &["--on-demand"]).await;
        self.sql(&format!("BEGIN; {statements}")).await;
        let request = self.request();
        self.until_blocked().await;
        self.sql("COMMIT").await;
        self.finish(0, &request);
    }

    /// Runs a new job, and migrates after its tick has checked the tables but before its first
    /// batch. The run must fail, and this returns its summary.
    pub(super) async fn fail_through(&mut self, mut changes: Value, migration: &str) -> String {
        let (lock, unlock) = match self.kind() {
            Kind::Postgres => ("BEGIN; LOCK TABLE gate", "COMMIT"),
            _ => ("LOCK TABLES gate WRITE", "UNLOCK TABLES"),
        };
        self.configure("", &self.url, "lock-timeout = '1m'");
        self.sql("CREATE TABLE gate (n int)").await;
        changes["pause-while"] = json!("SELECT count(*) > 0 FROM gate");
        self.deploy(0, &changes, &["--on-demand"]).await;
        let mut holder = Raw::connect(&self.url).await.unwrap();
        holder.run(lock).await.unwrap();
        let request = self.request();
        self.until_blocked().await;
        self.sql(migration).await;
        holder.run(unlock).await.unwrap();
        self.finish(REFUSED, &request)
    }

    /// Waits until a statement of the job waits for a lock.
    pub(super) async fn until_blocked(&self) {
        let blocked = match self.kind() {
            Kind::Postgres => {
                "SELECT count(*) FROM pg_stat_activity \
                 WHERE datname = current_database() AND wait_event_type = 'Lock'"
            }
            // InnoDB's list of transactions is not refreshed while it is polled.
            _ => {
                "SELECT count(*) FROM information_schema.processlist \
                 WHERE db = DATABASE() AND info IS NOT NULL AND time_ms > 500"
            }
        };
        let mut observer = Raw::connect(&self.url).await.unwrap();
        let is_blocked = async || (observer.integers(blocked).await.unwrap() == [1]).then_some(());
        until("the job waits for a lock", BOUND, is_blocked).await;
    }

    /// Gives the job a login with only these privileges, unless the database is SQLite.
    pub(super) async fn restrict(&mut self, grants: &[String]) {
        if self.kind() != Kind::Sqlite {
            let grants: Vec<_> = grants.iter().map(|grant| self.spell(grant)).collect();
            let grants: Vec<_> = grants.iter().map(String::as_str).collect();
            self.configure("", &self.app.role(&grants).await.unwrap(), "");
        }
    }

    /// Runs the latest job, which must fail, and returns the reason that its health gives.
    pub(super) async fn fail(&self) -> String {
        let report = self.json(REFUSED, &["plugin", "run", &self.job(), "--wait=3m"]);
        assert_eq!(report["request"]["state"], "failed", "{report}");
        self.until_failing().await;
        report["run"]["summary"].as_str().unwrap().to_owned()
    }

    /// Waits until the latest job is failing, and returns the reason.
    pub(super) async fn until_failing(&self) -> String {
        let failure = async || {
            let health = &self.json(0, &["plugin", "show", &self.job()])["health"];
            (health["state"] == "failing").then(|| health["reason"].to_string())
        };
        until("the job is failing", BOUND, failure).await.0
    }

    /// Lets the latest job's next run delete this many rows.
    pub(super) fn approve(&self, rows: &str) {
        self.json(0, &["plugin", "keys", "set", &self.job(), "allow", rows]);
    }

    /// The value of one of the latest job's keys.
    pub(super) fn key(&self, name: &str) -> Option<Value> {
        let output = self.output(&["plugin", "keys", "get", &self.job(), name]);
        serde_json::from_slice(&output.stdout).ok()
    }

    /// Runs the latest job, which must be held with this many rows, and delete none of them.
    pub(super) async fn assert_held(&mut self, rows: u64) {
        let before = self.rows("t").await;
        let reason = self.fail().await;
        let command = format!("`aedile approve {}`", self.job());
        assert!(reason.contains(&command), "{reason}");
        assert_eq!(self.key("held").unwrap()["count"], rows, "{reason}");
        assert_eq!(self.rows("t").await, before);
    }

    /// Approves the latest job's hold, and waits for its run to end with this exit code.
    pub(super) fn release(&self, code: i32) {
        self.json(code, &["approve", &self.job(), "--yes", "--wait=3m"]);
    }

    /// Deploys and runs a new job, and returns the number of rows that it reports.
    pub(super) async fn expire(&mut self, changes: &Value) -> u64 {
        self.deploy(0, changes, &["--on-demand"]).await;
        self.run()["request"]["done_items"].as_u64().unwrap()
    }

    /// The gauges of the latest job's first run.
    pub(super) async fn kept(&self) -> Kept {
        let gauges = async || {
            let shown = self.json(0, &["plugin", "show", &self.job()]);
            let gauge = |name| Some(shown["cluster"]["status"]["metrics"][name].as_f64()? as u64);
            Some(Kept {
                protected: gauge("protected_rows")?,
                locked: gauge("locked_rows")?,
                slow: gauge("slow_rows")?,
                unreadable: gauge("unreadable_rows")?,
            })
        };
        until("the job has gauges", BOUND, gauges).await.0
    }

    pub(super) fn cursor(&self) -> Option<Value> {
        self.key("cursor")
    }

    pub(super) fn set_cursor(&self, text: &str) {
        self.json(0, &["plugin", "keys", "set", &self.job(), "cursor", text]);
    }

    /// Runs `plugin test` at a time, with the application's database as the scratch database.
    pub(super) fn test_at(&self, time: &str, changes: &Value) -> Value {
        let config = config(changes);
        let database = format!("--database=app={}", self.app.url());
        let flags = ["--attacks=0", "--at", time, "--plugin-config", &config];
        let test = ["plugin", "test", "row-ttl", "--json", &database];
        binary::json_for(0, &[&test[..], &flags].concat())
    }
}

/// The configuration for the table of [`Fixture::fill`], with changes. A null removes its key.
pub(super) fn config(changes: &Value) -> String {
    // Most tests empty their table, which would need an approval without this limit.
    let mut config = json!({
        "database": "app", "table": "t", "column": "seen", "ttl": "10d", "zone": "UTC",
        "max-delete": "100%",
    });
    let keys = config.as_object_mut().unwrap();
    keys.extend(changes.as_object().unwrap().clone());
    keys.retain(|_, value| !value.is_null());
    config.to_string()
}

/// The blocks of SQL under a heading of the plugin's page.
pub(super) fn documented(heading: &str) -> Vec<String> {
    let page = tools::text("docs/reference/row-ttl.md");
    let (_, rest) = page.split_once(&format!("# {heading}\n")).expect(heading);
    let blocks = rest.split("\n#").next().unwrap().split("```sql\n").skip(1);
    let text = |block: &str| block.split_once("\n```").unwrap().0.to_owned();
    blocks.map(text).collect()
}
