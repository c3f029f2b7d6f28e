//! Runs the same statements through a database's own client and through the job `sql`, each on its
//! own copy of a database, and compares what they report and what they leave.

mod client;
mod logins;
mod mysql;
mod postgres;
mod sqlite;

use std::fmt::Write as _;
use std::fs;
use std::process::{Command, Output, Stdio};

use aedile_tests_support::binary;
use aedile_tests_support::databases::{Kind, Raw};
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::ledger::Site;
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

use self::client::Client;

const MANUAL: &str = include_str!("../../../../../docs/reference/sql.md");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Clean,
    Warning,
    Error,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Transaction,
    Autocommit,
}

/// One row of the table. Its defaults are a direct connection to a quiet database.
#[derive(Clone, Copy, Debug)]
struct Case {
    statements: &'static [&'static str],
    mode: Mode,
    /// What an administrator runs first, after the schema. `{database}` stands for its name.
    setup: &'static str,
    /// The URL's parameters.
    parameters: &'static str,
    route: Route,
    /// A query of the application, whose transaction stays open meanwhile.
    beside: Option<&'static str>,
    /// What the client reports.
    outcome: Outcome,
    /// The start of the manual's row about the difference, and what the job reports instead.
    differs: Option<(&'static str, Outcome)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Direct,
    Pooler,
    /// A URL with a login and no host.
    Socket,
}

const fn together(statements: &'static [&'static str]) -> Case {
    Case {
        statements,
        mode: Mode::Transaction,
        setup: "",
        parameters: "",
        route: Route::Direct,
        beside: None,
        outcome: Outcome::Clean,
        differs: None,
    }
}

const fn one_by_one(statements: &'static [&'static str]) -> Case {
    Case {
        mode: Mode::Autocommit,
        ..together(statements)
    }
}

impl Case {
    fn after(self, setup: &'static str) -> Self {
        Self { setup, ..self }
    }

    fn with(self, parameters: &'static str) -> Self {
        Self { parameters, ..self }
    }

    fn through(self, route: Route) -> Self {
        Self { route, ..self }
    }

    fn beside(self, query: &'static str) -> Self {
        let beside = Some(query);
        Self { beside, ..self }
    }

    fn gives(self, outcome: Outcome) -> Self {
        Self { outcome, ..self }
    }

    fn except(self, row: &'static str, job: Outcome) -> Self {
        let differs = Some((row, job));
        Self { differs, ..self }
    }
}

/// A database that is ready for a case.
struct Target {
    /// An administrator's URL.
    admin: String,
    /// The URL under test.
    url: String,
}

/// A case, with the client's database and the job's.
type Pair = (Case, [Target; 2]);

async fn compare(client: Client, pairs: &[Pair]) {
    let mut config = String::new();
    for (number, (_, [_, target])) in pairs.iter().enumerate() {
        let url = &target.url;
        writeln!(
            config,
            "[databases.d{number}]\nurl = {url:?}\nplugins = ['sql.*']"
        )
        .unwrap();
    }
    let site = Site::new(Kind::Sqlite, &config).await;
    site.command(0, &["run", "--standalone", "--until-idle"]);
    let mut faults = String::new();
    for (number, (case, [by_hand, by_job])) in pairs.iter().enumerate() {
        let typed = run(client, case, by_hand, client.command(&by_hand.url, case)).await;
        let (outcome, said) = run_job(client, &site, number, case, by_job).await;
        let expected = (client.outcome(&typed), client.dump(&by_hand.admin));
        let found = (outcome, client.dump(&by_job.admin));
        let is_right = expected.0 == case.outcome
            && match case.differs {
                None => found == expected,
                Some((row, job)) => {
                    found != expected && found.0 == job && MANUAL.contains(&format!("\n| {row}"))
                }
            };
        if !is_right {
            let outcomes = (expected.0, found.0);
            let lines = (
                only_in(&expected.1, &found.1),
                only_in(&found.1, &expected.1),
            );
            writeln!(
                faults,
                "{case:?}\n{outcomes:?} {lines:?}\n{typed:?}\n{said}\n"
            )
            .unwrap();
        }
    }
    assert!(faults.is_empty(), "{faults}");
}

fn only_in<'a>(dump: &'a str, other: &str) -> Vec<&'a str> {
    let is_missing = |line: &&str| !other.lines().any(|known| known == *line);
    dump.lines().filter(is_missing).take(5).collect()
}

/// Deploys and runs the job. A refusal by the preflight is an error too.
async fn run_job(
    client: Client,
    site: &Site,
    number: usize,
    case: &Case,
    target: &Target,
) -> (Outcome, String) {
    let (name, flag) = (format!("sql.j{number}"), site.config_flag());
    let file = tempfile::NamedTempFile::new().unwrap();
    let job = format!(
        "[[job]]\nname = '{name}'\nschedule.interval = '1h'\n\
         config = {{ database = 'd{number}', mode = '{}', statements = {} }}",
        format!("{:?}", case.mode).to_lowercase(),
        json!(case.statements)
    );
    fs::write(&file, job).unwrap();
    let path = file.path().to_str().unwrap();
    let applied = binary::run(&["apply", path, "--yes", "--grant=sql.execute", &flag]);
    if !applied.status.success() {
        let said = format!("{applied:?}");
        assert!(said.contains(": statement "), "{said}");
        return (Outcome::Error, said);
    }
    let mut pass = binary::unconfigured(binary::path());
    pass.args(["run", "--until-idle", "--admin=off", "--only", &name, &flag]);
    let output = run(client, case, target, pass).await;
    let id = site.command(0, &["runs", "--plugin", &name])["runs"][0]["id"].to_string();
    let entry = site.command(0, &["runs", "show", &id]);
    let outcome = match (output.status.code(), &entry["detail"]["sql_warnings"]) {
        (Some(0), Value::Null) => Outcome::Clean,
        (Some(0), _) => Outcome::Warning,
        (Some(6), _) => Outcome::Error,
        _ => panic!("{output:?}"),
    };
    (outcome, entry.to_string())
}

/// Runs a command. The application's transaction ends once a statement has waited for it for
/// twice the default lock timeout, by the server's clock.
async fn run(client: Client, case: &Case, target: &Target, mut command: Command) -> Output {
    command.stdin(Stdio::null());
    let Some(query) = case.beside else {
        return command.output().unwrap();
    };
    let mut application = Raw::connect(&target.admin).await.unwrap();
    let mut observer = Raw::connect(&target.admin).await.unwrap();
    application.run(client.begin_snapshot()).await.unwrap();
    application.run(query).await.unwrap();
    let piped = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = piped.spawn().unwrap();
    until("the end or a long wait", BOUND, async || {
        let waits = observer.integers(client.long_waits()).await.unwrap()[0];
        (waits > 0 || child.try_wait().unwrap().is_some()).then_some(())
    })
    .await;
    application.run("COMMIT").await.unwrap();
    child.wait_with_output().unwrap()
}
