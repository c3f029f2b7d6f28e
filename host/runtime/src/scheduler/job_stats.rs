//! Tracks each plugin's backoff, probation and statistics on this node, across terms.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, SharedClock, mutant, watch};
use aedile_control::model::entropy::Entropy;
use aedile_control::model::runs::{is_interim, is_same_entry};
use aedile_control::model::schedule::{CircuitBreaker, FailurePolicy};
use aedile_control::model::wait::Wait;
use aedile_control::model::{lock, millis};
use aedile_control::node::stop_file::StopList;
use aedile_control::{
    JobReport, JobSpec, JobState, LastTick, Permissions, RunTrigger, WantedState,
};
use aedile_log::RunRecord;

use super::activity::Activities;
use super::backoff::Backoff;
use super::canary::progress::CanaryProgress;
use super::custom_metrics::CustomMetrics;
use super::probation::{Probation, ProbationVerdict};
use super::status::TickStatus;
use super::{TickResult, health_report, metrics};
use crate::source::{JobSet, LoadedJob};

/// Runs kept in memory.
const MAX_RUNS: usize = 200;

/// Retries in a row after which a plugin is reported as making no progress.
const RETRIES_BEFORE_WARNING: u32 = 5;

#[derive(Debug, Default)]
struct Entry {
    /// The module and settings that `breaker` applies to.
    digest: String,
    settings: JobSpec,
    breaker: CircuitBreaker,
    backoff: Option<Backoff>,
    /// When the next scheduled tick is expected, by the boot clock and in Unix milliseconds.
    next: Option<(BootInstant, i64)>,
    /// The version whose tick is in progress.
    running: Option<Arc<LoadedJob>>,
    /// What its due run waits for.
    wait: Option<Wait>,
    last: Option<LastTick>,
    ticks: u64,
    failed: u64,
    cpu: Duration,
    loads: u64,
    metrics: CustomMetrics,
    /// The revision that `probation` applies to.
    revision: Option<u64>,
    probation: Probation,
    canary: CanaryProgress,
}

/// The backoff, probation and counters of all plugins on this node.
#[derive(Debug)]
pub(crate) struct JobStats {
    clock: SharedClock,
    policy: FailurePolicy,
    entries: Mutex<BTreeMap<String, Entry>>,
    /// The last runs, newest first.
    runs: Mutex<VecDeque<Arc<RunRecord>>>,
    changed: watch::Sender<u64>,
    pub(crate) activities: Activities,
}

impl JobStats {
    pub(crate) fn new(clock: SharedClock, policy: FailurePolicy) -> Self {
        Self {
            activities: Activities::new(clock.clone()),
            clock,
            policy,
            entries: Mutex::default(),
            runs: Mutex::default(),
            changed: watch::Sender::new(0),
        }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        lock(&self.entries)
    }

    /// Adds a row, which `replaces` the interim ones with its name.
    pub(crate) fn record_run(&self, run: RunRecord, replaces: bool) {
        let mut runs = lock(&self.runs);
        if replaces {
            runs.retain(|earlier| !(is_same_entry(earlier, &run) && is_interim(earlier)));
        }
        runs.truncate(MAX_RUNS - 1);
        runs.push_front(Arc::new(run));
    }

    /// The last runs, newest first.
    pub(crate) fn runs(&self) -> Vec<Arc<RunRecord>> {
        lock(&self.runs).iter().cloned().collect()
    }

    /// A counter that increases with every change.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Signals that the node's status has changed.
    pub(crate) fn notify_changed(&self) {
        self.changed
            .send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Registers the current plugins. A new module or setting may be the fix, so it
    /// resets the failure count and ends the backoff.
    pub(crate) fn install(&self, set: &JobSet) {
        let mut entries = self.entries();
        entries.retain(|name, entry| set.plugins.contains_key(name) || entry.running.is_some());
        for (name, loaded) in &set.plugins {
            entries.entry(name.clone()).or_default().install(loaded);
        }
        drop(entries);
        self.notify_changed();
    }

    /// [`Self::install`] for one plugin.
    pub(super) fn install_one(&self, loaded: &LoadedJob) {
        self.entries()
            .entry(loaded.name().to_owned())
            .or_default()
            .install(loaded);
        self.notify_changed();
    }

    /// Registers the revision that is about to tick. It starts afresh, unless it `continues` the last.
    pub(super) fn adopt(&self, loaded: &LoadedJob, continues: impl FnOnce(Option<u64>) -> bool) {
        if let Some(entry) = self.entries().get_mut(loaded.name())
            && entry.describes(loaded)
        {
            if !continues(entry.revision) {
                entry.replace(loaded);
            }
            entry.revision = loaded.revision;
        }
    }

    /// The longest delay that a plugin without `attempts` can ask for.
    pub(super) fn max_delay(&self) -> Duration {
        self.policy.quarantine
    }

    /// Adds advice to the plugin's current error.
    pub(super) fn advise(&self, name: &str, advice: &str) {
        if let Some(entry) = self.entries().get_mut(name)
            && let Some(error) = entry
                .breaker
                .error
                .as_mut()
                .filter(|error| !error.contains(advice))
        {
            *error = format!("{error}; {advice}");
        }
        self.notify_changed();
    }

    /// Lets the next run start on time after a failing one has ended. Returns the plugin's last error.
    pub(super) fn run_ended(&self, name: &str) -> Option<String> {
        let mut entries = self.entries();
        let entry = entries.get_mut(name)?;
        entry.backoff = None;
        entry.breaker.run_ended();
        entry.breaker.error.clone()
    }

    /// The plugin's backoff, if its last scheduled tick failed.
    pub(super) fn backoff(&self, name: &str) -> Option<Backoff> {
        self.entries().get(name)?.backoff
    }

    pub(super) fn change_backoff(&self, name: &str, change: impl FnOnce(&mut Backoff)) {
        let mut entries = self.entries();
        if let Some(backoff) = entries
            .get_mut(name)
            .and_then(|entry| entry.backoff.as_mut())
        {
            change(backoff);
        }
    }

    /// Ends the plugin's backoff, because the cause of its failure may be gone.
    pub(super) fn end_backoff(&self, name: &str) {
        if let Some(entry) = self.entries().get_mut(name) {
            entry.backoff = None;
        }
    }

    pub(crate) fn began(&self, loaded: &Arc<LoadedJob>) {
        if let Some(entry) = self.entries().get_mut(loaded.name()) {
            entry.running = Some(loaded.clone());
        }
        self.notify_changed();
    }

    /// Takes back [`Self::began`].
    pub(super) fn not_begun(&self, name: &str) {
        if let Some(entry) = self.entries().get_mut(name) {
            entry.running = None;
        }
        self.notify_changed();
    }

    /// Records a finished tick. Only the failure of a scheduled one causes a backoff.
    pub(crate) fn ended(&self, loaded: &LoadedJob, ticked: &TickResult, entropy: &Entropy) {
        metrics::tick(loaded, ticked);
        let mut entries = self.entries();
        let entry = entries.entry(loaded.name().to_owned()).or_default();
        entry.count(loaded, ticked);
        let before = entry.breaker.clone();
        // A newer version may have been installed during this tick.
        if entry.describes(loaded) && shows_health(loaded, ticked) {
            match ticked.end.failure {
                None => {
                    entry.breaker.succeeded();
                    entry.backoff = None;
                }
                Some(failure) => {
                    let text = ticked.end.text.clone();
                    let wait = entry.breaker.failed(failure, text, &self.policy, entropy);
                    // The run's attempts take the place of backoff and quarantine.
                    let has_attempts = loaded.settings.run_limits.attempts.is_some();
                    entry.breaker.quarantined &= !has_attempts;
                    if has_attempts && ticked.status() != TickStatus::NotStarted {
                        entry.backoff = None;
                    } else if ticked.context.trigger == Some(RunTrigger::Schedule) {
                        entry.backoff = Some(Backoff {
                            until: self.clock.boot() + wait,
                            stored_state: None,
                            follows: None,
                        });
                    }
                }
            }
        }
        let after = entry.breaker.clone();
        drop(entries);
        log_transition(loaded, &before, &after);
        self.notify_changed();
    }

    /// Sets when the next scheduled tick is expected, for the status.
    pub(super) fn set_next_run(&self, name: &str, time: Option<BootInstant>) {
        let mut entries = self.entries();
        let Some(entry) = entries.get_mut(name) else {
            return;
        };
        if entry.next.map(|(known, _)| known) == time {
            return;
        }
        entry.next = time.map(|time| {
            let wait = i64::try_from(time.since(self.clock.boot()).as_millis());
            let unix = self.clock.unix().0.saturating_add(wait.unwrap_or(i64::MAX));
            (time, unix)
        });
        drop(entries);
        self.notify_changed();
    }

    /// Applies a tick to the probation of the revision that ran it.
    pub(crate) fn judge(
        &self,
        loaded: &LoadedJob,
        ticked: &TickResult,
        after: u32,
    ) -> ProbationVerdict {
        match self.entries().get_mut(loaded.name()) {
            Some(entry) if entry.revision == loaded.revision => {
                entry.probation.judge(ticked, after)
            }
            // The revision was superseded during the tick. The result must not count
            // against its successor or trigger a rollback.
            _ => Probation::default().judge(ticked, 0),
        }
    }

    /// Shortens the backoff to `wait` if more failures, up to `after`, would roll the revision back.
    pub(super) fn shorten_backoff(&self, name: &str, wait: Duration, after: u32) {
        if let Some(entry) = self.entries().get_mut(name)
            && entry.probation.is_open(after)
            && let Some(backoff) = &mut entry.backoff
        {
            backoff.until = backoff.until.min(self.clock.boot() + wait);
        }
    }

    /// Updates the plugin's canary progress.
    pub(crate) fn canary<T>(
        &self,
        name: &str,
        change: impl FnOnce(&mut CanaryProgress) -> T,
    ) -> Option<T> {
        let changed = self
            .entries()
            .get_mut(name)
            .map(|entry| change(&mut entry.canary));
        self.notify_changed();
        changed
    }

    pub(super) fn set_wait(&self, name: &str, wait: Option<Wait>) {
        if let Some(entry) = self.entries().get_mut(name) {
            entry.wait = wait;
        }
        self.notify_changed();
    }

    /// Clears the scheduling state of the plugins under `lease` when its term ends.
    pub(crate) fn term_ended(&self, set: &JobSet, lease: Option<&str>) {
        let mut entries = self.entries();
        for (name, entry) in entries.iter_mut() {
            if let Some(loaded) = set.plugins.get(name)
                && loaded.settings.lease.as_deref() != lease
            {
                continue;
            }
            entry.running = None;
            entry.next = None;
            entry.wait = None;
        }
        drop(entries);
        self.notify_changed();
    }

    /// The plugins that need a lease: the enabled ones, and their versions whose tick is in progress.
    /// A change of lease thus lets that tick finish.
    pub(crate) fn lease_users<'a>(
        &self,
        set: &'a JobSet,
    ) -> impl Iterator<Item = Arc<LoadedJob>> + use<'a> {
        let mut ticking = Vec::new();
        for entry in self.entries().values() {
            if let Some(running) = &entry.running
                && let Some(next) = set.plugins.get(running.name())
                && next.settings.enabled
            {
                ticking.push(running.clone());
            }
        }
        let enabled = set
            .plugins
            .values()
            .filter(|loaded| loaded.settings.enabled);
        enabled.cloned().chain(ticking)
    }

    /// Whether `lease` has enabled plugins and all of them are quarantined.
    pub(crate) fn all_quarantined(&self, set: &JobSet, lease: Option<&str>) -> bool {
        let entries = self.entries();
        let mut enabled = set
            .plugins
            .iter()
            .filter(|(_, loaded)| loaded.is_led_by(lease))
            .peekable();
        enabled.peek().is_some()
            && enabled.all(|(name, _)| entries.get(name).is_some_and(|e| e.breaker.quarantined))
    }

    /// The status of every loaded or deployed plugin. `led` lists the leases that this node
    /// holds.
    pub(crate) fn status(
        &self,
        set: &JobSet,
        led: &BTreeSet<Option<String>>,
        stops: &StopList,
    ) -> Vec<JobReport> {
        let entries = self.entries();
        let mut plugins: BTreeMap<&String, &Arc<LoadedJob>> = set.plugins.iter().collect();
        // A running tick keeps the version that it started with, even if that has left the set.
        let running = entries
            .iter()
            .filter_map(|(name, entry)| Some((name, entry.running.as_ref()?)));
        plugins.extend(running.filter(|_| !mutant(Mutant::IgnoresForbiddenTick)));
        let absent = set
            .deployed
            .keys()
            .filter(|name| !plugins.contains_key(name))
            .map(|name| JobReport {
                name: name.clone(),
                state: JobState::Absent,
                ..JobReport::default()
            });
        let mut all: Vec<JobReport> = plugins
            .iter()
            .map(|(&name, &loaded)| {
                let leads = led.contains(&loaded.settings.lease);
                match entries.get(name) {
                    Some(entry) => entry.report(loaded, leads, stops),
                    None => Entry::default().report(loaded, leads, stops),
                }
            })
            .chain(absent)
            .collect();
        all.sort_by(|a, b| a.name.cmp(&b.name));
        for plugin in &mut all {
            let Some(deployed) = set.deployed.get(&plugin.name) else {
                continue;
            };
            let mut wanted = deployed.wanted.clone();
            if let WantedState::Canary { .. } = wanted.state
                && let Some(entry) = entries.get(&plugin.name)
            {
                entry.canary.report(&mut wanted.state);
                plugin.error = entry.canary.obstacle().or(plugin.error.take());
            }
            if let Some(running) = plugins.get(&plugin.name)
                && is_replaced(running, set)
            {
                wanted.state = WantedState::Swapping;
            }
            plugin.wanted = Some(wanted);
            plugin.rolled_back_from.clone_from(&deployed.rolled_back);
        }
        all
    }
}

/// Whether a tick counts towards the plugin's circuit breaker. The rejection of an input is no fault.
fn shows_health(loaded: &LoadedJob, ticked: &TickResult) -> bool {
    health_report::counts(loaded, ticked.context.had_input)
        && !ticked.is_inconclusive()
        && !ticked.rejects_input()
}

impl Entry {
    fn install(&mut self, loaded: &LoadedJob) {
        if !self.describes(loaded) {
            self.replace(loaded);
        }
        self.canary.track(loaded.canary.as_deref());
    }

    fn describes(&self, loaded: &LoadedJob) -> bool {
        self.digest == loaded.plugin.digest() && self.settings == loaded.settings
    }

    fn replace(&mut self, loaded: &LoadedJob) {
        let digest = loaded.plugin.digest();
        if self.digest != digest {
            self.loads += 1;
            self.metrics = CustomMetrics::default();
            digest.clone_into(&mut self.digest);
        }
        if self.revision != loaded.revision {
            self.revision = loaded.revision;
            self.probation = Probation::default();
        }
        self.settings.clone_from(&loaded.settings);
        self.breaker = CircuitBreaker::default();
        self.backoff = None;
        self.next = None;
    }

    /// Adds a finished tick to the statistics.
    fn count(&mut self, loaded: &LoadedJob, ticked: &TickResult) {
        self.running = None;
        self.ticks += 1;
        self.failed += u64::from(ticked.end.failure.is_some());
        self.cpu += ticked.usage.cpu;
        self.last = Some(LastTick {
            started: ticked.started.0,
            took_ms: millis(ticked.took),
            outcome: ticked.end.outcome,
            summary: ticked.end.text.clone(),
            cpu_ms: millis(ticked.usage.cpu),
            peak_memory: ticked.usage.peak_memory as u64,
            is_outside_health: !health_report::counts(loaded, ticked.context.had_input),
        });
        // The last tick of a replaced version must not bring its series back.
        if self.digest == loaded.plugin.digest() {
            self.metrics.record(ticked);
        }
    }

    /// The job's report, without its rollout. `leads` says whether this node holds its lease.
    fn report(&self, loaded: &LoadedJob, leads: bool, stops: &StopList) -> JobReport {
        let unloaded = JobReport {
            name: loaded.name().to_owned(),
            state: JobState::Absent,
            schedule: loaded.timetable.text(),
            limits: (&loaded.settings.limits.applied()).into(),
            wait: self.wait.clone(),
            canary_error: self.canary.obstacle(),
            permissions: local_permissions(loaded),
            ..JobReport::default()
        };
        if loaded.canary_only {
            return unloaded;
        }
        JobReport {
            version: loaded.manifest().version.to_string(),
            digest: loaded.plugin.digest().to_owned(),
            origin: loaded.origin.clone(),
            lease: loaded.settings.lease.clone(),
            revision: loaded.revision,
            state: self.state(loaded, leads, stops),
            last: self.last.clone(),
            next: self.next.filter(|_| leads).map(|(_, unix)| unix),
            ticks: self.ticks,
            failed: self.failed,
            cpu_ms: millis(self.cpu),
            failures: self.breaker.failures,
            loads: self.loads,
            error: self.breaker.error.clone(),
            metrics: self.metrics.values(),
            ..unloaded
        }
    }

    fn state(&self, loaded: &LoadedJob, leads: bool, stops: &StopList) -> JobState {
        if !loaded.settings.enabled {
            JobState::Disabled
        } else if stops.stops(loaded.name()) && self.running.is_none() {
            JobState::Stopped
        } else if self.running.is_some() {
            JobState::Running
        } else if self.breaker.quarantined {
            JobState::Quarantined
        } else if self.breaker.is_backing_off() {
            JobState::Backoff
        } else if leads {
            JobState::Waiting
        } else {
            JobState::Ready
        }
    }
}

/// Whether `set` has another version of this job, or none.
fn is_replaced(running: &LoadedJob, set: &JobSet) -> bool {
    match set.plugins.get(running.name()) {
        Some(next) => next.revision != running.revision || next.settings != running.settings,
        None => true,
    }
}

/// The permissions of a job that has no revision, which only its node knows.
fn local_permissions(loaded: &LoadedJob) -> Option<Permissions> {
    if loaded.revision.is_some() {
        return None;
    }
    let grants = loaded.manifest().grants.iter();
    Some(Permissions {
        grants: grants.map(ToString::to_string).collect(),
        kv_prefixes: loaded.settings.kv_prefixes.clone(),
    })
}

/// Logs health transitions only. Repeated failures and occasional retries are not logged.
fn log_transition(loaded: &LoadedJob, before: &CircuitBreaker, after: &CircuitBreaker) {
    let plugin = loaded.name();
    let version = &loaded.plugin.manifest().version;
    let reason = after.error.as_deref().unwrap_or_default();
    if after.quarantined && !before.quarantined {
        tracing::warn!(plugin, version, reason, "job quarantined");
    } else if after.faults > 0 && before.faults == 0 {
        tracing::warn!(plugin, version, reason, "job is failing");
    } else if after.faults == 0
        && after.failures == RETRIES_BEFORE_WARNING
        && before.failures < after.failures
    {
        tracing::warn!(
            plugin,
            version,
            reason,
            "job keeps retrying without progress"
        );
    } else if after.faults == 0 && before.faults > 0 {
        tracing::info!(plugin, version, "job recovered");
    }
}
