//! Tests a plugin on a captured state, with the production host, limits and guards.
//!
//! A baseline run ticks until it converges, meaning that a tick changes nothing or returns
//! to an earlier state. Further runs test idempotency by injecting faults, and must reach
//! the same final state:
//!
//! - Each tick runs twice on the same view, as when two leaders overlap.
//! - The tick is stopped before, halfway through or after each mutating call, and a new
//!   leader continues.
//! - The response to each mutating call is lost.
//!
//! A plugin that always has new work is stopped after a given number of ticks. A fault can then add
//! ticks, so the final state may be any later state of the baseline run.
//!
//! Nothing is written. Commands change a scratch copy of the state, and deleted objects
//! only appear absent within that run. SQL runs only on the scratch databases of `plugin test`.

mod diff;
mod journal;
mod json_lines;
pub(crate) mod measure;
mod recording;
pub(crate) mod records;
pub(crate) mod responses;
pub(crate) mod runner;
pub(crate) mod scenario;
pub(crate) mod scratch;
mod wire;

use std::collections::BTreeMap;
use std::sync::Arc;

use aedile_clock::{SharedClock, UnixMillis};
use aedile_control::model::not_exercised::DataSource;
use aedile_control::model::plan::{PlannedClean, PlannedCommand, PlannedDelete, PlannedExpiry};
use aedile_control::model::report::LeftObject;
use aedile_control::{JobSpec, RunOutcome, RuntimeOptions};
use aedile_engine::Engine;
use aedile_log::View;
use aedile_storage::Store;
pub use journal::{Boundary, Sent, Stop};
pub use measure::{MeasureError, Measured, Share, measure_scenario};
pub use records::TestRecords;
pub use responses::TestResponses;
pub use runner::test_scenario;
pub use scenario::{PrintedLine, Repeat, Scenario, SqlReport, TestReport};
pub use scratch::ScratchDatabases;
use serde::{Deserialize, Serialize};

/// Maximum ticks to converge, excluding ticks that continue a backlog.
pub(crate) const CONVERGENCE_TICKS: usize = 64;

/// The read-only environment of a plugin test.
#[derive(Clone, Debug)]
pub struct TestEnvironment {
    /// The clock.
    pub clock: SharedClock,
    /// The Wasm engine.
    pub engine: Arc<Engine>,
    /// The captured state.
    pub view: View,
    /// The fixed timestamp of all ticks.
    pub now: UnixMillis,
    /// The object store, which is only read.
    pub store: Store,
    /// The options of the node that the test imitates.
    pub options: RuntimeOptions,
}

/// The plugin under test.
#[derive(Clone, Debug)]
pub struct Subject {
    /// The module.
    pub bytes: Arc<[u8]>,
    /// Configuration, prefixes and limits.
    pub settings: JobSpec,
    /// Whether to grant everything the manifest requests, regardless of the settings.
    pub grant_wanted: bool,
}

/// A plugin test could not be started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TrialError {
    /// The plugin failed to load or rejected its configuration.
    #[error("{0}")]
    Unfit(String),
}

/// A tick of the baseline run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TrialTick {
    /// The tick's outcome.
    pub outcome: RunOutcome,
    /// The plugin's summary or the error message.
    pub text: String,
    /// Whether the plugin requested another tick immediately.
    pub more: bool,
    /// Items the plugin reported as done.
    pub done: u64,
    /// Items the plugin reported as failed.
    pub failed: u64,
    /// Objects deleted and commands that changed something.
    pub effects: u64,
    /// Counter increments.
    pub counters: BTreeMap<String, u64>,
    /// Gauge values.
    pub gauges: BTreeMap<String, f64>,
    /// The invented answers on which its summary and counts rest. With any, those are no result.
    #[serde(default)]
    pub unseen: Vec<DataSource>,
}

/// An injected fault that changed the final state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Divergence {
    /// A description of the fault.
    pub attack: String,
    /// The 1-based index of the interrupted mutating call, if any.
    pub at: Option<usize>,
    /// The interrupted call.
    pub call: Option<Sent>,
    /// How the call was interrupted.
    pub stop: Option<Stop>,
    /// How the final state differs, or why the run did not converge.
    pub difference: String,
}

/// The report of a plugin test.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Trial {
    /// The plugin's name.
    pub plugin: String,
    /// Its version.
    pub version: String,
    /// Digest of its module.
    pub digest: String,
    /// Index of the captured state.
    pub index: u64,
    /// Time of the ticks, in Unix milliseconds.
    pub now: i64,
    /// The ticks of the baseline run.
    pub ticks: Vec<TrialTick>,
    /// The mutating calls of those ticks.
    pub sent: Vec<Sent>,
    /// Commands that changed the state, other than those below.
    pub commands: Vec<PlannedCommand>,
    /// Simulated deletes.
    pub deletes: Vec<PlannedDelete>,
    /// Marks that left the destroyed queue.
    pub cleans: Vec<PlannedClean>,
    /// Reservations that expired.
    pub expires: Vec<PlannedExpiry>,
    /// Objects that the host refused to delete or to clean.
    pub refused: Vec<LeftObject>,
    /// A store-level problem that blocks deletes.
    pub store_suspect: Option<String>,
    /// Why the baseline run did not converge, if it did not.
    pub failure: Option<String>,
    /// Host call traffic in the baseline run.
    pub boundary: Boundary,
    /// The number of possible faults: one for repeated ticks, plus each way to interrupt
    /// each call.
    pub attacks: usize,
    /// The number of faults injected.
    pub tried: usize,
    /// The faults that changed the final state.
    pub divergences: Vec<Divergence>,
}

impl Trial {
    /// Whether every run converged to the same state.
    pub fn passed(&self) -> bool {
        self.failure.is_none() && self.divergences.is_empty()
    }
}
