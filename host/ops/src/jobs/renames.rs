//! Recognises a new job that looks like another under a new name. It has no clock or I/O.

use std::collections::BTreeMap;

use aedile_control::{
    Record, Repetition, RunStage, UnfinishedRun, Versions, last_begun_time, missing_grants,
    module_of, requested_grants, run_in_doubt, unrecorded_run_time,
};
use aedile_engine::Grant;
use aedile_outbound::DatabaseAccess;
use aedile_state::State;

use super::deployed::KnownJob;
use crate::change::repeats::advice_in_doubt;
use crate::change::same_work::{Predecessors, likeness, respelled, work_of, works};
use crate::{Report, format};

/// What a job and its rename have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    /// A job that leaves the file's group may have been edited too, so only its place remains.
    Place(String),
    /// Any other may be in another file, which can expire the same rows by another column.
    Work { work: String, column: String },
}

impl Identity {
    fn place(name: &str, record: &Record) -> Self {
        Self::Place(likeness(name, record, |key| {
            matches!(key, "database" | "table")
        }))
    }

    fn work(name: &str, record: &Record) -> Self {
        Self::Work {
            work: work_of(name, record),
            column: likeness(name, record, |key| key == "column"),
        }
    }
}

/// Whether these grants let a job delete anything but its own keys and files.
fn can_delete(grants: &[Grant], record: &Record) -> bool {
    let deletes_keys = |grant: &Grant| grant.to_string() == "commands.delete-kv";
    grants.iter().any(Grant::destructive)
        || (!record.spec.kv_prefixes.is_empty() && grants.iter().any(deletes_keys))
}

/// A job's live version, if that runs and can delete.
fn deleting_version(state: &State, name: &str) -> Option<Record> {
    let record = Versions::of(state, name, None).live?.record;
    let requested = requested_grants(state, name, &record).unwrap_or_else(|| {
        let granted = record.spec.grants.iter();
        granted.filter_map(|grant| grant.parse().ok()).collect()
    });
    let runs = record.spec.enabled && missing_grants(&requested, &record).is_empty();
    if runs && can_delete(&requested, &record) {
        Some(record)
    } else {
        None
    }
}

/// Why `former` must not make way for its rename: it has a run that only it can finish or retry.
/// Unfinished runs at the `harmless` stages do not count.
pub(super) fn obstacle_to_rename(
    state: &State,
    former: &str,
    harmless: &[RunStage],
) -> Option<String> {
    let mut unfinished = UnfinishedRun::all(state, former);
    let remedy = match unfinished.find(|run| !harmless.contains(&run.stage)) {
        Some(UnfinishedRun { id, .. }) => format!("run {id} has not ended; wait for that"),
        None if awaits_leader(state, former) => {
            "last run may have happened before the metadata lost records; first let a node or a \
             single pass follow its schedule"
                .to_owned()
        }
        None => {
            // A doubt that it has inherited can be settled only under the earlier name.
            let failed = run_in_doubt(state, former).filter(|run| run.plugin == former)?;
            let id = failed.run_id;
            format!("run {id} may have taken effect; settle it with `aedile runs retry {id}`")
        }
    };
    Some(format!(
        "this looks like a rename of {former}, whose {remedy}, or give the run up with `aedile plugin \
         remove {former}`"
    ))
}

/// Whether the next leader replays or reports a run whose record may be lost. Under another name, no key
/// would prevent a repeat.
fn awaits_leader(state: &State, name: &str) -> bool {
    unrecorded_run_time(state, name).is_some()
        && (Versions::of(state, name, None).live).is_some_and(|live| live.record.spec.enabled)
        && !Repetition::of_live(state, name).is_some_and(Repetition::is_harmless)
}

/// The jobs that are not in a file.
pub(super) struct Absentees<'a> {
    state: &'a State,
    databases: &'a DatabaseAccess,
    group: Option<&'a str>,
    prunes: bool,
    all: &'a [KnownJob],
    by_work: BTreeMap<String, &'a KnownJob>,
    pub(super) predecessors: Predecessors<'a>,
    /// Those that leave the file's group, any of which may have been both renamed and edited.
    by_module: BTreeMap<&'a str, &'a KnownJob>,
    /// Those that would go on deleting, by their identity.
    deleting: BTreeMap<Identity, &'a KnownJob>,
}

impl<'a> Absentees<'a> {
    pub(super) fn new(
        state: &'a State,
        databases: &'a DatabaseAccess,
        absent: &'a [KnownJob],
        group: Option<&'a str>,
        prunes: bool,
    ) -> Self {
        let (mut by_work, mut by_module) = (BTreeMap::new(), BTreeMap::new());
        // An interrupted command may have pruned a job, but one that still runs matters more.
        let pruned = absent
            .iter()
            .filter(|job| !job.is_deployed() && job.belongs_to(group));
        for job in pruned.chain(absent.iter().filter(|job| job.is_deployed())) {
            let Some(record) = &job.latest else { continue };
            for work in works(state, databases, &job.name, record) {
                by_work.insert(work, job);
            }
            if job.is_deployed() && job.belongs_to(group) {
                by_module.insert(module_of(&job.name), job);
            }
        }
        let names = absent.iter().map(|job| job.name.as_str()).collect();
        let mut absentees = Self {
            state,
            databases,
            group,
            prunes,
            all: absent,
            by_work,
            predecessors: Predecessors::new(state, databases, &names),
            by_module,
            deleting: BTreeMap::new(),
        };
        for job in absent {
            if absentees.stays(job)
                && let Some(record) = deleting_version(state, &job.name)
            {
                let record = respelled(&record, databases);
                let identity = if job.belongs_to(group) {
                    Identity::place(&job.name, &record)
                } else {
                    Identity::work(&job.name, &record)
                };
                absentees.deleting.insert(identity, job);
            }
        }
        absentees
    }

    /// Why a new job cannot be deployed, if it is a rename that would do harm.
    pub(super) fn refusal(&self, name: &str, new: &Report) -> Option<String> {
        (self.continued_deletion(name, new))
            .or_else(|| self.abandoned_run(new.predecessor.as_ref()?))
    }

    /// The refusal if the former job is pruned too early. The command waits for a first attempt that is
    /// in progress.
    fn abandoned_run(&self, former: &str) -> Option<String> {
        let job = self.all.iter().find(|job| job.name == former)?;
        if !job.is_deployed() || self.stays(job) {
            return None;
        }
        obstacle_to_rename(
            self.state,
            former,
            &[RunStage::Waiting, RunStage::InAttempt],
        )
    }

    /// The refusal if a new job renames one that would go on deleting.
    fn continued_deletion(&self, name: &str, new: &Report) -> Option<String> {
        if !can_delete(&new.requested, &new.record) {
            return None;
        }
        let record = respelled(&new.record, self.databases);
        let same_work = self.deleting.get(&Identity::work(name, &record));
        let old = same_work.or(self.deleting.get(&Identity::place(name, &record)))?;
        Some(format!(
            "this looks like a rename of {}, which would go on deleting by its own rules; {}, or \
             list both in the file",
            old.name,
            self.removal(old)
        ))
    }

    /// Whether a job is still deployed after the file is applied.
    fn stays(&self, job: &KnownJob) -> bool {
        job.is_deployed() && !(self.prunes && job.belongs_to(self.group))
    }

    /// How to remove a job that stays.
    fn removal(&self, job: &KnownJob) -> String {
        if job.belongs_to(self.group) {
            "add --prune".to_owned()
        } else {
            format!("first run `aedile plugin remove {}`", job.name)
        }
    }

    /// What to tell the operator about a new job, if it resembles one of them.
    pub(super) fn warning(&self, name: &str, report: &Report) -> Option<String> {
        let new = &report.record;
        let work = work_of(name, &respelled(new, self.databases));
        let (opening, old) = match self.by_work.get(&work) {
            Some(old) => ("this looks like", old),
            None => ("if this is", self.by_module.get(module_of(name))?),
        };
        let risks = self.risks(old, report);
        if !new.spec.enabled || risks.is_empty() {
            return None;
        }
        Some(format!(
            "warning: {opening} a rename of {}: {}",
            old.name,
            risks.join("; ")
        ))
    }

    /// What could go wrong if `new` is meant to replace `old`.
    fn risks(&self, old: &KnownJob, new: &Report) -> Vec<String> {
        let (state, name) = (self.state, &old.name);
        let mut risks = Vec::new();
        let is_restricted = old.latest.as_ref().is_some_and(|record| {
            let requested = requested_grants(state, name, record).unwrap_or_default();
            !record.spec.enabled || !missing_grants(&requested, record).is_empty()
        });
        if is_restricted {
            risks.push("that job's disable or revocation does not bind this one".to_owned());
        }
        let schedule = &new.record.spec.schedule;
        if schedule.is_interval() && new.rests_since.is_none() {
            let although = |time| format!(", although that one ran at {}", format::time(time));
            let last_run = last_begun_time(state, name)
                .map(although)
                .unwrap_or_default();
            risks.push(format!(
                "as a new job on an interval, it runs at once{last_run}"
            ));
        }
        // The command lets that job's attempt end, and is refused if a doubt remains.
        let is_awaited = old.is_deployed() && new.predecessor.as_ref() == Some(name);
        if self.stays(old) {
            risks.extend(advice_in_doubt(state, name));
            let remedy = self.removal(old);
            risks.push(format!(
                "both stay deployed, so the work can run twice; {remedy}"
            ));
        } else if !is_awaited && advice_in_doubt(state, name).is_some() {
            risks.push("its last run may have taken effect, so check the data".to_owned());
        }
        risks
    }
}
