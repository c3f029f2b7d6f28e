//! One deployed plugin: its recent revisions and the one that runs.

use std::collections::BTreeSet;
use std::sync::Arc;

use aedile_clock::BootInstant;
use aedile_control as control;
use aedile_control::revisions::rollback::AUTOMATIC_AUTHOR;
use aedile_control::revisions::versions::recent;
use aedile_control::{
    Action, JobSpec, NO_STAND_IN, Origin, Problem, Record, RolledBack, Versions, Wanted,
    WantedState, grant_command, revision_key,
};
use aedile_state::State;

use super::Deployed;
use super::fetch::Job;
use super::select::{Base, Choice, LoadState, RevisionEntry, choose, versions};
use crate::source::load::{Canary, LoadedJob, timetable};
use crate::source::shared::{Claim, SharedModules};

/// How many revisions to search for one that can run.
const DEPTH: usize = 64;

/// The retry time of a failed revision that is being loaded again.
const RETRY_UNDER_WAY: BootInstant = BootInstant::from_boot(std::time::Duration::MAX);

/// The running plugin and the inputs it was built from.
#[derive(Clone, Debug)]
struct Chosen {
    /// The live version; `None` if there is only a canary.
    base: Option<Arc<LoadedJob>>,
    canary: Option<u64>,
    loaded: Arc<LoadedJob>,
}

/// One deployed plugin.
#[derive(Clone, Debug, Default)]
pub(super) struct Deployment {
    /// Number of the newest revision.
    pub(super) head: u64,
    /// The newest first.
    entries: Vec<RevisionEntry>,
    versions: Versions,
    chosen: Option<Chosen>,
    /// Whether a load must end before it is known which version runs.
    is_undecided: bool,
    /// The revision that does not load, if nothing runs because no earlier one may stand in for it.
    irreplaceable: Option<u64>,
    /// When a failed revision is due to be tried again.
    pub(super) retry_at: Option<BootInstant>,
}

/// The number of the newest revision. `known` is one that was seen before.
pub(super) fn head(state: &State, name: &str, known: Option<u64>) -> u64 {
    let mut head = known.unwrap_or(0);
    let there = |number: u64| state.kv_get(&revision_key(name, number)).is_some();
    // On the first read, or after the log was restored or pruned, scan for the latest revision.
    if head < control::first_number(state, name) || !there(head) {
        return control::latest_number(state, name);
    }
    while there(head + 1) {
        head += 1;
    }
    head
}

impl Deployment {
    /// Reads the recent revisions, keeping the load state of those that are unchanged.
    pub(super) fn read(&mut self, state: &State, name: &str, head: u64) {
        let known = std::mem::take(&mut self.entries);
        self.head = head;
        let entries = recent(state, name, DEPTH).into_iter().map(|recent| {
            let number = recent.number;
            let record = recent.record.map_err(|damaged| damaged.to_string());
            let is_same = |entry: &&RevisionEntry| entry.number == number && entry.record == record;
            if let Some(entry) = known.iter().find(is_same) {
                return entry.clone();
            }
            RevisionEntry {
                number,
                record,
                local: control::uses_local_settings(state, name, number),
                is_approved: recent.is_approved,
                load_state: LoadState::Unknown,
            }
        });
        self.entries = entries.collect();
        self.versions = versions(&self.entries);
    }

    /// Whether revisions that are held here have been pruned.
    pub(super) fn is_pruned(&self, state: &State, name: &str) -> bool {
        let oldest = self.entries.last();
        oldest.is_some_and(|entry| entry.number < control::first_number(state, name))
    }

    /// Selects the revision to run and returns the loads to start.
    pub(super) fn settle(
        &mut self,
        name: &str,
        builtin: Option<&Arc<LoadedJob>>,
        modules: &SharedModules,
        now: BootInstant,
    ) -> Vec<(Job, Option<Claim>)> {
        let embedded = builtin.map(Arc::as_ref);
        let choice = choose(&self.entries, &self.versions, now, embedded);
        let is_stopped = choice.withholds_fallback && choice.base == Base::Nothing;
        self.irreplaceable = choice
            .in_force
            .filter(|_| is_stopped)
            .map(|index| self.entries[index].number);
        self.retry_at = choice.retry_at;
        self.is_undecided = choice.base == Base::Wait;
        if let Some((index, grants)) = choice.revoked.clone() {
            self.entries[index].load_state = LoadState::Revoked(grants);
        }
        let base = match choice.base {
            Base::Entry(index) => self.ready(index),
            Base::Embedded => builtin.cloned(),
            Base::Nothing => None,
            Base::Wait => (self.chosen.as_ref())
                .and_then(|chosen| chosen.base.clone())
                .filter(|base| self.keeps_its_grants(base))
                .filter(|base| choice.keeps(base, &self.entries, embedded)),
        };
        // Claimed first, because a promotion needs the module of the canary that is forgotten below.
        let jobs = choice
            .load
            .iter()
            .filter_map(|&index| self.start(name, index));
        let claimed = jobs.map(|job| {
            let claim = modules.claim(&job.record.module);
            (job, claim)
        });
        let loads = claimed.collect();
        self.run(&choice, base);
        self.forget();
        loads
    }

    fn keeps_its_grants(&self, loaded: &LoadedJob) -> bool {
        let (number, grants) = (loaded.revision.unwrap_or(0), &loaded.manifest().grants);
        self.versions.revoked(number, grants).is_empty()
    }

    /// Marks an entry as loading.
    fn start(&mut self, name: &str, index: usize) -> Option<Job> {
        let entry = &mut self.entries[index];
        let job = Job {
            name: name.to_owned(),
            number: entry.number,
            record: entry.record.clone().ok()?,
            local: entry.local,
        };
        match &mut entry.load_state {
            // Keep reporting the failure during the retry.
            LoadState::Failed(failed) => failed.retry_at = RETRY_UNDER_WAY,
            load_state => *load_state = LoadState::Fetching,
        }
        Some(job)
    }

    /// The digest of the module whose retry is due, if any.
    pub(super) fn due_module(&self, now: BootInstant) -> Option<String> {
        let due = self.retry_at.filter(|&time| time <= now)?;
        let entry = self.entries.iter().find(|entry| match &entry.load_state {
            LoadState::Failed(failed) => failed.retry_at == due,
            _ => false,
        })?;
        let record = entry.record.as_ref().ok()?;
        record.module.digest().map(str::to_owned)
    }

    /// Makes the failed revisions of these modules due, so that one fetch serves all instances.
    pub(super) fn join_retries(&mut self, digests: &BTreeSet<String>, now: BootInstant) {
        for entry in &mut self.entries {
            if let (Ok(record), LoadState::Failed(failed)) = (&entry.record, &mut entry.load_state)
                && failed.retry_at != RETRY_UNDER_WAY
                && let Some(digest) = record.module.digest()
                && digests.contains(digest)
            {
                failed.retry_at = now;
            }
        }
    }

    fn ready(&self, index: usize) -> Option<Arc<LoadedJob>> {
        match &self.entries.get(index)?.load_state {
            LoadState::Ready(loaded) => Some(loaded.clone()),
            _ => None,
        }
    }

    /// Whether the latest revision enables the plugin. Disabling takes effect at once,
    /// whichever version is loaded. `None` if it is unreadable, or leaves that to each node.
    fn enabled(&self) -> Option<bool> {
        let record = self.entries.first()?.record.as_ref().ok()?;
        if record.removed {
            return None;
        }
        Some(record.spec.enabled)
    }

    fn run(&mut self, choice: &Choice, base: Option<Arc<LoadedJob>>) {
        let canary = if choice.canary { self.ready(0) } else { None };
        let enabled = match (self.enabled(), choice.base, base.as_ref()) {
            // A fallback follows the latest revision, even if it was written while disabled.
            (Some(enabled), Base::Entry(_), _) => enabled,
            // The built-in module is the live version until its canary is decided.
            (Some(enabled), Base::Embedded, _) if canary.is_some() => enabled,
            (Some(false), ..) => false,
            (_, Base::Wait, _) => self.chosen().is_none_or(|loaded| loaded.settings.enabled),
            (.., base) => base.is_none_or(|base| base.settings.enabled),
        };
        let number = canary.as_ref().and_then(|canary| canary.revision);
        let Some(stem) = base.clone().or_else(|| canary.clone()) else {
            self.chosen = None;
            return;
        };
        let mut settings = stem.settings.clone();
        settings.enabled = enabled;
        let (grants, prefixes) = (&mut settings.grants, &mut settings.kv_prefixes);
        self.versions
            .restrict(stem.revision.unwrap_or(0), grants, prefixes);
        let live_timetable = self
            .unloadable_live()
            .filter(|_| stem.has_effects())
            .and_then(|live| {
                let schedule = live.spec.schedule.clone();
                let rescheduled = JobSpec {
                    schedule,
                    ..settings.clone()
                };
                let timetable = timetable(&stem.plugin, &rescheduled).ok()?;
                settings = rescheduled;
                Some(timetable)
            });
        if let Some(chosen) = &self.chosen
            && chosen.base.as_ref().map(Arc::as_ptr) == base.as_ref().map(Arc::as_ptr)
            && chosen.canary == number
            && chosen.loaded.settings == settings
        {
            return;
        }
        let loaded = if canary.is_none() && settings == stem.settings {
            stem
        } else {
            let mut loaded = LoadedJob::clone(&stem);
            loaded.settings = settings;
            loaded.timetable = live_timetable.unwrap_or(loaded.timetable);
            loaded.canary_only = base.is_none();
            loaded.canary = canary.map(|canary| {
                Arc::new(Canary {
                    revision: canary.revision.unwrap_or(self.head),
                    runs: self.entries.first().map_or(0, RevisionEntry::canary),
                    loaded: canary,
                })
            });
            Arc::new(loaded)
        };
        self.chosen = Some(Chosen {
            base,
            canary: number,
            loaded,
        });
    }

    /// The live revision, if it has failed to load. A plugin with effects follows its schedule even
    /// while an earlier version runs in its place.
    fn unloadable_live(&self) -> Option<&Record> {
        let live = self.versions.live.as_ref()?;
        let entry = self
            .entries
            .iter()
            .find(|entry| entry.number == live.number)?;
        let has_failed = matches!(
            entry.load_state,
            LoadState::Refused(_) | LoadState::Failed(_)
        );
        if !has_failed || entry.local {
            return None;
        }
        Some(&live.record)
    }

    /// Drops the modules of older revisions that are neither live nor a canary.
    fn forget(&mut self) {
        let base = self.chosen.as_ref().and_then(|chosen| chosen.base.as_ref());
        let canary = self.chosen.as_ref().and_then(|chosen| chosen.canary);
        for (index, entry) in self.entries.iter_mut().enumerate() {
            let LoadState::Ready(loaded) = &entry.load_state else {
                continue;
            };
            let runs = base.is_some_and(|base| Arc::ptr_eq(base, loaded));
            if !runs && canary != Some(entry.number) && index > 0 {
                entry.load_state = LoadState::Unknown;
            }
        }
    }

    pub(super) fn compiling(&mut self, number: u64) {
        if let Some(entry) = self.entry(number)
            && matches!(entry.load_state, LoadState::Fetching)
        {
            entry.load_state = LoadState::Compiling;
        }
    }

    pub(super) fn found(&mut self, number: u64, load_state: LoadState) {
        if let Some(entry) = self.entry(number) {
            entry.load_state = load_state;
        }
    }

    fn entry(&mut self, number: u64) -> Option<&mut RevisionEntry> {
        self.entries.iter_mut().find(|entry| entry.number == number)
    }

    pub(super) fn tries(&self, number: u64) -> u32 {
        let entry = self.entries.iter().find(|entry| entry.number == number);
        match entry.map(|entry| &entry.load_state) {
            Some(LoadState::Failed(failed)) => failed.tries,
            _ => 0,
        }
    }

    pub(super) fn chosen(&self) -> Option<&Arc<LoadedJob>> {
        self.chosen.as_ref().map(|chosen| &chosen.loaded)
    }

    /// Whether the latest revision is a removal.
    pub(super) fn removed(&self) -> bool {
        let newest = self.entries.first().map(|entry| &entry.record);
        matches!(newest, Some(Ok(record)) if record.removed)
    }

    pub(super) fn status(&self, name: &str) -> Deployed {
        let Some(newest) = self.entries.first() else {
            return Deployed::default();
        };
        let (digest, version) = match &newest.record {
            Ok(record) => (
                record.module.digest().unwrap_or_default().to_owned(),
                record.version.clone(),
            ),
            Err(_) => Default::default(),
        };
        Deployed {
            wanted: Wanted {
                number: newest.number,
                digest,
                version,
                state: match self.state_of(name, newest) {
                    // A candidate is not in place before the live version beside it is.
                    _ if self.is_undecided && self.is_ready_candidate(newest) => {
                        WantedState::Fetching
                    }
                    state => state,
                },
            },
            written_at: newest.record.as_ref().ok().map(|record| record.at_ms),
            rolled_back: self.rolled_back(),
        }
    }

    fn state_of(&self, name: &str, entry: &RevisionEntry) -> WantedState {
        let mut state = wanted(name, entry);
        if let WantedState::Refused { reason } | WantedState::Retrying { reason, .. } = &mut state
            && self.irreplaceable == Some(entry.number)
        {
            reason.push_str(NO_STAND_IN);
        }
        state
    }

    fn is_ready_candidate(&self, newest: &RevisionEntry) -> bool {
        self.versions.candidate.is_some()
            && matches!(
                newest.load_state,
                LoadState::Ready(_) | LoadState::NeedsApproval(_)
            )
    }

    fn rolled_back(&self) -> Option<RolledBack> {
        let [newest, bad, ..] = self.entries.as_slice() else {
            return None;
        };
        let record = newest.record.as_ref().ok()?;
        let by = record.who.strip_prefix(AUTOMATIC_AUTHOR)?;
        let bad_record = bad.record.as_ref().ok()?;
        if record.action != Action::Rollback {
            return None;
        }
        Some(RolledBack {
            number: bad.number,
            version: bad_record.version.clone(),
            digest: bad_record.module.digest().unwrap_or_default().to_owned(),
            by: by.to_owned(),
            why: record.why.clone(),
            at: record.at_ms,
        })
    }

    /// Why the newest revision, or else the live one, does not run; none if they do or soon will.
    pub(super) fn problem(&self, name: &str) -> Option<Problem> {
        let live = self.versions.live.as_ref().map(|live| live.number);
        let live = self.entries.iter().find(|entry| Some(entry.number) == live);
        // That nothing runs matters more than the problem of a candidate.
        let newest = self
            .entries
            .first()
            .filter(|_| self.irreplaceable.is_none());
        let mut entries = newest.into_iter().chain(live);
        entries.find_map(|entry| self.problem_of(name, entry))
    }

    fn problem_of(&self, name: &str, entry: &RevisionEntry) -> Option<Problem> {
        let text = match self.state_of(name, entry) {
            WantedState::Refused { reason } | WantedState::Retrying { reason, .. } => reason,
            WantedState::NeedsApproval { missing, command } => format!(
                "the job is missing grants ({}); grant them with `{command}`",
                missing.join(", ")
            ),
            _ => return None,
        };
        Some(Problem {
            origin: Origin::Revision(entry.number),
            plugin: Some(name.to_owned()),
            text,
            keeps_running: self
                .chosen
                .as_ref()
                .is_some_and(|chosen| chosen.base.is_some()),
        })
    }
}

fn wanted(name: &str, newest: &RevisionEntry) -> WantedState {
    match &newest.record {
        Err(reason) => {
            return WantedState::Refused {
                reason: reason.clone(),
            };
        }
        Ok(record) if record.removed => return WantedState::Running,
        Ok(_) => {}
    }
    match &newest.load_state {
        LoadState::Unknown | LoadState::Fetching => WantedState::Fetching,
        LoadState::Compiling => WantedState::Compiling,
        LoadState::Ready(_) if newest.canary() > 0 => WantedState::Canary {
            done: 0,
            of: newest.canary(),
            differing: 0,
            last: None,
            awaits_promotion: None,
        },
        LoadState::Ready(_) => WantedState::Running,
        LoadState::NeedsApproval(missing) | LoadState::Revoked(missing) => {
            WantedState::NeedsApproval {
                missing: missing.iter().map(ToString::to_string).collect(),
                command: grant_command(name, missing),
            }
        }
        LoadState::Refused(reason) => WantedState::Refused {
            reason: reason.clone(),
        },
        LoadState::Failed(failed) if failed.transient => WantedState::Retrying {
            reason: failed.reason.clone(),
            tries: failed.tries,
        },
        LoadState::Failed(failed) => WantedState::Refused {
            reason: failed.reason.clone(),
        },
    }
}
