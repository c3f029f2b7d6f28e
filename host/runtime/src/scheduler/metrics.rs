//! Per-tick metrics.

use aedile_guard::backend::metrics::labels;

use crate::scheduler::TickResult;
use crate::source::LoadedJob;

/// Records the metrics of a finished tick.
pub(crate) fn tick(loaded: &LoadedJob, ticked: &TickResult) {
    let name = loaded.name();
    let version = loaded.manifest().version.to_string();
    let of = |more: &[(&'static str, &'static str)]| labels(name, &version, more);
    metrics::counter!(
        "aedile_plugin_ticks_total",
        of(&[("outcome", ticked.end.outcome.as_str())])
    )
    .increment(1);
    metrics::histogram!("aedile_plugin_tick_duration_seconds", of(&[])).record(ticked.took);
    for (metric, count) in [
        (
            "aedile_plugin_reclaimed_bytes_total",
            ticked.reclaimed.bytes,
        ),
        (
            "aedile_plugin_storage_requests_total",
            ticked.usage.storage_operations,
        ),
        (
            "aedile_plugin_log_lines_dropped_total",
            ticked.usage.log_dropped,
        ),
        (
            "aedile_plugin_changed_rows_total",
            ticked.noted.changed_rows,
        ),
    ] {
        metrics::counter!(metric, of(&[])).increment(count);
    }
    for (call, outcome, count) in ticked.noted.reads() {
        let labels = of(&[("call", call), ("outcome", outcome)]);
        metrics::counter!("aedile_plugin_storage_looks_total", labels).increment(count);
    }
}
