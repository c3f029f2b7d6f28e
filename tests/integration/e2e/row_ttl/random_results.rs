//! Disturbs runs of `row-ttl` and of a repeating `sql` job at random, and compares what each reports,
//! and its job's health, with the table.

use aedile_tests_support::databases::{Kind, Raw};
use aedile_tests_support::environment::{BOUND, SHORT_TTL};
use aedile_tests_support::wait::until;
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use super::fixture::{Fixture, OLD};

aedile_tests_support::for_each_database!(results_and_health_follow_the_data);

const SQL_JOB: &str = "sql.expiry";
/// The rows that no job may delete. They are numbered from 1, and the others follow.
const FRESH_ROWS: u64 = 50;
const RUNS: usize = 4;
const EXPIRED: &str = "SELECT count(*) FROM t WHERE n > 50";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disturbance {
    Pause,
    AddColumn,
    /// Swaps the table out and back in.
    Rename,
    Disable,
    Crash,
}

const DISTURBANCES: [Disturbance; 5] = [
    Disturbance::Pause,
    Disturbance::AddColumn,
    Disturbance::Rename,
    Disturbance::Disable,
    Disturbance::Crash,
];

#[derive(Clone, Debug)]
struct Case {
    rows: u64,
    /// Whether the job is failing before the run, because its table was missing a column.
    is_failing: bool,
    disturbances: Vec<Disturbance>,
}

fn cases() -> impl Strategy<Value = Case> {
    let disturbances = proptest::sample::subsequence(&DISTURBANCES[..], 0..=3).prop_shuffle();
    (400..700_u64, any::<bool>(), disturbances).prop_map(|(rows, is_failing, disturbances)| Case {
        rows,
        is_failing,
        disturbances,
    })
}

/// One requested run.
struct Trial<'a> {
    fixture: &'a mut Fixture,
    job: &'a str,
    request: String,
}

impl Trial<'_> {
    fn shown(&self) -> Value {
        self.fixture.json(0, &["runs", "show", &self.request])["request"].take()
    }

    fn has_ended(&self) -> bool {
        !self.shown()["ended"].is_null()
    }

    /// Waits until the run has deleted another row, unless it ends first.
    async fn until_progress(&self) {
        let mut raw = Raw::connect(&self.fixture.url).await.unwrap();
        let before = raw.integers(EXPIRED).await.unwrap();
        let has_advanced = async || {
            (raw.integers(EXPIRED).await.unwrap() < before || self.has_ended()).then_some(())
        };
        until("the run deletes", BOUND, has_advanced).await;
    }

    /// Pauses the run, unless it ends first, and returns its job's health during the pause.
    async fn pause(&mut self) -> Value {
        self.fixture.sql("UPDATE flag SET n = 1").await;
        let is_paused = async || {
            (self.shown()["waits_for"]["kind"] == "pause" || self.has_ended()).then_some(())
        };
        until("the run is paused", BOUND, is_paused).await;
        let health = health(self.fixture, self.job);
        self.fixture.sql("UPDATE flag SET n = 0").await;
        health
    }

    async fn disturb(&mut self, disturbance: Disturbance, case: &Case) {
        let (fixture, job) = (&mut *self.fixture, self.job);
        match disturbance {
            Disturbance::Pause if job == SQL_JOB => {}
            Disturbance::Pause => {
                let health = self.pause().await;
                assert!(case.is_failing || health["alerting"] == false, "{health}");
            }
            Disturbance::AddColumn => {
                fixture.sql("ALTER TABLE t ADD COLUMN extra int").await;
                fixture.sql("ALTER TABLE t DROP COLUMN extra").await;
            }
            Disturbance::Rename => rename(fixture).await,
            Disturbance::Disable => {
                fixture.json(0, &["plugin", "disable", job]);
                fixture.json(0, &["plugin", "enable", job]);
            }
            Disturbance::Crash => {
                fixture.leader.take().unwrap().crash();
                fixture.lead().await;
            }
        }
    }
}

/// The table has its name before and after. On MariaDB, the statement first waits for a reader.
async fn rename(fixture: &mut Fixture) {
    if fixture.kind() != Kind::Mariadb {
        let swap = "BEGIN; ALTER TABLE t RENAME TO aside; ALTER TABLE aside RENAME TO t; COMMIT";
        return fixture
            .sql(&swap.replace("BEGIN", begin(fixture.kind())))
            .await;
    }
    let mut reader = Raw::connect(&fixture.url).await.unwrap();
    reader.run("BEGIN; SELECT count(*) FROM t").await.unwrap();
    let read = reader.run("SELECT SLEEP(3); COMMIT");
    let (read, ()) = tokio::join!(read, fixture.sql("RENAME TABLE t TO aside, aside TO t"));
    read.unwrap();
}

fn begin(kind: Kind) -> &'static str {
    match kind {
        Kind::Sqlite => "BEGIN IMMEDIATE",
        _ => "BEGIN",
    }
}

fn health(fixture: &Fixture, job: &str) -> Value {
    fixture.json(0, &["plugin", "show", job])["health"].take()
}

async fn until_state(fixture: &Fixture, job: &str, state: &str) {
    let has_state = async || (health(fixture, job)["state"] == state).then_some(());
    until(&format!("the job is {state}"), BOUND, has_state).await;
}

/// The rows that a summary reports, and whether it gives them as a lower bound.
fn reported(summary: &str) -> (u64, bool) {
    let counts = summary.split("; ").filter_map(|clause| {
        let (before, _) = clause.split_once(" row")?;
        let is_count = before.contains("deleted") || before.contains("changed");
        let digits: String = before.chars().filter(char::is_ascii_digit).collect();
        digits.parse::<u64>().ok().filter(|_| is_count)
    });
    (counts.sum(), summary.contains("at least"))
}

async fn check_run(fixture: &mut Fixture, job: &str, case: &Case) {
    let numbers = fixture.numbers(case.rows);
    let fill = format!("INSERT INTO t (n, seen) SELECT n + {FRESH_ROWS}, {OLD} FROM {numbers}");
    fixture.sql(&fill).await;
    if case.is_failing {
        (fixture.sql("ALTER TABLE t RENAME COLUMN seen TO lost")).await;
        fixture.json(6, &["plugin", "run", job, "--wait=3m"]);
        until_state(fixture, job, "failing").await;
        (fixture.sql("ALTER TABLE t RENAME COLUMN lost TO seen; UPDATE flag SET n = 1")).await;
    }
    let queued = fixture.json(0, &["plugin", "run", job]);
    let request = queued["request"]["id"].as_str().unwrap().to_owned();
    let mut trial = Trial {
        fixture,
        job,
        request,
    };
    if case.is_failing && job != SQL_JOB {
        assert_eq!(trial.pause().await["state"], "failing", "{case:?}");
    }
    for disturbance in &case.disturbances {
        trial.until_progress().await;
        trial.disturb(*disturbance, case).await;
    }
    let request = trial.request;
    let result = fixture.json(0, &["runs", "show", &request, "--wait=3m"]);
    fixture.sql("UPDATE flag SET n = 0").await;
    assert_eq!(fixture.rows("t").await.len() as u64, FRESH_ROWS, "{case:?}");
    until_state(fixture, job, "ok").await;

    let (run, context) = (&result["run"], format!("{job}, {case:?}: {result}"));
    let (summary, totals) = (run["summary"].as_str().unwrap(), &run["totals"]);
    let changed = totals["changed_rows"].as_u64().unwrap();
    let may_lose_count = |disturbance: &Disturbance| {
        matches!(disturbance, Disturbance::Crash | Disturbance::Disable)
    };
    for (count, is_bound) in [reported(summary), (changed, totals["at_least"] == true)] {
        assert!(
            count == case.rows || (is_bound && count < case.rows),
            "{context}"
        );
        assert!(
            !is_bound || case.disturbances.iter().any(may_lose_count),
            "{context}"
        );
    }
    let listed = fixture.json(0, &["runs", "--plugin", job, "--all"]);
    let entries = listed["runs"].as_array().unwrap().iter();
    let own: Vec<_> = entries
        .filter(|entry| entry["run_id"] == run["run_id"])
        .collect();
    assert_eq!(own[0]["summary"], summary, "{context}");
    let unfailed = own.iter().filter(|entry| entry["failed"] == false);
    assert!(unfailed.count() <= 1 + case.disturbances.len(), "{own:?}");
}

async fn results_and_health_follow_the_data(kind: Kind) {
    let mut fixture = Fixture::new(kind).await;
    let url = fixture.app.url();
    let entry = format!("[databases.same]\nurl = {url:?}\nplugins = ['sql.*']");
    fixture.configure(&format!("ttl = '{SHORT_TTL}'"), &url, &entry);
    fixture.fill(FRESH_ROWS, "false").await;
    (fixture.sql("CREATE TABLE flag (n int); INSERT INTO flag VALUES (0)")).await;
    let pausing = json!({"pause-while": "SELECT max(n) > 0 FROM flag", "rate-limit": 100});
    fixture.deploy(0, &pausing, &["--on-demand"]).await;
    let oldest = format!("SELECT min(n) FROM t WHERE seen = {OLD}");
    let repeating = json!({
        "database": "same", "mode": "repeat",
        "statements": [format!("DELETE FROM t WHERE n = ({oldest})")],
    });
    let deploy = [
        "plugin",
        "deploy",
        "sql",
        "--instance=expiry",
        "--on-demand",
    ];
    let flags = [
        "--grant=state,commands.put-kv,sql.execute",
        "--limit=wall=8s",
        "--idempotent",
    ];
    let config = ["--plugin-config", &repeating.to_string()];
    fixture.json(0, &[&deploy[..], &flags, &config].concat());

    let mut runner = TestRunner::deterministic();
    for job in [&fixture.job(), SQL_JOB] {
        for number in 0..RUNS {
            let mut case = cases().new_tree(&mut runner).unwrap().current();
            // The first run meets every disturbance that must leave its count exact.
            if number == 0 {
                case.disturbances = DISTURBANCES[..3].to_vec();
            } else if number == 1 {
                case.disturbances = DISTURBANCES[3..].to_vec();
            }
            check_run(&mut fixture, job, &case).await;
        }
    }
}
