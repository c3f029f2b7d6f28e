//! How a single pass treats `scrub`, which only reports on the store.

use super::TickResult;
use crate::source::LoadedPlugin;

/// Whether the plugin still runs in a pass whose store is refused. After a
/// restore, it is what names the lost objects.
pub(crate) fn is_audit(loaded: &LoadedPlugin) -> bool {
    loaded.name() == "scrub"
}

/// The damaged live objects that a tick reports, if any. They fail a pass. They
/// do not fail the tick, because that would quarantine the plugin.
pub(crate) fn damage(loaded: &LoadedPlugin, ticked: &TickResult) -> Option<String> {
    let reported = |gauge| ticked.gauges.get(gauge).is_some_and(|count| *count > 0.0);
    (is_audit(loaded) && (reported("missing") || reported("wrong_size")))
        .then(|| ticked.end.text.clone())
}
