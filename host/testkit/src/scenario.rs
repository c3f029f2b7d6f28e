//! The inputs and the report of `plugin test`.

use aedile_control::model::not_exercised::NotExercised;
use aedile_outbound::TestSecrets;
use serde::Serialize;

use super::Trial;
use super::records::TestRecords;
use super::responses::TestResponses;
use super::scratch::ScratchDatabases;

/// What a test gives a plugin besides the captured state.
#[derive(Clone, Debug, Default)]
pub struct Scenario {
    /// The run's input, as JSON text.
    pub input: Option<String>,
    /// The records of its streams.
    pub records: Option<TestRecords>,
    /// The responses to its HTTP requests.
    pub responses: Option<TestResponses>,
    /// The values of its secrets.
    pub secrets: Option<TestSecrets>,
    /// The databases that its SQL runs on.
    pub databases: Option<ScratchDatabases>,
    /// The number of scheduled ticks after which it need not have converged.
    pub ticks: Option<usize>,
    /// The name of the instance that it runs as.
    pub name: Option<String>,
}

/// The report of a test.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TestReport {
    /// Its ticks, their effects and the idempotency checks.
    #[serde(flatten)]
    pub trial: Trial,
    /// The last lines that the plugin printed or logged in the baseline run.
    pub output: Vec<PrintedLine>,
    /// What the test had no data for.
    pub not_exercised: Vec<NotExercised>,
    /// The requests that had no scripted response.
    pub unscripted_requests: Vec<String>,
    /// What it did to its scratch databases, if it had any.
    pub sql: Option<SqlReport>,
}

/// What a test did to its scratch databases.
#[derive(Clone, Debug, Serialize)]
pub struct SqlReport {
    /// The rows that the baseline run changed.
    pub changed_rows: u64,
    /// Whether a database is on a server. It cannot be reset, so no faults are injected.
    pub keeps_changes: bool,
    /// Absent if the baseline run failed, or no checks were asked for.
    pub repeat: Option<Repeat>,
}

/// The baseline's ticks once more, from the same state, on the databases as they have left them.
#[derive(Clone, Debug, Serialize)]
pub struct Repeat {
    /// The rows that they changed again.
    pub changed_rows: u64,
    /// The start of each write that they executed, without duplicates.
    pub statements: Vec<String>,
    /// Why they failed, if they did.
    pub failure: Option<String>,
}

/// A line that the plugin printed or logged.
#[derive(Clone, Debug, Serialize)]
pub struct PrintedLine {
    /// The number of its tick, from 1.
    pub tick: usize,
    /// `debug`, `info`, `warn` or `error`.
    pub level: &'static str,
    /// The text.
    pub text: String,
}
