//! The key `pause-while`, and the manual's queries for it.

use aedile_tests_support::databases::{Cluster, Durability, Kind, Raw};
use aedile_tests_support::environment::{BOUND, SHORT_TTL};
use aedile_tests_support::proxy::Proxy;
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

use super::fixture::{Fixture, REFUSED, documented};

aedile_tests_support::for_each_database!(
    a_run_waits_at_its_start_and_midway,
    only_a_query_for_one_boolean_is_accepted,
    the_documented_office_hours_end_at_six,
);
aedile_tests_support::for_each_server!(
    a_run_waits_for_a_replica_whose_replay_is_stopped,
    only_a_long_outage_during_a_pause_is_a_failure,
);

const QUERY: &str = "SELECT max(n) > 0 FROM flag";

impl Fixture {
    /// Waits until a tick has stored that the run is paused, and returns that record.
    async fn until_paused(&self) -> Value {
        let paused = async || self.key("pause");
        until("the run is paused", BOUND, paused).await.0
    }

    /// Waits until the paused run has noted an outage, or its end.
    async fn until_outage_is(&self, is_noted: bool) {
        let agrees = async || {
            let pause = self.key("pause")?;
            (pause["unavailable_since"].is_i64() == is_noted).then_some(())
        };
        until("the run notes the database's state", BOUND, agrees).await;
    }

    /// Makes the next leader find that the run has been paused for five minutes.
    async fn prolong_pause(&mut self) {
        let mut pause = self.until_paused().await;
        self.leader.take().unwrap().crash();
        for field in ["null_since", "unavailable_since", "count_at"] {
            pause[field] = json!(pause[field].as_i64().map(|time| time - 5 * 60_000));
        }
        let set = ["plugin", "keys", "set", &self.job(), "pause"];
        self.json(0, &[&set[..], &[&pause.to_string()]].concat());
        self.lead().await;
    }

    /// Waits until the latest job has had two more ticks.
    async fn until_checked_again(&self) {
        let ticks = || {
            self.json(0, &["plugin", "show", &self.job()])["cluster"]["status"]["ticks"].as_u64()
        };
        let before = ticks().unwrap_or(0);
        until("further ticks", BOUND, async || {
            ticks().filter(|ticks| *ticks > before + 1)
        })
        .await;
    }

    /// Deploys a job whose ticks are short.
    async fn deploy_pausing(&mut self, changes: &Value) {
        self.deploy(0, changes, &["--on-demand", "--limit=wall=6s"])
            .await;
    }
}

async fn with_flag(kind: Kind, rows: u64) -> Fixture {
    let mut fixture = Fixture::new(kind).await;
    fixture.configure(&format!("ttl = '{SHORT_TTL}'"), &fixture.app.url(), "");
    fixture.fill(rows, "true").await;
    (fixture.sql("CREATE TABLE flag (n int); INSERT INTO flag VALUES (1)")).await;
    fixture
}

async fn a_run_waits_at_its_start_and_midway(kind: Kind) {
    let mut fixture = with_flag(kind, 100_000).await;
    // At this rate, the backlog outlasts the test.
    let job = json!({"pause-while": QUERY, "rate-limit": 20});
    fixture.deploy_pausing(&job).await;
    let request = fixture.request();
    fixture.until_paused().await;
    let count = "SELECT count(*) FROM t";
    assert_eq!(fixture.number(count).await, 100_000);

    fixture.sql("UPDATE flag SET n = 0").await;
    let is_deleting = |cursor: &Value| cursor["deleted"].as_u64() > Some(0);
    until("it deletes", BOUND, async || {
        fixture.cursor().filter(is_deleting)
    })
    .await;
    // The answer is now null.
    fixture.sql("UPDATE flag SET n = NULL").await;
    fixture.until_paused().await;
    let remaining = fixture.number(count).await;
    fixture.until_checked_again().await;
    assert_eq!(fixture.number(count).await, remaining);

    fixture
        .sql("DELETE FROM t WHERE n > 0; UPDATE flag SET n = 0")
        .await;
    fixture.finish(0, &request);
}

#[tokio::test]
async fn a_long_pause_is_no_result_and_keeps_an_approval() {
    let mut fixture = with_flag(Kind::Sqlite, 10).await;
    let job = json!({"pause-while": QUERY, "max-delete": 1});
    fixture.deploy_pausing(&job).await;
    fixture.approve("10");
    let request = fixture.request();
    fixture.prolong_pause().await;
    let waiting = fixture.json(REFUSED, &["runs", "show", &request, "--wait=5s"]);
    assert_eq!(waiting["outcome"], "timed-out");
    let shown = fixture.json(0, &["plugin", "show", &fixture.job()]);
    assert_eq!(shown["health"]["state"], "new");
    assert_eq!(fixture.rows("t").await.len(), 10);

    fixture.sql("UPDATE flag SET n = 0").await;
    fixture.finish(0, &request);
    assert!(fixture.rows("t").await.is_empty());
    assert_eq!(fixture.key("pause"), None);
}

#[tokio::test]
async fn a_null_that_lasts_fails_the_run() {
    let mut fixture = with_flag(Kind::Sqlite, 10).await;
    fixture.sql("DELETE FROM flag").await;
    fixture.deploy_pausing(&json!({"pause-while": QUERY})).await;
    let request = fixture.request();
    fixture.prolong_pause().await;
    assert!(fixture.finish(REFUSED, &request).contains("coalesce"));
    assert_eq!(fixture.rows("t").await.len(), 10);
    let decided = json!({"pause-while": "SELECT coalesce(max(n) > 0, false) FROM flag"});
    assert_eq!(fixture.expire(&decided).await, 10);
}

#[tokio::test]
async fn a_trigger_that_arrives_during_a_pause_does_not_bypass_the_archive() {
    let mut fixture = with_flag(Kind::Sqlite, 10).await;
    fixture.add_trigger("false", "false").await;
    (fixture.sql("CREATE TABLE old AS SELECT * FROM t LIMIT 0")).await;
    let job = json!({"pause-while": QUERY, "archive": "old", "where": "n < 5"});
    fixture.deploy_pausing(&job).await;
    let request = fixture.request();
    fixture.until_paused().await;
    fixture
        .sql(
            "CREATE TRIGGER more AFTER INSERT ON audit BEGIN DELETE FROM t WHERE n > 5; END;
             UPDATE flag SET n = 0",
        )
        .await;
    assert!(fixture.finish(REFUSED, &request).contains("`archive`"));
    assert_eq!(fixture.rows("t").await.len(), 10);
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn a_paused_run_holds_no_connection() {
    let mut fixture = with_flag(Kind::Postgres, 10).await;
    fixture.deploy_pausing(&json!({"pause-while": QUERY})).await;
    let request = fixture.request();
    fixture.until_paused().await;
    // Each check has a session of its own, so an older one would have outlasted a check.
    let since = "SELECT (extract(epoch FROM clock_timestamp()) * 1e6)::bigint";
    let since = fixture.number(since).await;
    fixture.until_checked_again().await;
    let older = format!(
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() \
         AND backend_type = 'client backend' AND pid <> pg_backend_pid() \
         AND extract(epoch FROM backend_start) * 1e6 < {since}"
    );
    assert_eq!(fixture.number(&older).await, 0);
    fixture.sql("UPDATE flag SET n = 0").await;
    fixture.finish(0, &request);
    assert!(fixture.rows("t").await.is_empty());
}

#[tokio::test]
async fn the_limits_apply_to_a_run_that_has_paused() {
    let mut fixture = with_flag(Kind::Sqlite, 10).await;
    let job = json!({"pause-while": QUERY, "max-delete": 1, "max-overdue": "1d"});
    fixture.deploy_pausing(&job).await;
    let request = fixture.request();
    fixture.prolong_pause().await;
    assert!(fixture.finish(REFUSED, &request).contains("`max-overdue`"));

    let request = fixture.request();
    fixture.until_paused().await;
    fixture.sql("UPDATE flag SET n = 0").await;
    assert!(fixture.finish(REFUSED, &request).contains("`max-delete`"));
    assert_eq!(fixture.rows("t").await.len(), 10);
}

async fn only_a_query_for_one_boolean_is_accepted(kind: Kind) {
    let mut fixture = with_flag(kind, 3).await;
    for query in [
        "SELECT n > 0 FROM missing",
        "SELECT n > 0 FROM t",
        "SELECT n > 0 FROM t WHERE n < 0",
        "SELECT true, true",
        "SELECT count(*) FROM t",
        "SELECT 'false'",
        "DELETE FROM t RETURNING true",
        "SELECT true; DELETE FROM t",
    ] {
        (fixture.assert_refused(&json!({"pause-while": query}), "pause-while")).await;
    }
    let job = json!({"pause-while": format!("{QUERY};")});
    assert!(fixture.preview(&job).await.contains("would wait"));
    fixture.deploy(0, &job, &["--on-demand"]).await;
    fixture.sql("DROP TABLE flag").await;
    assert!(fixture.fail().await.contains("`pause-while`"));
    assert_eq!(fixture.rows("t").await.len(), 3);
}

async fn the_documented_office_hours_end_at_six(kind: Kind) {
    let mut fixture = with_flag(kind, 3).await;
    let (block, clock, literal) = match kind {
        Kind::Postgres => (0, "now()", "timestamptz 'TIME Europe/Berlin'"),
        Kind::Mariadb => (
            1,
            "UTC_TIMESTAMP()",
            "CONVERT_TZ('TIME', 'SYSTEM', '+00:00')",
        ),
        Kind::Sqlite => (2, "'now'", "datetime('TIME', 'utc')"),
    };
    let query = &documented("Office hours")[block];
    let preview = fixture.preview(&json!({"pause-while": query})).await;
    assert!(!preview.contains("null"), "{preview}");
    // 4 January 2027 is a Monday.
    for (time, is_paused) in [
        ("2027-01-03 12:00:00", false),
        ("2027-01-04 07:59:59", false),
        ("2027-01-04 08:00:00", true),
        ("2027-01-08 17:59:59", true),
        ("2027-01-08 18:00:00", false),
        ("2027-01-09 12:00:00", false),
    ] {
        let query = query.replace(clock, &literal.replace("TIME", time));
        let preview = fixture.preview(&json!({"pause-while": query})).await;
        assert_eq!(
            preview.contains("would wait"),
            is_paused,
            "{time}: {preview}"
        );
    }
}

async fn a_run_waits_for_a_replica_whose_replay_is_stopped(kind: Kind) {
    let mut primary = Cluster::with_durability(kind, Durability::Relaxed)
        .await
        .unwrap();
    let replica = primary.replica().await.unwrap();
    let mut fixture = Fixture::on(&primary, kind).await;
    fixture.fill(100, "true").await;

    let (job, stop, resume) = if kind == Kind::Postgres {
        (fixture.sql("CREATE ROLE jobs LOGIN; GRANT SELECT, DELETE ON t TO jobs")).await;
        fixture.configure("", &primary.url("app").replace("postgres@", "jobs@"), "");
        let query = documented("Replica lag on PostgreSQL")[0].replace("'30 s'", "'1 s'");
        let job = json!({"pause-while": query});
        (fixture.assert_refused_for(&job, "pause-while", "denied")).await;
        fixture.sql("GRANT pg_monitor TO jobs").await;
        (
            job,
            "SELECT pg_wal_replay_pause()",
            "SELECT pg_wal_replay_resume()",
        )
    } else {
        let blocks = documented("Replica lag on MariaDB");
        fixture.sql(&blocks[0]).await;
        let entry = format!(
            "[databases.replica]\nurl = {:?}\nplugins = ['row-ttl.*']",
            replica.url("app")
        );
        fixture.configure("", &primary.url("app"), &entry);
        let query = blocks[1].replace("30 SECOND", "3 SECOND");
        let job = json!({"pause-while": query, "pause-database": "replica"});
        (job, "STOP SLAVE SQL_THREAD", "START SLAVE SQL_THREAD")
    };
    let is_replicated = async || {
        let mut raw = Raw::connect(&replica.url("app")).await.ok()?;
        let table = if kind == Kind::Postgres {
            "t"
        } else {
            "heartbeat"
        };
        raw.run(&format!("SELECT 1 FROM {table}")).await.ok()?;
        Some(raw)
    };
    let (mut follower, _) = until("the replica has the tables", BOUND, is_replicated).await;
    fixture.deploy_pausing(&job).await;

    follower.run(stop).await.unwrap();
    let lags = async || {
        fixture.sql("UPDATE t SET n = n WHERE n = 1").await;
        fixture
            .preview(&job)
            .await
            .contains("would wait")
            .then_some(())
    };
    until("the replica lags", BOUND, lags).await;
    let request = fixture.request();
    fixture.until_paused().await;
    assert_eq!(fixture.rows("t").await.len(), 100);

    follower.run(resume).await.unwrap();
    fixture.finish(0, &request);
    assert!(fixture.rows("t").await.is_empty());
}

async fn only_a_long_outage_during_a_pause_is_a_failure(kind: Kind) {
    let mut fixture = with_flag(kind, 10).await;
    let (mut proxy, url) = Proxy::of_commits(&fixture.app).await.unwrap();
    fixture.configure(&format!("ttl = '{SHORT_TTL}'"), &url, "");
    fixture.deploy_pausing(&json!({"pause-while": QUERY})).await;
    let request = fixture.request();
    fixture.until_paused().await;

    proxy.refuse().await;
    fixture.until_outage_is(true).await;
    proxy.accept().await.unwrap();
    fixture.until_outage_is(false).await;
    assert_eq!(fixture.json(0, &["runs", "--failed"])["runs"], json!([]));
    let shown = fixture.json(0, &["plugin", "show", &fixture.job()]);
    assert_eq!(shown["health"]["state"], "new");

    proxy.refuse().await;
    fixture.until_outage_is(true).await;
    fixture.prolong_pause().await;
    fixture.until_failing().await;
    assert_eq!(fixture.rows("t").await.len(), 10);
    fixture.sql("UPDATE flag SET n = 0").await;
    proxy.accept().await.unwrap();
    fixture.finish(0, &request);
    assert!(fixture.rows("t").await.is_empty());
}
