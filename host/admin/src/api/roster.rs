//! Takes out of an overview what grows with the number of jobs, and seldom changes.

use aedile_control::{Problem, RolledBack, Wanted, WantedState};
use serde::Serialize;

use super::read::Overview;

/// The runs in progress that stay in the overview.
const MAX_RUNNING: usize = 50;

/// The cluster's plugins, as far as only a deploy or a change of leader affects them.
#[derive(Debug, Serialize)]
pub(super) struct Roster {
    plugins: Vec<Entry>,
    /// Those of this node.
    problems: Vec<Problem>,
}

#[derive(Debug, Serialize)]
struct Entry {
    name: String,
    /// The node that reports it, unless that is this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    leads: bool,
    revision: Option<u64>,
    /// Only if it does not run yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    wanted: Option<Wanted>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rolled_back_from: Option<RolledBack>,
}

impl Roster {
    pub(super) fn take_from(overview: &mut Overview) -> Self {
        overview.running.truncate(MAX_RUNNING);
        overview.node.plugins.clear();
        let listed = (overview.plugins.drain(..))
            .filter(|plugin| !overview.unlisted_plugins.contains(&plugin.status.name));
        let entries = listed.map(|plugin| Entry {
            node: plugin.seen.map(|_| plugin.node),
            leads: plugin.leads,
            revision: plugin.status.revision,
            wanted: plugin.status.wanted.and_then(without_progress),
            rolled_back_from: plugin.status.rolled_back_from,
            name: plugin.status.name,
        });
        Self {
            plugins: entries.collect(),
            problems: std::mem::take(&mut overview.node.problems),
        }
    }
}

/// Each step of a counter would send the whole roster again.
fn without_progress(mut wanted: Wanted) -> Option<Wanted> {
    match &mut wanted.state {
        WantedState::Running => return None,
        WantedState::Retrying { tries, .. } => *tries = 0,
        WantedState::Canary {
            done,
            differing,
            last,
            ..
        } => (*done, *differing, *last) = (0, 0, None),
        _ => {}
    }
    Some(wanted)
}
