//! Warns of enabled jobs for which a running node lists no origin, database or secret.

use aedile_control as control;
use aedile_control::{ListedService, Versions, requested_grants};
use aedile_log::NodeRecord;
use aedile_state::State;

use super::Findings;
use super::health::{NAMED, TOPIC};
use crate::change::nodes;
use crate::format;

pub(super) fn check(state: &State, running: &[NodeRecord], findings: &mut Findings) {
    let configs = nodes::configs(running);
    let mut warnings = Vec::new();
    for name in control::names(state) {
        let live = Versions::of(state, &name, None).live;
        let enabled = live.filter(|live| live.record.spec.enabled);
        let requested = enabled.and_then(|live| requested_grants(state, &name, &live.record));
        let services = ListedService::needed_by(&requested.unwrap_or_default());
        warnings.extend(
            services
                .iter()
                .filter_map(|service| service.warning(&name, &configs)),
        );
    }
    let more = warnings.split_off(NAMED.min(warnings.len()));
    for warning in warnings {
        findings.warn(TOPIC, warning, "");
    }
    if !more.is_empty() {
        let count = format::count(more.len() as u64, "more warning");
        let text = format!("{count} about missing origins, databases or secrets");
        findings.warn(TOPIC, text, "correct those above, and check again");
    }
}
