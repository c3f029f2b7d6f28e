//! How a single pass treats a plugin that audits the store, as `scrub` does.

use super::TickResult;
use crate::source::LoadedJob;

/// Whether the plugin still runs in a pass whose store is refused. After a
/// restore, it is what names the lost objects.
pub(crate) fn is_audit(loaded: &LoadedJob) -> bool {
    !loaded.manifest().audit_gauges.is_empty()
}

/// The damaged live objects that a tick reports, if any. They fail a pass. They
/// do not fail the tick, because that would quarantine the plugin.
pub(crate) fn damage(loaded: &LoadedJob, ticked: &TickResult) -> Option<String> {
    let reported = |gauge| ticked.gauges.get(gauge).is_some_and(|count| *count > 0.0);
    loaded
        .manifest()
        .audit_gauges
        .iter()
        .any(reported)
        .then(|| ticked.end.text.clone())
}
