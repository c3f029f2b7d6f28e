//! What the manual says that `aedile apply` does. The README lists the rules as A1 to A10.
//!
//! The model reads the stored revisions with a decoder of its own. `script::disaster::apply` drives it.

use std::collections::{BTreeMap, BTreeSet};

use aedile_state::State;
use serde_json::Value;

use crate::jobs::probe::Kind;

/// The events that a long campaign must include.
pub(crate) const KINDS: [&str; 22] = [
    "A1: a mistake stopped other changes",
    "A2: a grant was missing",
    "A2: a job kept its destructive grant",
    "A3: an interrupted file was partly written",
    "A3: a concurrent change won",
    "A4: a disabled job was changed",
    "A4: a job with a revocation was changed",
    "A5: an automatic rollback was kept",
    "A5: an operator's rollback was kept",
    "A5: a rollback was replaced on request",
    "A5: a fix replaced a rollback",
    "A6: a job was left out of the file",
    "A7: a changed job ran",
    "A8: a job was pruned",
    "A8: pruning left a job outside the group",
    "A8: a deploy waited for a pruned job's tick",
    "A8: a prune was interrupted",
    "A9: a job only joined a group",
    "A9: another group's job was refused",
    "A9: another group's job was adopted",
    "A10: a pruned job returned disabled",
    "A10: a pruned job returned without a grant",
];

/// Begins the reason of every `apply`, which the file's group completes.
pub(crate) const APPLIED: &str = "applied:";

/// The grant that no file can give.
pub(crate) const DESTRUCTIVE: &str = "backup.prune";

/// A job's name, and what its modules request.
pub(crate) const JOBS: [(&str, Option<&str>); 3] = [
    ("job.a", None),
    ("job.b", Some(DESTRUCTIVE)),
    ("job.c", Some("commands.delete-kv")),
];

pub(crate) fn kind_of(name: &str) -> Kind {
    let (_, effect) = JOBS.iter().find(|job| job.0 == name).expect("a job");
    Kind {
        effect: *effect,
        reads_run: false,
    }
}

/// The settings that an entry replaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) module: u8,
    pub(crate) config: u64,
    pub(crate) cron: String,
}

impl Entry {
    pub(crate) fn text(&self, name: &str) -> String {
        let Self {
            module,
            config,
            cron,
        } = self;
        let grants = kind_of(name).grants();
        format!(
            "[[job]]\nname = '{name}'\nmodule = '{name}-{module}'\ngrants = {grants:?}\n\
             schedule.cron = '{cron}'\nconfig.command = {config}\n"
        )
    }

    /// Whether the module, the configuration and the schedule differ.
    fn differences(&self, other: &Self) -> [bool; 3] {
        [
            self.module != other.module,
            self.config != other.config,
            self.cron != other.cron,
        ]
    }
}

/// A file, whose jobs are in the order of their names.
pub(crate) type File = BTreeMap<&'static str, Entry>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Revision {
    pub(crate) action: String,
    pub(crate) is_automatic: bool,
    /// The group of the file that wrote it, which is empty if that had none.
    pub(crate) applied_under: Option<String>,
    pub(crate) at_ms: i64,
    pub(crate) entry: Entry,
    pub(crate) enabled: bool,
    pub(crate) removed: bool,
    pub(crate) grants: BTreeSet<String>,
}

/// A job's revisions, oldest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct History(pub(crate) Vec<Revision>);

impl History {
    pub(crate) fn read(state: &State, name: &str) -> Self {
        let prefix = format!("aedile/plugin/{name}/rev/");
        let revisions = state.kv_scan(&prefix, None).map(|(_, value)| {
            let record: Value = serde_json::from_slice(value).expect("a revision");
            let text = |value: &Value| value.as_str().expect("a text").to_owned();
            let grants = record["grants"].as_array().expect("grants");
            Revision {
                action: text(&record["action"]),
                is_automatic: record["who"] != crate::script::OPERATOR,
                applied_under: text(&record["why"])
                    .strip_prefix(APPLIED)
                    .map(str::to_owned),
                at_ms: record["at_ms"].as_i64().expect("a time"),
                entry: Entry {
                    module: text(&record["version"])[..1].parse().expect("a version"),
                    config: record["config"]["command"].as_u64().expect("a number"),
                    cron: text(&record["schedule"]["cron"]),
                },
                enabled: record["enabled"] == true,
                removed: record["removed"] == true,
                grants: grants.iter().map(text).collect(),
            }
        });
        Self(revisions.collect())
    }

    pub(crate) fn live(&self) -> Option<&Revision> {
        self.0.last().filter(|revision| !revision.removed)
    }

    /// The revision whose disable and revocations bind the job: the live one, or its pruning.
    pub(crate) fn binding(&self) -> Option<&Revision> {
        let latest = self.0.last();
        latest.filter(|revision| !revision.removed || revision.applied_under.is_some())
    }

    /// The name under which the deployed job was last applied.
    pub(crate) fn group(&self) -> Option<&str> {
        let deployment = self.0.iter().rev().take_while(|revision| !revision.removed);
        let mut groups = deployment.filter_map(|revision| revision.applied_under.as_deref());
        groups.find(|group| !group.is_empty())
    }

    /// Whether a file with this group gives the deployed job another.
    pub(crate) fn joins(&self, group: Option<&str>) -> bool {
        self.live().is_some() && group.is_some() && group != self.group()
    }

    /// The rollbacks that no deploy has followed, each with what it gave up.
    pub(crate) fn rollbacks(&self) -> impl Iterator<Item = (&Entry, &Revision)> {
        let steps = self.0.iter().zip(self.0.iter().skip(1)).rev();
        let recent = steps.take_while(|(_, step)| {
            step.action != "deploy" && (!step.removed || step.applied_under.is_some())
        });
        let rollbacks = recent.filter(|(_, step)| step.action == "rollback");
        rollbacks.map(|(before, step)| (&before.entry, step))
    }

    /// The rollback that deploying an entry would undo.
    pub(crate) fn undone_by(&self, entry: &Entry) -> Option<&Revision> {
        let changes = self.binding()?.entry.differences(entry);
        let is_undone = |(given_up, rollback): &(&Entry, &Revision)| {
            let [module, config, cron] = given_up.differences(&rollback.entry);
            let replaced = [module, config, cron && !module && !config];
            let is_replaced = |parts: [bool; 3]| (0..3).any(|part| replaced[part] && parts[part]);
            is_replaced(changes) && !is_replaced(given_up.differences(entry))
        };
        self.rollbacks().find(is_undone).map(|(_, step)| step)
    }

    /// The `outcome` of an entry in a command that ends normally, unless the job joins a group.
    pub(crate) fn outcome(&self, entry: &Entry, is_redeployed: bool) -> &'static str {
        if self.live().is_some_and(|live| live.entry == *entry) {
            "unchanged"
        } else if self.undone_by(entry).is_some() && !is_redeployed {
            "skipped"
        } else {
            "written"
        }
    }

    /// The grants of the job's module that it lacks. Here, only a revocation causes that.
    pub(crate) fn revoked(&self, name: &str) -> BTreeSet<String> {
        let mut grants = BTreeSet::from_iter(kind_of(name).grants());
        grants.retain(|grant| {
            self.binding()
                .is_some_and(|live| !live.grants.contains(grant))
        });
        grants
    }

    /// The actions that a command must report as kept.
    pub(crate) fn kept(&self, name: &str, outcome: &str) -> BTreeSet<&'static str> {
        let decisions = [
            ("disable", self.binding().is_some_and(|live| !live.enabled)),
            ("revoke", !self.revoked(name).is_empty()),
            ("rollback", outcome == "skipped"),
        ];
        let kept = decisions.into_iter().filter(|(_, is_kept)| *is_kept);
        kept.map(|(action, _)| action).collect()
    }
}
