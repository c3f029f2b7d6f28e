//! Checks cron schedules: doubtful expressions, and nodes that disagree about time zones.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use aedile_control as control;
use aedile_control::{Heartbeat, Versions, cron_warning, cron_zone, zone_rules};
use aedile_log::{NodeRecord, Reader};
use aedile_state::State;

use super::Findings;
use crate::change::rollout;

const TOPIC: &str = "schedules";

/// A plugin's name and a cron expression of it.
type Schedule = (String, String);

pub(super) async fn check(reader: &Reader, state: &State, now: i64, findings: &mut Findings) {
    // The check of the settings reports unreadable heartbeats.
    let nodes = reader.nodes().await.unwrap_or_default();
    review(stored(state), rollout::live(&nodes, now), findings);
}

/// Warns if an expression is doubtful. `place` is its plugin or file.
pub(super) fn check_expression(place: impl Display, cron: &str, findings: &mut Findings) {
    if let Some(warning) = cron_warning(cron) {
        findings.warn(TOPIC, format!("{place}: {warning}"), "");
    }
}

/// The schedules of all live versions and candidates.
fn stored(state: &State) -> BTreeSet<Schedule> {
    let mut schedules = BTreeSet::new();
    for name in control::names(state) {
        let versions = Versions::of(state, &name, None);
        for revision in versions.live.into_iter().chain(versions.candidate) {
            let cron = revision.record.spec.schedule.cron;
            schedules.extend(cron.map(|cron| (name.clone(), cron)));
        }
    }
    schedules
}

fn review<'a>(
    stored: BTreeSet<Schedule>,
    nodes: impl IntoIterator<Item = &'a NodeRecord>,
    findings: &mut Findings,
) {
    let mut schedules = stored.clone();
    let mut nodes_by_rules: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in nodes {
        let heartbeat = Heartbeat::of(node);
        nodes_by_rules
            .entry(heartbeat.zone_rules)
            .or_default()
            .push(&node.node);
        // Only its heartbeat has the schedules in a node's own files.
        for plugin in heartbeat.status.plugins {
            if let Some(cron) = plugin.schedule.strip_prefix("cron ")
                && !stored.iter().any(|(name, _)| *name == plugin.name)
            {
                schedules.insert((plugin.name, cron.to_owned()));
            }
        }
    }
    for (name, cron) in &schedules {
        check_expression(name, cron, findings);
    }
    if schedules.iter().any(|(_, cron)| cron_zone(cron).is_some()) {
        compare_rules(&nodes_by_rules, findings);
    }
}

fn compare_rules(nodes_by_rules: &BTreeMap<String, Vec<&str>>, findings: &mut Findings) {
    let on_nodes =
        (nodes_by_rules.iter()).map(|(rules, nodes)| format!("{rules} on {}", nodes.join(", ")));
    let own = format!("{} for this command", zone_rules());
    let versions = on_nodes.chain([own]).collect::<Vec<_>>().join("; ");
    if nodes_by_rules.len() > 1 {
        let text = format!(
            "the nodes' time zone rules differ, so a run's time can depend on the leader: {versions}"
        );
        let fix = "install the same versions of Aedile and tzdata on every node, and restart them";
        findings.warn(TOPIC, text, fix);
    } else {
        findings.ok(TOPIC, format!("time zone rules: {versions}"));
    }
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use serde_json::json;

    use super::*;
    use crate::check::Severity;

    #[test]
    fn different_rules_matter_only_to_a_schedule_with_a_zone() {
        for (zone, rules, expected) in [
            ("Cuba", ["2026f", "2027a"], Some(Severity::Warn)),
            ("Cuba", ["2026f", "2026f"], Some(Severity::Ok)),
            ("UTC", ["2026f", "2027a"], None),
        ] {
            let plugin = json!({"name": "job", "schedule": format!("cron 0 3 * * * {zone}")});
            let nodes = rules.map(|rules| NodeRecord {
                node: "node".to_owned(),
                started: UnixMillis(0),
                seen: UnixMillis(0),
                version: String::new(),
                applied_index: 0,
                status: json!({"zone_rules": rules, "plugins": [plugin]}),
            });
            let mut findings = Findings::default();
            review(BTreeSet::new(), &nodes, &mut findings);
            let found: Vec<_> = findings.0.iter().map(|finding| finding.severity).collect();
            assert_eq!(found, expected.as_slice(), "{zone}, {rules:?}");
        }
    }
}
