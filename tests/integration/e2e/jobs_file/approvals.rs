//! `apply` and `approve` with a `row-ttl` job that would nearly empty its table.

use aedile_tests_support::binary;
use aedile_tests_support::databases::{Database, Kind, Raw};
use serde_json::{Value, json};

use super::terminal::Terminal;
use super::{GRANT, Project};

const JOB: &str = "row-ttl.sessions";
const INTERVAL: &str = "interval = '1d'";
const ON_DEMAND: &str = "on-demand = true";

/// Exit codes.
const REFUSED: i32 = 2;
const FAILED: i32 = 6;
const CONFLICT: i32 = 11;

/// The sessions, one for each of the last days.
const ROWS: i64 = 300;

fn jobs_file(ttl: &str, schedule: &str) -> String {
    format!(
        "[[job]]\nname = '{JOB}'\nschedule = {{ {schedule} }}\n\
         config = {{ database = 'app', table = 'sessions', column = 'at', ttl = '{ttl}' }}"
    )
}

struct Sessions {
    project: Project,
    raw: Raw,
    _app: Database,
}

impl Sessions {
    async fn new() -> Self {
        let app = Database::create(Kind::Sqlite).await.unwrap();
        let mut raw = app.raw().await.unwrap();
        let table = format!(
            "CREATE TABLE sessions (id INTEGER PRIMARY KEY, at TEXT); \
             CREATE INDEX by_time ON sessions (at); \
             WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s LIMIT {ROWS}) \
             INSERT INTO sessions \
             SELECT n, strftime('%Y-%m-%dT%H:%M:%SZ', 'now', -n || ' days', '+12 hours') FROM s"
        );
        raw.run(&table).await.unwrap();
        let url = app.url();
        let entry = format!("[databases.app]\nurl = {url:?}\nplugins = ['row-ttl.*']");
        Self {
            project: Project::new(Kind::Sqlite, &entry).await,
            raw,
            _app: app,
        }
    }

    fn command(&self, code: i32, args: &[&str]) -> Value {
        self.project.site.command(code, args)
    }

    fn run(&self, code: i32) {
        self.command(code, &["plugin", "run", JOB, "--wait=3m"]);
    }

    fn has_approval(&self) -> bool {
        let keys = self.project.plugin(&["keys", "list", JOB])["keys"].take();
        let mut keys = keys.as_array().unwrap().iter();
        keys.any(|entry| entry["key"] == "approved")
    }

    async fn rows(&mut self) -> i64 {
        let count = "SELECT count(*) FROM sessions";
        self.raw.integers(count).await.unwrap()[0]
    }

    fn apply_on_terminal(&self, file: &str, flags: &str) -> Terminal {
        let file = self.project.write("jobs.toml", file);
        Terminal::start(&self.project, &format!("apply {file} {GRANT} {flags}"))
    }

    /// Confirms a file with a ttl of a week, and waits for the question about its deletion.
    #[track_caller]
    fn await_second_question(&self, schedule: &str, flags: &str) -> Terminal {
        let mut terminal = self.apply_on_terminal(&jobs_file("7d", schedule), flags);
        terminal.question();
        terminal.reply("y");
        let shown = terminal.question();
        assert!(shown.contains(&(ROWS - 7).to_string()), "{shown}");
        terminal
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn apply_with_yes_leaves_the_run_held_until_it_is_approved() {
    let mut sessions = Sessions::new().await;
    let mut node = sessions.project.site.leader("a").await;
    let (file, flags) = (jobs_file("7d", INTERVAL), [GRANT, "--yes", "--wait=3m"]);
    let job = sessions.project.apply(FAILED, &file, &flags)["jobs"][0].take();
    assert_eq!(job["held"]["count"], ROWS - 7, "{job}");
    assert_eq!(job["verdict"]["state"], "failing");
    assert_eq!(sessions.rows().await, ROWS);
    assert_eq!(sessions.command(0, &["status"])["held"][0]["plugin"], JOB);

    let late_row = "INSERT INTO sessions (at) VALUES ('2001-01-01T00:00:00Z')";
    sessions.raw.run(late_row).await.unwrap();
    let approve = ["approve", JOB, "--yes", "--wait=3m"];
    sessions.command(0, &approve);
    assert_eq!(sessions.rows().await, 7);
    assert!(!sessions.has_approval());
    assert_eq!(sessions.command(0, &["status"])["held"], json!([]));
    assert_eq!(node.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_an_older_node_would_not_hold_is_not_deployed() {
    let sessions = Sessions::new().await;
    let project = &sessions.project;
    assert_eq!(project.site.leader("a").await.stop(), Some(0));
    let older = "INSERT INTO aedile_node (node, started_ms, seen_ms, version, applied_idx, status) \
                 VALUES ('older', 0, (unixepoch() + 3600) * 1000, '0.1.5', 0, '{}')";
    let mut metadata = project.site.metadata.raw().await.unwrap();
    metadata.run(older).await.unwrap();

    project.apply(0, &jobs_file("70d", INTERVAL), &[GRANT, "--yes"]);
    let last_row = project.last_row().await;
    project.apply(REFUSED, &jobs_file("7d", INTERVAL), &["--yes"]);
    let slip = r#"{"database": "app", "table": "sessions", "column": "at", "ttl": "7d"}"#;
    let set = ["plugin", "set", JOB, "--plugin-config", slip, "--yes"];
    binary::run_for(
        REFUSED,
        &[&set[..], &[&project.site.config_flag()]].concat(),
    );
    assert_eq!(project.last_row().await, last_row);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approval_does_not_serve_another_selection() {
    let mut sessions = Sessions::new().await;
    let mut node = sessions.project.site.leader("a").await;
    let apply = |ttl| {
        let file = jobs_file(ttl, ON_DEMAND);
        sessions.project.apply(0, &file, &[GRANT, "--yes"]);
    };
    apply("7d");
    sessions.run(FAILED);
    apply("7m");
    let report = sessions.command(FAILED, &["approve", JOB, "--yes", "--wait=3m"]);
    assert_eq!(report["jobs"][0]["held"]["count"], ROWS - 7, "{report}");
    assert_eq!(sessions.rows().await, ROWS);
    let held = sessions.project.plugin(&["show", JOB])["held"].take();
    assert_eq!(held["count"], ROWS);
    assert_eq!([&held["outdated"], &held["approved"]], [false, false]);
    assert_eq!(node.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs `script` from util-linux"]
async fn a_yes_to_the_second_question_of_apply_lets_the_first_run_delete() {
    let mut sessions = Sessions::new().await;
    let mut node = sessions.project.site.leader("a").await;
    let terminal = sessions.await_second_question(INTERVAL, "--wait=3m");
    terminal.answer("y", 0);
    assert_eq!(sessions.rows().await, 7);
    assert!(!sessions.has_approval());
    assert_eq!(node.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs `script` from util-linux"]
async fn an_earlier_hold_does_not_displace_the_approval_of_apply() {
    let mut sessions = Sessions::new().await;
    let mut node = sessions.project.site.leader("a").await;
    let slip = jobs_file("7m", ON_DEMAND);
    sessions.project.apply(0, &slip, &[GRANT, "--yes"]);
    sessions.run(FAILED);
    sessions.await_second_question(ON_DEMAND, "").answer("y", 0);
    let approve = format!("approve {JOB} --yes");
    Terminal::start(&sessions.project, &approve).finish(REFUSED);
    sessions.run(0);
    assert_eq!(sessions.rows().await, 7);
    assert_eq!(node.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs `script` from util-linux"]
async fn apply_approves_nothing_else() {
    let sessions = Sessions::new().await;
    let revision = || sessions.project.plugin(&["show", JOB])["live"]["revision"].take();
    let mut ordinary = sessions.apply_on_terminal(&jobs_file("90d", ON_DEMAND), "");
    ordinary.question();
    ordinary.answer("y", 0);

    let terminal = sessions.await_second_question(ON_DEMAND, "");
    sessions.project.plugin(&["set", JOB, "--cron=@yearly"]);
    terminal.answer("y", CONFLICT);
    assert_eq!((revision(), sessions.has_approval()), (json!(2), false));

    let shown = sessions.await_second_question(ON_DEMAND, "").answer("", 0);
    assert!(shown.contains(&format!("aedile approve {JOB}")), "{shown}");
    assert_eq!((revision(), sessions.has_approval()), (json!(3), false));

    let unasked = sessions.apply_on_terminal(&jobs_file("6d", ON_DEMAND), "--yes");
    unasked.finish(0);
    assert_eq!((revision(), sessions.has_approval()), (json!(4), false));

    sessions.project.plugin(&["disable", JOB]);
    let mut disabled = sessions.apply_on_terminal(&jobs_file("5d", ON_DEMAND), "");
    disabled.question();
    disabled.answer("y", 0);
    assert_eq!((revision(), sessions.has_approval()), (json!(6), false));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs `script` from util-linux"]
async fn approve_asks_and_approves_only_what_it_has_shown() {
    let mut sessions = Sessions::new().await;
    let mut node = sessions.project.site.leader("a").await;
    let hold = |ttl| {
        let file = jobs_file(ttl, ON_DEMAND);
        sessions.project.apply(0, &file, &[GRANT, "--yes"]);
        sessions.run(FAILED);
    };
    let ask = || {
        let mut terminal = Terminal::start(&sessions.project, &format!("approve --wait {JOB}"));
        terminal.question();
        terminal
    };
    hold("9d");
    ask().answer("", REFUSED);
    let terminal = ask();
    hold("7d");
    terminal.answer("y", CONFLICT);
    assert!(!sessions.has_approval());

    let terminal = ask();
    sessions.run(FAILED);
    terminal.answer("y", 0);
    assert_eq!(sessions.rows().await, 7);
    assert_eq!(node.stop(), Some(0));
}
