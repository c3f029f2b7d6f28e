//! Run history, shared by the CLI and the admin API.

use aedile_log::RunRecord;
use aedile_state::ObjectId;
use serde::{Deserialize, Serialize};

use crate::model::outcome::RunOutcome;
use crate::model::run_detail::RunDetail;
pub use crate::model::totals::Totals;
use crate::model::trigger::Items;

/// One entry in a plugin's run history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Run {
    /// The entry's name, in the form `plugin.epoch.started.node`.
    pub run: String,
    /// Plugin name.
    pub plugin: String,
    /// Plugin version.
    pub version: String,
    /// Module digest.
    pub digest: String,
    /// The node that ran it.
    pub node: String,
    /// Epoch of the lease under which it ran.
    pub epoch: u64,
    /// Start time, in Unix milliseconds by the node's clock.
    pub started: i64,
    /// End time, in Unix milliseconds by the node's clock.
    pub ended: i64,
    /// How the run ended, such as `done` or `trap`.
    pub outcome: String,
    /// Whether the outcome is a failure, or every item failed.
    pub failed: bool,
    /// The plugin's summary, or the error. It accounts for the run's earlier ticks too.
    pub summary: String,
    /// What the whole run had done when the entry ended. Null if it had no live tick, or an older
    /// version recorded it.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub totals: Option<Totals>,
}

impl Run {
    /// Summarizes a stored record.
    pub fn new(run: &RunRecord) -> Self {
        Self {
            run: name(run),
            plugin: run.plugin.clone(),
            version: run.version.clone(),
            digest: run.digest.clone(),
            node: run.node.clone(),
            epoch: run.epoch,
            started: run.started.0,
            ended: run.ended.0,
            outcome: run.outcome.clone(),
            failed: failed(run),
            summary: run.summary.clone(),
            totals: Totals::of(run),
        }
    }
}

/// The name of an entry. It is the same before and after the record is stored.
pub fn name(run: &RunRecord) -> String {
    format!(
        "{}.{}.{}.{}",
        run.plugin, run.epoch, run.started.0, run.node
    )
}

/// Whether two rows have the same name and run.
pub fn is_same_entry(one: &RunRecord, other: &RunRecord) -> bool {
    (&one.plugin, one.epoch, one.started, &one.node)
        == (&other.plugin, other.epoch, other.started, &other.node)
        && one.detail["run_id"] == other.detail["run_id"]
}

/// Whether a row was written while its run went on. A later one with its name takes its place.
pub fn is_interim(run: &RunRecord) -> bool {
    run.detail["is_interim"] == true
}

/// Whether a run ended in a failure, or every one of its items failed.
pub fn failed(run: &RunRecord) -> bool {
    RunOutcome::parse(&run.outcome).is_failure() || Items::of(run).all_failed()
}

/// A filter over the run history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Choice {
    /// Only runs of this plugin.
    pub plugin: Option<String>,
    /// Only failed runs.
    pub failed: bool,
    /// Only runs that ended at or after this time, in Unix milliseconds.
    pub since: Option<i64>,
}

impl Choice {
    /// Whether `run` matches the filter.
    pub fn takes(&self, run: &RunRecord) -> bool {
        self.plugin.as_ref().is_none_or(|of| *of == run.plugin)
            && (!self.failed || failed(run))
            && self.since.is_none_or(|since| run.ended.0 >= since)
    }
}

/// The result of one attempt to delete an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Deletion {
    /// The store's response, or `refused` if the host did not send the request.
    pub outcome: String,
    /// The run that made the attempt.
    pub run: Run,
}

/// The recorded attempts to delete an object, in the order of `runs`. A run that deleted
/// many objects may not list all of them.
pub fn deletions<'a>(runs: impl IntoIterator<Item = &'a RunRecord>, id: ObjectId) -> Vec<Deletion> {
    let mut found = Vec::new();
    for run in runs {
        for (outcome, ranges) in RunDetail::of(run).objects {
            if ranges.iter().any(|range| range.contains(id.0)) {
                found.push(Deletion {
                    outcome,
                    run: Run::new(run),
                });
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use aedile_clock::UnixMillis;
    use serde_json::json;

    use super::*;

    fn run(plugin: &str, outcome: &str, ended: i64) -> RunRecord {
        RunRecord {
            id: 1,
            plugin: plugin.to_owned(),
            version: "0.1.0".to_owned(),
            digest: "ab".to_owned(),
            node: "anna".to_owned(),
            epoch: 4,
            started: UnixMillis(ended - 5),
            ended: UnixMillis(ended),
            outcome: outcome.to_owned(),
            summary: String::new(),
            detail: json!({"objects": {"deleted": [[3, 9], [12, 12]], "denied": [[10, 10]]}}),
        }
    }

    #[test]
    fn runs_are_chosen_by_plugin_failure_and_time() {
        let all = [
            run("cleaner", "done", 10),
            run("cleaner", "trap", 20),
            run("expiry", "retry", 30),
        ];
        let ended = |choice: &Choice| -> Vec<i64> {
            let taken = all.iter().filter(|run| choice.takes(run));
            taken.map(|run| run.ended.0).collect()
        };
        let mut choice = Choice::default();
        assert_eq!(ended(&choice), [10, 20, 30]);
        choice.failed = true;
        assert_eq!(ended(&choice), [20, 30]);
        choice.plugin = Some("cleaner".to_owned());
        assert_eq!(ended(&choice), [20]);
        choice.since = Some(21);
        assert!(ended(&choice).is_empty());
    }

    #[test]
    fn run_records_the_store_responses() {
        let runs = [run("cleaner", "done", 10)];
        let reported = |id| -> Vec<String> {
            let found = deletions(&runs, ObjectId(id)).into_iter();
            found.map(|deletion| deletion.outcome).collect()
        };
        for id in [3, 9, 12] {
            assert_eq!(reported(id), ["deleted"], "{id}");
        }
        assert_eq!(reported(10), ["denied"]);
        assert!(reported(11).is_empty() && reported(2).is_empty());
        // Malformed details are ignored.
        let mut odd = run("cleaner", "done", 10);
        for detail in [
            json!(null),
            json!({"objects": [1]}),
            json!({"objects": {"deleted": 7}}),
        ] {
            odd.detail = detail;
            assert_eq!(deletions([&odd], ObjectId(1)), []);
        }
    }
}
