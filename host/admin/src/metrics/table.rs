//! The name, type, labels and help text of every metric.
//!
//! `docs/reference/metrics.md` is generated from this table. Tests check the exported metrics, the
//! alerting rules and the Grafana dashboard against it.

/// A Prometheus metric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A value that only increases.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
    /// A distribution of observations in buckets.
    Histogram,
}

impl Kind {
    /// The name used in `# TYPE` lines.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// The definition of a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Metric {
    /// The metric name, with the unit as a suffix.
    pub name: &'static str,
    /// The metric type.
    pub kind: Kind,
    /// The label names.
    pub labels: &'static [&'static str],
    /// The help text.
    pub help: &'static str,
    /// Upper bounds of the histogram buckets; empty for other types.
    pub buckets: &'static [f64],
    /// True if recorded when an event occurs, false if read at scrape time.
    pub counted: bool,
}

/// Buckets for database request latency, in seconds.
const LATENCY: &[f64] = &[0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 5.0];
/// Buckets for tick duration, in seconds.
const TICK: &[f64] = &[0.001, 0.01, 0.1, 1.0, 10.0, 60.0];
/// Buckets for commands per log row.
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

/// A counter that is read at scrape time.
const fn total(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric {
        counted: false,
        ..counter(name, labels, help)
    }
}

const PLUGIN: &[&str] = &["plugin", "version"];

/// All metrics, grouped by subject.
pub const TABLE: &[Metric] = &[
    gauge(
        "aedile_build_info",
        &["version"],
        "Always 1; the label gives the running version.",
    ),
    gauge(
        "aedile_ready",
        &["check"],
        "1 if the readiness check passes: database, log, storage or lease.",
    ),
    gauge(
        "aedile_lease_held",
        &[],
        "1 while this node holds the lease; the sum over all nodes is 1.",
    ),
    gauge(
        "aedile_lease_epoch",
        &[],
        "Lease epoch last seen by this node; increases whenever the holder changes.",
    ),
    gauge(
        "aedile_lease_authority_seconds",
        &[],
        "How long this node may act without renewing the lease; 0 unless it is the leader.",
    ),
    gauge(
        "aedile_lease_leaderless_seconds",
        &[],
        "Time without a leader, as observed by this node; 0 while there is a leader.",
    ),
    gauge(
        "aedile_lease_frozen",
        &[],
        "1 while an operator has frozen all leases, which stops maintenance.",
    ),
    gauge(
        "aedile_lease_native_holder",
        &[],
        "1 while this node sees a PicoMQ node holding the lease and running maintenance.",
    ),
    gauge(
        "aedile_named_lease_held",
        &["lease"],
        "1 while this node holds the named lease; the sum over all nodes is 1.",
    ),
    histogram(
        "aedile_lease_attempt_duration_seconds",
        &["request", "outcome"],
        LATENCY,
        "Latency of lease requests to the database.",
    ),
    counter(
        "aedile_lease_missed_renewals_total",
        &[],
        "Lease renewals that were rejected, failed or were abandoned.",
    ),
    counter(
        "aedile_lease_transitions_total",
        &["lease", "to", "cause"],
        "Lease terms that began or ended on this node, by cause.",
    ),
    gauge(
        "aedile_database_clock_offset_seconds",
        &[],
        "How far the database's clock is ahead of this node's.",
    ),
    gauge(
        "aedile_database_clock_jumped",
        &[],
        "1 while backups and nearly all jobs are paused because the database clock jumped.",
    ),
    gauge(
        "aedile_log_applied_index",
        &[],
        "Index of the last row of the metadata log that this node has applied.",
    ),
    gauge(
        "aedile_log_lag_rows",
        &[],
        "Metadata log rows that this node has not applied yet, as of the last database poll (every 15 s).",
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
        "1 for the current state of the metadata log on this node: healthy, unreachable, poisoned, went-back or diverged.",
    ),
    histogram(
        "aedile_log_append_duration_seconds",
        &["outcome"],
        LATENCY,
        "Latency of metadata log appends; appends with outcome `conflict` are retried.",
    ),
    histogram(
        "aedile_log_row_commands",
        &[],
        ROW,
        "Commands per log row written by this node.",
    ),
    counter(
        "aedile_plugin_ticks_total",
        &["plugin", "version", "outcome"],
        "Ticks finished on this node, by outcome.",
    ),
    histogram(
        "aedile_plugin_tick_duration_seconds",
        PLUGIN,
        TICK,
        "Wall-clock duration of ticks.",
    ),
    total(
        "aedile_plugin_cpu_seconds_total",
        PLUGIN,
        "CPU time used by the plugin.",
    ),
    gauge(
        "aedile_plugin_peak_memory_bytes",
        PLUGIN,
        "Peak linear memory during the last tick.",
    ),
    counter(
        "aedile_plugin_commands_total",
        &["plugin", "version", "command", "answer"],
        "The plugin's commands, HTTP requests, SQL statements and SQL transactions, by result; plugin `aedile` is the runtime itself.",
    ),
    counter(
        "aedile_plugin_changed_rows_total",
        PLUGIN,
        "Rows that the plugin's committed SQL has inserted, updated or deleted.",
    ),
    counter(
        "aedile_plugin_deletions_total",
        &["plugin", "version", "outcome"],
        "Object deletions sent to the store, by outcome.",
    ),
    counter(
        "aedile_plugin_reclaimed_bytes_total",
        PLUGIN,
        "Bytes that this process has freed in the store.",
    ),
    counter(
        "aedile_plugin_storage_requests_total",
        PLUGIN,
        "Requests to the store that count against the plugin's limit.",
    ),
    counter(
        "aedile_plugin_storage_looks_total",
        &["plugin", "version", "call", "outcome"],
        "List, head and read calls by the plugin, by outcome: found, absent or failed.",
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
        "1 while the plugin is quarantined after too many consecutive failures.",
    ),
    gauge(
        "aedile_plugin_failures_in_a_row",
        PLUGIN,
        "Failed ticks since the last successful tick.",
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
        "aedile_job_health",
        &["plugin", "state"],
        "1 for the job's state, and 0 for the others: failing, late, ok, new or off. Every node reports every job.",
    ),
    gauge(
        "aedile_job_failing_seconds",
        &["plugin"],
        "Time since the job began to fail, across leaders and restarts; 0 unless it is failing.",
    ),
    gauge(
        "aedile_job_failed_permanently",
        &["plugin"],
        "1 if a run has failed for good since the job's last success.",
    ),
    gauge(
        "aedile_job_last_success_timestamp_seconds",
        &["plugin"],
        "When an attempt last succeeded, even an idle one; absent before the first.",
    ),
    gauge(
        "aedile_plugins_refused",
        &[],
        "Plugin files and revisions that this node cannot run; `aedile status` shows why.",
    ),
    gauge(
        "aedile_plugin_figure",
        &["plugin", "name"],
        "Custom counters and gauges set by the plugin, with any labels that it adds.",
    ),
    gauge(
        "aedile_reclaimed_bytes",
        &[],
        "Bytes that all nodes have freed so far. Every node reports the same total, so aggregate with max.",
    ),
    gauge(
        "aedile_reclaimed_objects",
        &[],
        "Objects, versions and uploads that all nodes have removed so far.",
    ),
    gauge(
        "aedile_reclaimed_unknown_size_objects",
        &[],
        "How many of the removed objects had an unknown size.",
    ),
    gauge(
        "aedile_deleted_versioned_bytes",
        &[],
        "Bytes deleted so far while bucket versioning was enabled, suspended or unreadable. These deletes do not count as reclaimed.",
    ),
    gauge(
        "aedile_destroyed_bytes",
        &[],
        "Known size of the objects marked for deletion, including held and parked ones.",
    ),
    gauge(
        "aedile_destroyed_unknown_size_objects",
        &[],
        "Objects marked for deletion whose size this node does not know.",
    ),
    gauge(
        "aedile_destroyed_objects",
        &[],
        "Marks in the destroyed queue.",
    ),
    gauge(
        "aedile_destroyed_oldest_seconds",
        &[],
        "How long the oldest deletable mark has waited since this node first saw it (a lower bound). Excludes the undelete window and held or parked marks.",
    ),
    gauge(
        "aedile_reservations",
        &[],
        "Reserved objects, including those past their deadline.",
    ),
    gauge(
        "aedile_reservation_overdue_seconds",
        &[],
        "How far past its deadline the oldest remaining reservation is.",
    ),
    gauge(
        "aedile_parked_objects",
        &[],
        "Objects that could not be deleted and need operator action.",
    ),
    gauge(
        "aedile_conflict_objects",
        &[],
        "Marks that this node found to conflict with the catalog.",
    ),
    gauge(
        "aedile_backed_off_objects",
        &[],
        "Objects whose deletion failed and will be retried.",
    ),
    gauge(
        "aedile_held_objects",
        &[],
        "Marks retained because of an operator hold.",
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
        "Total size of live objects according to the catalog.",
    ),
    gauge(
        "aedile_orphan_objects",
        &[],
        "Orphans found by the last complete sweep of this term; absent until a sweep completes.",
    ),
    gauge(
        "aedile_orphan_bytes",
        &[],
        "Total size of the orphans found by the last complete sweep.",
    ),
    gauge(
        "aedile_uncommitted_objects",
        &[],
        "Orphans that the last sweep kept because they may be the only copy of acknowledged \
         records. Excludes held ones.",
    ),
    gauge(
        "aedile_orphan_breaker_tripped",
        &[],
        "1 if the last sweep found so many orphans that it deleted none.",
    ),
    gauge(
        "aedile_parts_blocked",
        &[],
        "1 if leaked parts are due but cannot be deleted.",
    ),
    gauge(
        "aedile_backup_age_seconds",
        &[],
        "At most how long the database has had changes that no readable backup holds.",
    ),
    gauge(
        "aedile_backup_off",
        &[],
        "1 if an operator has disabled backups.",
    ),
    gauge(
        "aedile_backup_bytes",
        &[],
        "Size of the archive of the metadata.",
    ),
    gauge(
        "aedile_backup_failing",
        &[],
        "1 if the last attempt to extend the archive failed.",
    ),
    gauge(
        "aedile_backup_diverged",
        &[],
        "1 if the database is older than the archive or has forked from it.",
    ),
    counter(
        "aedile_admin_requests_total",
        &["status"],
        "Requests to the admin listener, by HTTP status.",
    ),
    counter(
        "aedile_admin_refused_total",
        &["reason"],
        "Rejected admin requests, by reason: token (invalid), no-token, origin, host, size, rate or busy.",
    ),
    counter(
        "aedile_stderr_dropped_lines_total",
        &[],
        "Log lines dropped because standard error was not read fast enough.",
    ),
    total(
        "process_cpu_seconds_total",
        &[],
        "CPU time used by the process.",
    ),
    gauge(
        "process_start_time_seconds",
        &[],
        "Process start time in Unix seconds.",
    ),
    gauge(
        "process_resident_memory_bytes",
        &[],
        "Resident memory of the process.",
    ),
    gauge("process_open_fds", &[], "Open file descriptors."),
];
