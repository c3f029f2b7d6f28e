//! Every metric: its name, what it is, and what it means.
//!
//! `docs/metrics.md` and the help texts come from here; tests compare what is
//! rendered, the page, the alarms and the Grafana dashboard with it.

/// What kind of figure it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// It only grows.
    Counter,
    /// It goes up and down.
    Gauge,
    /// How often which values came.
    Histogram,
}

impl Kind {
    /// The word for it.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// A metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Metric {
    /// Its name; the unit is its last word.
    pub name: &'static str,
    /// What it is.
    pub kind: Kind,
    /// Names of its labels.
    pub labels: &'static [&'static str],
    /// What it means.
    pub help: &'static str,
    /// Upper bounds of a histogram.
    pub buckets: &'static [f64],
    /// Whether it is counted when something happens; else it is read when
    /// somebody asks.
    pub counted: bool,
}

/// Seconds that a request to a database takes.
const ANSWER: &[f64] = &[0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0];
/// Seconds that a tick takes.
const TICK: &[f64] = &[0.001, 0.01, 0.1, 1.0, 10.0, 60.0];
/// Commands in a row of the log.
const ROW: &[f64] = &[1.0, 4.0, 16.0, 64.0, 256.0];

const fn gauge(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric {
        name,
        kind: Kind::Gauge,
        labels,
        help,
        buckets: &[],
        counted: false,
    }
}

const fn counter(
    name: &'static str,
    labels: &'static [&'static str],
    help: &'static str,
) -> Metric {
    Metric {
        name,
        kind: Kind::Counter,
        labels,
        help,
        buckets: &[],
        counted: true,
    }
}

const fn histogram(
    name: &'static str,
    labels: &'static [&'static str],
    buckets: &'static [f64],
    help: &'static str,
) -> Metric {
    Metric {
        name,
        kind: Kind::Histogram,
        labels,
        help,
        buckets,
        counted: true,
    }
}

/// A counter that is read, not counted.
const fn total(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric {
        counted: false,
        ..counter(name, labels, help)
    }
}

const PLUGIN: &[&str] = &["plugin", "version"];

/// All of them, by subject.
pub const TABLE: &[Metric] = &[
    gauge(
        "aedile_build_info",
        &["version"],
        "1; the label says which version runs.",
    ),
    gauge(
        "aedile_ready",
        &["check"],
        "Whether what the check looks at holds: database, log, storage, lease.",
    ),
    gauge(
        "aedile_lease_held",
        &[],
        "1 while this node holds the lease; the sum over all nodes is 1.",
    ),
    gauge(
        "aedile_lease_epoch",
        &[],
        "Epoch of the lease as this node last saw it; it grows with every change of hands.",
    ),
    gauge(
        "aedile_lease_authority_seconds",
        &[],
        "How long this node may still act without another renewal; 0 unless it leads.",
    ),
    gauge(
        "aedile_lease_leaderless_seconds",
        &[],
        "For how long nobody has led, as far as this node sees; 0 while somebody does.",
    ),
    gauge(
        "aedile_lease_frozen",
        &[],
        "1 while an operator has frozen all leases: no node does any maintenance.",
    ),
    gauge(
        "aedile_lease_native_holder",
        &[],
        "1 while a PicoMQ node holds the lease and does the maintenance, as far as this node sees.",
    ),
    gauge(
        "aedile_named_lease_held",
        &["lease"],
        "1 while this node holds the lease that plugins name so; the sum over all nodes is 1.",
    ),
    histogram(
        "aedile_lease_attempt_duration_seconds",
        &["request", "outcome"],
        ANSWER,
        "How long the lease's requests to the database take.",
    ),
    counter(
        "aedile_lease_missed_renewals_total",
        &[],
        "Renewals that were refused, failed, or were given up.",
    ),
    counter(
        "aedile_lease_transitions_total",
        &["lease", "to", "cause"],
        "Terms that began or ended on this node, and why.",
    ),
    gauge(
        "aedile_database_clock_offset_seconds",
        &[],
        "How far the database's clock is ahead of this node's.",
    ),
    gauge(
        "aedile_database_clock_jumped",
        &[],
        "1 while age-based decisions are paused because the database clock jumped.",
    ),
    gauge(
        "aedile_log_applied_index",
        &[],
        "Index of the last row of the metadata log that this node has applied.",
    ),
    gauge(
        "aedile_log_lag_rows",
        &[],
        "Rows that the metadata log had when the database was last asked, every 15 s, and that this node has not applied yet.",
    ),
    gauge(
        "aedile_dialect_info",
        &["dialect"],
        "1 for the PicoMQ format in use; `none` while the log is empty.",
    ),
    gauge(
        "aedile_dialect_verified_timestamp_seconds",
        &[],
        "When a replayed state last matched a snapshot of this cluster; 0 if never.",
    ),
    gauge(
        "aedile_dialect_restricted",
        &[],
        "1 while orphan deletion and destructive commands wait for the dialect to be verified.",
    ),
    counter(
        "aedile_log_snapshots_total",
        &["outcome"],
        "Snapshots of other nodes that were `compared` with this node's state, or `installed`.",
    ),
    gauge(
        "aedile_log_state",
        &["state"],
        "1 for the state that the log is in here: healthy, unreachable, poisoned, went-back, diverged.",
    ),
    histogram(
        "aedile_log_append_duration_seconds",
        &["outcome"],
        ANSWER,
        "How long appends to the log take; those with the outcome conflict are sent again.",
    ),
    histogram(
        "aedile_log_row_commands",
        &[],
        ROW,
        "How many commands this node packs into a row of the log.",
    ),
    counter(
        "aedile_plugin_ticks_total",
        &["plugin", "version", "outcome"],
        "Ticks that ended on this node.",
    ),
    histogram(
        "aedile_plugin_tick_duration_seconds",
        PLUGIN,
        TICK,
        "How long ticks take from start to end.",
    ),
    total(
        "aedile_plugin_cpu_seconds_total",
        PLUGIN,
        "Time that the plugin's own code has run.",
    ),
    gauge(
        "aedile_plugin_peak_memory_bytes",
        PLUGIN,
        "Most linear memory that the last tick had.",
    ),
    counter(
        "aedile_plugin_commands_total",
        &["plugin", "version", "command", "answer"],
        "Commands that went into the log for the plugin, and what came of them; the plugin aedile is the runtime itself.",
    ),
    counter(
        "aedile_plugin_deletions_total",
        &["plugin", "version", "outcome"],
        "Objects whose bytes the store was asked to delete, and what it said.",
    ),
    counter(
        "aedile_plugin_storage_requests_total",
        PLUGIN,
        "Requests to the store that count against the plugin's limit.",
    ),
    counter(
        "aedile_plugin_storage_looks_total",
        &["plugin", "version", "call", "outcome"],
        "Calls of the plugin that list, head or read, and whether something was found, was absent, or the store failed.",
    ),
    counter(
        "aedile_plugin_log_lines_dropped_total",
        PLUGIN,
        "Log lines dropped because the plugin wrote more than its limit in a tick.",
    ),
    gauge(
        "aedile_plugin_enabled",
        PLUGIN,
        "0 if an operator has disabled the plugin.",
    ),
    gauge(
        "aedile_plugin_quarantined",
        PLUGIN,
        "1 while the plugin rests because it failed too often in a row.",
    ),
    gauge(
        "aedile_plugin_failures_in_a_row",
        PLUGIN,
        "Failed ticks since the last good one.",
    ),
    gauge(
        "aedile_plugin_last_tick_timestamp_seconds",
        PLUGIN,
        "When the last tick on this node began.",
    ),
    gauge(
        "aedile_plugin_next_tick_timestamp_seconds",
        PLUGIN,
        "When the next tick is due; absent while this node does not lead.",
    ),
    gauge(
        "aedile_plugins_refused",
        &[],
        "Plugin files and revisions that do not run on this node; `aedile status` says why.",
    ),
    gauge(
        "aedile_plugin_figure",
        &["plugin", "name"],
        "Counters and gauges that the plugin sets itself.",
    ),
    gauge(
        "aedile_destroyed_objects",
        &[],
        "Marks in the destroyed queue.",
    ),
    gauge(
        "aedile_destroyed_oldest_seconds",
        &[],
        "How long the oldest mark that may go has waited at least, since this node first saw it; the undelete window, held and parked ones not counted.",
    ),
    gauge(
        "aedile_reservations",
        &[],
        "Reserved objects, lapsed ones included.",
    ),
    gauge(
        "aedile_reservation_overdue_seconds",
        &[],
        "How long ago the first reservation lapsed that has not expired yet.",
    ),
    gauge(
        "aedile_parked_objects",
        &[],
        "Objects that could not be deleted and wait for an operator.",
    ),
    gauge(
        "aedile_conflict_objects",
        &[],
        "Marks that contradict the catalog, as far as this node met them.",
    ),
    gauge(
        "aedile_backed_off_objects",
        &[],
        "Objects that could not be deleted and are tried again.",
    ),
    gauge(
        "aedile_held_objects",
        &[],
        "Marks that stay because an operator holds what they name.",
    ),
    gauge(
        "aedile_holds_lost",
        &[],
        "Held objects and streams whose data has disappeared from the store.",
    ),
    gauge(
        "aedile_young_objects",
        &[],
        "Marks that are younger than the undelete window.",
    ),
    gauge("aedile_live_objects", &[], "Objects in the catalog."),
    gauge(
        "aedile_live_bytes",
        &[],
        "Bytes of these objects, as the catalog states them.",
    ),
    gauge(
        "aedile_orphan_objects",
        &[],
        "Orphans that the last complete sweep of this term found; absent without one.",
    ),
    gauge("aedile_orphan_bytes", &[], "Bytes of these orphans."),
    gauge(
        "aedile_orphan_breaker_tripped",
        &[],
        "1 if the last sweep found so many orphans that it deleted none.",
    ),
    counter(
        "aedile_admin_requests_total",
        &["status"],
        "Requests to the admin listener, by the status of the answer.",
    ),
    counter(
        "aedile_admin_refused_total",
        &["reason"],
        "Requests that were refused at the door: token (a wrong one), no-token, origin, host, size, rate, busy.",
    ),
    total(
        "process_cpu_seconds_total",
        &[],
        "Processor time that the process has taken.",
    ),
    gauge(
        "process_start_time_seconds",
        &[],
        "When the process began, in seconds since 1970.",
    ),
    gauge(
        "process_resident_memory_bytes",
        &[],
        "Memory that the process has.",
    ),
    gauge("process_open_fds", &[], "Files that the process has open."),
];
