//! Runs `expire-rows` as a process, on an application's SQLite database.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use aedile_ops::runs::{RunTarget, follow_request};
use aedile_ops::{Author, Cluster, Deploy, ErrorKind, HealthState};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rusqlite::Connection;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

const BOUND: Duration = Duration::from_secs(300);
const JOB: &str = "row-ttl.example";

/// A directory with a store, and a table of sessions of which only the second has not expired.
struct Application {
    directory: TempDir,
    database: Connection,
}

impl Application {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        std::fs::create_dir(directory.path().join("store")).expect("a store");
        let database = Connection::open(directory.path().join("app.db")).expect("a database");
        let schema = "CREATE TABLE sessions (id INTEGER PRIMARY KEY, seen DATETIME);
            INSERT INTO sessions VALUES (1, datetime('now', '-31 days')),
                (2, datetime('now', '-29 days')), (3, datetime('now', '-400 days'))";
        database.execute_batch(schema).expect("a table");
        Self {
            directory,
            database,
        }
    }

    fn url(&self, scheme: &str, name: &str) -> String {
        format!("{scheme}{}", self.directory.path().join(name).display())
    }

    fn cluster(&self) -> Cluster {
        Cluster::new(self.url("sqlite:", "meta.db").parse().expect("a URL"))
    }

    fn start(&self, column: &str, ttl: &str) -> Child {
        Command::new(env!("CARGO_BIN_EXE_expire-rows"))
            .args([
                self.url("sqlite:", "meta.db"),
                self.url("file://", "store"),
                self.url("sqlite:", "app.db"),
            ])
            .args(["sessions", column, ttl])
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("the program starts")
    }

    fn sessions(&self) -> String {
        let query = "SELECT group_concat(id) FROM sessions";
        self.database
            .query_row(query, [], |row| row.get(0))
            .expect("the ids")
    }
}

async fn bounded<T>(work: impl Future<Output = T>) -> T {
    let clock: SharedClock = Arc::new(SystemClock);
    clock.timeout(BOUND, work).await.expect("an end in time")
}

/// Waits until the program reports a successful run.
async fn await_success(program: &mut Child) {
    let mut lines = BufReader::new(program.stdout.as_mut().expect("its output")).lines();
    let success = format!("{JOB} is ok");
    bounded(async { while lines.next_line().await.expect("text").expect("a line") != success {} })
        .await;
}

async fn exit_code(mut program: Child) -> Option<i32> {
    let status = bounded(program.wait()).await;
    status.expect("an exit status").code()
}

async fn stop(program: Child) {
    let id = program.id().and_then(|id| i32::try_from(id).ok());
    kill(Pid::from_raw(id.expect("a process id")), Signal::SIGTERM).expect("a signal");
    assert_eq!(exit_code(program).await, Some(0));
}

#[tokio::test]
async fn a_mistake_deletes_nothing_and_the_corrected_job_expires_rows() {
    let application = Application::new();
    let misspelt = application.start("misspelt", "30d");
    assert_eq!(exit_code(misspelt).await, Some(1));
    assert_eq!(application.sessions(), "1,2,3");

    let mut program = application.start("seen", "30d");
    await_success(&mut program).await;
    assert_eq!(application.sessions(), "2");
    stop(program).await;

    let jobs = application.cluster().job_health().await.expect("the jobs");
    let job = jobs.iter().find(|job| job.plugin == JOB);
    assert_eq!(job.map(|job| job.state), Some(HealthState::Ok), "{jobs:?}");
}

#[tokio::test]
async fn a_restart_does_not_run_the_previous_configuration() {
    let application = Application::new();
    let mut program = application.start("seen", "30d");
    await_success(&mut program).await;
    stop(program).await;

    let insert = "INSERT INTO sessions VALUES
        (4, datetime('now', '-31 days')), (5, datetime('now', '-400 days'))";
    application.database.execute_batch(insert).expect("rows");
    // The request makes the job due as soon as a node leads.
    let (cluster, author) = (application.cluster(), Author::new("test", ""));
    let queued = follow_request(
        &cluster,
        RunTarget::New {
            plugin: JOB,
            input: None,
            author: &author,
            force: false,
        },
        Duration::ZERO,
        &|_| {},
    )
    .await;
    queued.expect("a request");

    let misspelt = application.start("misspelt", "365d");
    assert_eq!(exit_code(misspelt).await, Some(1));
    assert_eq!(application.sessions(), "2,4,5");

    let mut program = application.start("seen", "365d");
    await_success(&mut program).await;
    let served = follow_request(
        &cluster,
        RunTarget::New {
            plugin: JOB,
            input: None,
            author: &author,
            force: false,
        },
        BOUND,
        &|_| {},
    )
    .await;
    served.expect("a run");
    stop(program).await;
    assert_eq!(application.sessions(), "2,4");
}

#[test]
fn only_a_built_in_job_with_a_valid_instance_can_be_named() {
    for (job, instance) in [
        ("rowttl", "a"),
        ("cleaner", "a"),
        ("row-ttl", ""),
        ("sql", "A b"),
    ] {
        let error = Deploy::builtin(job, instance).expect_err(job);
        assert_eq!(error.kind(), ErrorKind::Invalid, "{job}.{instance}");
    }
}
