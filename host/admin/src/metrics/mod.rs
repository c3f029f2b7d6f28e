//! The Prometheus endpoint, `/metrics`.
//!
//! Events are counted where they occur, through the `metrics` crate; [`record`] installs
//! the recorder. Current state (leadership, backlog, plugin status) is read at scrape time,
//! so a removed plugin leaves no stale gauges. [`TABLE`] lists both kinds.

mod page;
mod process;
mod state;
mod table;

use std::sync::OnceLock;

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

pub use table::{Kind, Metric, TABLE};

use crate::state::AppState;

static RECORDER: OnceLock<Option<PrometheusHandle>> = OnceLock::new();

/// Installs the global metrics recorder. Call it at startup, because earlier events are not
/// counted. Further calls do nothing.
///
/// If the program has already installed a recorder, `/metrics` shows only the values that
/// are read at scrape time.
pub fn record() {
    RECORDER.get_or_init(|| match builder()?.install_recorder() {
        Ok(handle) => {
            describe();
            init_alert_counters();
            Some(handle)
        }
        Err(error) => {
            tracing::debug!(%error, "another metrics recorder is already installed");
            None
        }
    });
}

fn builder() -> Option<PrometheusBuilder> {
    let mut builder = PrometheusBuilder::new();
    for metric in TABLE.iter().filter(|metric| !metric.buckets.is_empty()) {
        let name = Matcher::Full(metric.name.to_owned());
        match builder.set_buckets_for_metric(name, metric.buckets) {
            Ok(with) => builder = with,
            Err(error) => {
                tracing::warn!(%error, metric = metric.name, "invalid histogram buckets");
                return None;
            }
        }
    }
    Some(builder)
}

#[cfg(feature = "simulation")]
thread_local! {
    static LOCAL: std::cell::RefCell<Option<PrometheusHandle>> = const { std::cell::RefCell::new(None) };
}

/// Installs a recorder for this thread.
#[cfg(feature = "simulation")]
pub(crate) fn record_locally() -> Option<metrics::LocalRecorderGuard<'static>> {
    let recorder = Box::leak(Box::new(builder()?.build_recorder()));
    LOCAL.set(Some(recorder.handle()));
    let guard = metrics::set_default_local_recorder(recorder);
    describe();
    init_alert_counters();
    Some(guard)
}

fn describe() {
    for metric in TABLE.iter().filter(|metric| metric.counted) {
        let name = metric.name;
        let help = metric.help;
        match metric.kind {
            Kind::Counter => metrics::describe_counter!(name, help),
            Kind::Gauge => metrics::describe_gauge!(name, help),
            Kind::Histogram => metrics::describe_histogram!(name, help),
        }
    }
}

/// Exports the counters that alerts depend on as zero. `increase()` would miss the first
/// events of a series that did not exist before them.
fn init_alert_counters() {
    metrics::counter!("aedile_admin_refused_total", "reason" => "token").increment(0);
    metrics::counter!("aedile_lease_missed_renewals_total").increment(0);
    metrics::counter!("aedile_stderr_dropped_lines_total").increment(0);
}

fn recorder() -> Option<PrometheusHandle> {
    #[cfg(feature = "simulation")]
    if let Some(local) = LOCAL.with_borrow(Clone::clone) {
        return Some(local);
    }
    RECORDER.get()?.clone()
}

/// Drains buffered samples, which would otherwise accumulate between scrapes.
pub(crate) fn upkeep() {
    if let Some(recorder) = recorder() {
        recorder.run_upkeep();
    }
}

/// Counts a response.
pub(crate) fn count_response(status: u16) {
    let labels = [("status", status.to_string())];
    metrics::counter!("aedile_admin_requests_total", &labels).increment(1);
}

/// Counts a rejected request.
pub(crate) fn count_rejection(reason: &'static str) {
    metrics::counter!("aedile_admin_refused_total", "reason" => reason).increment(1);
}

/// Renders all metrics in the Prometheus text format.
pub(crate) fn render(app: &AppState) -> String {
    let counted = recorder().as_ref().map(PrometheusHandle::render);
    state::render(app, counted.unwrap_or_default())
}
