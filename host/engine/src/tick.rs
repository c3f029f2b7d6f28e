//! The inputs and results of a tick.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

use crate::host::Host;
use crate::limits::LimitName;
use crate::wit::Report;

/// The input that a plugin reads through the `job` interface.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TickInput {
    /// Time of the tick by the database's clock, in milliseconds since the Unix epoch.
    pub now: i64,
    /// Name of the plugin as it was deployed.
    pub plugin: String,
    /// Name of this node.
    pub node: String,
    /// Epoch of the lease.
    pub epoch: u64,
    /// Configuration: JSON text, an object.
    pub config: String,
    /// Seed for the plugin's random number generator.
    pub seed: u64,
}

/// Signals that stop a running tick.
#[derive(Clone)]
pub struct Control {
    /// Returns whether the lease is still held. Must be cheap: it is called every 10 ms,
    /// and before and after every host call.
    pub authority: Arc<dyn Fn() -> bool + Send + Sync>,
    /// Cancel this to ask the plugin to return soon (`job.should-stop`). It does not abort
    /// the tick.
    pub stop: CancellationToken,
}

impl fmt::Debug for Control {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Control")
            .field("holds", &(self.authority)())
            .field("stop", &self.stop.is_cancelled())
            .finish()
    }
}

/// The result of a finished tick.
#[must_use]
pub struct Tick {
    /// The outcome.
    pub end: TickEnd,
    /// The resources used.
    pub usage: Usage,
    /// The metrics that the plugin recorded.
    pub metrics: Metrics,
    /// The host that was passed in; none if it panicked.
    pub host: Option<Box<dyn Host>>,
}

impl fmt::Debug for Tick {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tick")
            .field("end", &self.end)
            .field("usage", &self.usage)
            .field("metrics", &self.metrics)
            .field("host", &self.host.is_some())
            .finish()
    }
}

/// The outcome of a tick. Plugin-supplied text is escaped and truncated to one line of 4
/// KiB.
#[derive(Clone, Debug, PartialEq)]
pub enum TickEnd {
    /// The tick succeeded and no work remains.
    Done(Report),
    /// The tick succeeded and more work remains.
    More(Report),
    /// The plugin requested a retry.
    Retry {
        /// The minimum delay. Zero lets the caller choose.
        after: Duration,
        /// The plugin's explanation.
        reason: String,
    },
    /// The plugin failed in a way that requires operator action.
    Reject {
        /// The cause and its remedy.
        reason: String,
    },
    /// The plugin trapped.
    Trap {
        /// The trap, with a hint and the plugin's last error log line if available.
        message: String,
    },
    /// The plugin exceeded a limit.
    Limit {
        /// The limit.
        which: LimitName,
        /// How the limit was exceeded.
        detail: String,
    },
    /// The term ended before the tick finished.
    LeaseLost,
    /// The host failed or panicked: not the plugin's fault.
    HostError(String),
}

impl fmt::Display for TickEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(report) if report.summary.is_empty() => f.write_str("done"),
            Self::Done(report) => write!(f, "done: {}", report.summary),
            Self::More(report) => write!(f, "done for now: {}", report.summary),
            Self::Retry { after, reason } if after.is_zero() => write!(f, "retry: {reason}"),
            Self::Retry { after, reason } => write!(f, "retry in {after:?}: {reason}"),
            Self::Reject { reason } => write!(f, "rejected: {reason}"),
            Self::Trap { message } => write!(f, "trapped: {message}"),
            Self::Limit { which, detail } => write!(f, "limit `{which}` exceeded: {detail}"),
            Self::LeaseLost => f.write_str("the lease was lost"),
            Self::HostError(text) => write!(f, "the host failed: {text}"),
        }
    }
}

/// The resources used by a tick.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Time that counts against [`Limits::cpu`](crate::Limits::cpu).
    pub cpu: Duration,
    /// Time from start to end.
    pub wall: Duration,
    /// Largest sum of linear memories, in bytes.
    pub peak_memory: usize,
    /// Instructions, as [`EngineOptions::count_fuel`](crate::EngineOptions::count_fuel)
    /// counts them; 0 where they are not counted.
    pub fuel: u64,
    /// Log lines forwarded to the host.
    pub log_lines: u64,
    /// Log lines dropped past [`Limits::log_bytes`](crate::Limits::log_bytes).
    pub log_dropped: u64,
    /// Commands proposed.
    pub commands: u64,
    /// Requests to the store.
    pub storage_operations: u64,
}

/// The metrics recorded by a tick, by [series key](crate::series).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Metrics {
    /// Counter increments.
    pub counters: BTreeMap<String, u64>,
    /// Gauges, each with its last value.
    pub gauges: BTreeMap<String, f64>,
    /// Calls dropped because of an invalid name, a non-finite value or too many names.
    pub dropped: u64,
}
