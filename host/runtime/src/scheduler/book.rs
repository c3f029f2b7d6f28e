//! How each plugin has been doing on this node, across terms.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, watch};
use aedile_log::RunRecord;

use super::TickResult;
use super::canary::Progress;
use super::probation::{Probation, Verdict};
use crate::control::stop_file::Stops;
use crate::model::entropy::Entropy;
use crate::model::schedule::{Policy, Record};
use crate::model::status::{LastTick, PluginState, PluginStatus, WantedState};
use crate::scheduler::metrics;
use crate::source::{LoadedPlugin, PluginSet};

/// Most figures that are kept of a plugin: it may name others in each tick.
const METRICS: usize = 256;
/// Most runs that are kept in memory.
const RUNS: usize = 200;

#[derive(Debug, Default)]
struct Entry {
    /// Which module and settings the record is about.
    digest: String,
    config: String,
    record: Record,
    /// Not before this, whatever term it is: failures outlive a term.
    not_before: Option<BootInstant>,
    next: Option<i64>,
    /// What ticks at the moment.
    running: Option<Arc<LoadedPlugin>>,
    last: Option<LastTick>,
    ticks: u64,
    failed: u64,
    cpu: Duration,
    loads: u64,
    metrics: BTreeMap<String, f64>,
    /// The revision that runs, and how its first ticks go.
    revision: Option<u64>,
    probation: Probation,
    /// How the revision on trial does.
    canary: Progress,
}

/// The records of all plugins.
#[derive(Debug)]
pub(crate) struct Book {
    clock: SharedClock,
    policy: Policy,
    entries: Mutex<BTreeMap<String, Entry>>,
    /// The last runs, newest first.
    runs: Mutex<VecDeque<Arc<RunRecord>>>,
    changed: watch::Sender<u64>,
}

impl Book {
    pub(crate) fn new(clock: SharedClock, policy: Policy) -> Self {
        Self {
            clock,
            policy,
            entries: Mutex::default(),
            runs: Mutex::default(),
            changed: watch::Sender::new(0),
        }
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Remember a run.
    pub(crate) fn ran(&self, run: RunRecord) {
        let mut runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        runs.truncate(RUNS - 1);
        runs.push_front(Arc::new(run));
    }

    /// The last runs, newest first.
    pub(crate) fn runs(&self) -> Vec<Arc<RunRecord>> {
        let runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        runs.iter().cloned().collect()
    }

    /// Rises with every change.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }

    /// Something about this node has changed.
    pub(crate) fn touch(&self) {
        self.changed
            .send_modify(|count| *count = count.wrapping_add(1));
    }

    /// Take note of the plugins that run now: a new module or configuration
    /// begins with a clean slate.
    pub(crate) fn install(&self, set: &PluginSet) {
        let mut entries = self.entries();
        entries.retain(|name, _| set.plugins.contains_key(name));
        for (name, loaded) in &set.plugins {
            let entry = entries.entry(name.clone()).or_default();
            let digest = loaded.plugin.digest();
            if entry.digest != digest || entry.config != loaded.config {
                if entry.digest != digest {
                    entry.loads += 1;
                }
                digest.clone_into(&mut entry.digest);
                entry.config.clone_from(&loaded.config);
                entry.record = Record::default();
                entry.not_before = None;
            }
            if entry.revision != loaded.revision {
                entry.revision = loaded.revision;
                entry.probation = Probation::default();
            }
            entry.canary.of(loaded.trial.as_deref());
        }
        drop(entries);
        self.touch();
    }

    /// When a plugin may run at the earliest; at once if it has no debts.
    pub(crate) fn not_before(&self, name: &str) -> Option<BootInstant> {
        self.entries().get(name).and_then(|entry| entry.not_before)
    }

    /// A tick begins.
    pub(crate) fn began(&self, loaded: &Arc<LoadedPlugin>) {
        if let Some(entry) = self.entries().get_mut(loaded.name()) {
            entry.running = Some(loaded.clone());
            entry.next = None;
        }
        self.touch();
    }

    /// A tick has ended: how long to wait before the next; none if a calendar or
    /// an operator decides.
    pub(crate) fn ended(
        &self,
        loaded: &LoadedPlugin,
        ticked: &TickResult,
        entropy: &Entropy,
    ) -> Option<Duration> {
        metrics::tick(loaded, ticked);
        let mut entries = self.entries();
        let entry = entries.entry(loaded.name().to_owned()).or_default();
        entry.running = None;
        entry.ticks += 1;
        entry.cpu += ticked.cpu;
        entry.last = Some(LastTick {
            started: ticked.started.0,
            took_ms: u64::try_from(ticked.took.as_millis()).unwrap_or(u64::MAX),
            outcome: ticked.end.outcome.to_owned(),
            summary: ticked.end.text.clone(),
            cpu_ms: u64::try_from(ticked.cpu.as_millis()).unwrap_or(u64::MAX),
            peak_memory: ticked.peak_memory as u64,
        });
        for (name, by) in &ticked.counters {
            if entry.metrics.len() < METRICS || entry.metrics.contains_key(name) {
                *entry.metrics.entry(name.clone()).or_insert(0.0) += *by as f64;
            }
        }
        for (name, value) in &ticked.gauges {
            if entry.metrics.len() < METRICS || entry.metrics.contains_key(name) {
                entry.metrics.insert(name.clone(), *value);
            }
        }
        entry.failed += u64::from(ticked.end.failure.is_some());
        let before = entry.record.clone();
        let wait = match ticked.end.failure {
            // The slate of a newer version, laid while this one ticked, stays clean.
            _ if entry.digest != loaded.plugin.digest() || entry.config != loaded.config => {
                Some(Duration::ZERO)
            }
            None => {
                if !ticked.end.lost {
                    entry.record.succeeded();
                }
                entry.not_before = None;
                if ticked.should_continue() {
                    Some(Duration::ZERO)
                } else {
                    loaded.timetable.wait(ticked.took, entropy)
                }
            }
            Some(failure) => {
                let text = ticked.end.text.clone();
                let wait = entry.record.failed(failure, text, &self.policy, entropy);
                entry.not_before = Some(self.clock.boot() + wait);
                Some(wait)
            }
        };
        let after = entry.record.clone();
        drop(entries);
        tell(loaded, &before, &after);
        self.due_in(loaded.name(), wait);
        wait
    }

    /// The next tick is due after this time; none if nothing is due.
    pub(crate) fn due_in(&self, name: &str, wait: Option<Duration>) {
        if let Some(entry) = self.entries().get_mut(name) {
            entry.next = wait.map(|wait| {
                let wait = i64::try_from(wait.as_millis()).unwrap_or(i64::MAX);
                self.clock.unix().0.saturating_add(wait)
            });
        }
        self.touch();
    }

    /// What a tick says about the revision that it ran: its first ones decide.
    pub(crate) fn judge(&self, loaded: &LoadedPlugin, ticked: &TickResult, after: u32) -> Verdict {
        match self.entries().get_mut(loaded.name()) {
            Some(entry) if entry.revision == loaded.revision => {
                entry.probation.judge(ticked, after)
            }
            // It ended when the next revision was already there: that one is not
            // judged by it, and this one is not taken back any more.
            _ => Probation::default().judge(ticked, 0),
        }
    }

    /// Change what is known of the revision on trial.
    pub(crate) fn canary<T>(
        &self,
        name: &str,
        change: impl FnOnce(&mut Progress) -> T,
    ) -> Option<T> {
        let changed = self
            .entries()
            .get_mut(name)
            .map(|entry| change(&mut entry.canary));
        self.touch();
        changed
    }

    /// A term of this lease is over: nothing that it led is due.
    pub(crate) fn rest(&self, set: &PluginSet, lease: Option<&str>) {
        let others = |name: &str| {
            let loaded = set.plugins.get(name);
            loaded.is_some_and(|loaded| loaded.settings.lease.as_deref() != lease)
        };
        let mut entries = self.entries();
        for (_, entry) in entries.iter_mut().filter(|(name, _)| !others(name)) {
            entry.running = None;
            entry.next = None;
        }
        drop(entries);
        self.touch();
    }

    /// Whether there is a plugin that may run under this lease, and every one is
    /// quarantined.
    pub(crate) fn dead(&self, set: &PluginSet, lease: Option<&str>) -> bool {
        let entries = self.entries();
        let mut enabled = set
            .plugins
            .iter()
            .filter(|(_, loaded)| loaded.is_led_by(lease))
            .peekable();
        enabled.peek().is_some()
            && enabled.all(|(name, _)| entries.get(name).is_some_and(|e| e.record.quarantined))
    }

    /// How the plugins stand: those that run, and those that are wanted and do not.
    /// `led` has the leases that this node holds.
    pub(crate) fn status(
        &self,
        set: &PluginSet,
        led: &BTreeSet<Option<String>>,
        stops: &Stops,
    ) -> Vec<PluginStatus> {
        let entries = self.entries();
        let absent = set
            .deployed
            .keys()
            .filter(|name| !set.plugins.contains_key(*name))
            .map(|name| PluginStatus {
                name: name.clone(),
                state: PluginState::Absent,
                ..PluginStatus::default()
            });
        let mut all: Vec<PluginStatus> = set
            .plugins
            .iter()
            .map(|(name, loaded)| {
                let empty = Entry::default();
                let entry = entries.get(name).unwrap_or(&empty);
                if loaded.shadow {
                    return PluginStatus {
                        name: name.clone(),
                        state: PluginState::Absent,
                        schedule: loaded.timetable.text(),
                        limits: (&loaded.settings.limits).into(),
                        ..PluginStatus::default()
                    };
                }
                let leads = led.contains(&loaded.settings.lease);
                // A tick goes on with the version that it began with.
                let loaded = entry.running.as_ref().unwrap_or(loaded);
                PluginStatus {
                    name: name.clone(),
                    version: loaded.manifest().version.to_string(),
                    digest: loaded.plugin.digest().to_owned(),
                    origin: loaded.origin.clone(),
                    lease: loaded.settings.lease.clone(),
                    revision: loaded.revision,
                    wanted: None,
                    rolled_back_from: None,
                    schedule: loaded.timetable.text(),
                    limits: (&loaded.settings.limits).into(),
                    state: entry.state(loaded, leads, stops),
                    last: entry.last.clone(),
                    next: entry.next.filter(|_| leads),
                    ticks: entry.ticks,
                    failed: entry.failed,
                    cpu_ms: u64::try_from(entry.cpu.as_millis()).unwrap_or(u64::MAX),
                    failures: entry.record.failures,
                    loads: entry.loads,
                    error: entry.record.error.clone(),
                    metrics: entry.metrics.clone(),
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
            if let WantedState::Canary {
                done,
                differing,
                last,
                ..
            } = &mut wanted.state
                && let Some(entry) = entries.get(&plugin.name)
            {
                (*done, *differing, *last) = entry.canary.figures();
            }
            let other = plugin.revision != Some(wanted.number);
            if wanted.state == WantedState::Running && plugin.state == PluginState::Running && other
            {
                wanted.state = WantedState::Swapping;
            }
            plugin.wanted = Some(wanted);
            plugin.rolled_back_from.clone_from(&deployed.rolled_back);
        }
        all
    }
}

impl Entry {
    fn state(&self, loaded: &LoadedPlugin, leads: bool, stops: &Stops) -> PluginState {
        if !loaded.settings.enabled {
            PluginState::Disabled
        } else if stops.stops(loaded.name()) && self.running.is_none() {
            PluginState::Stopped
        } else if self.running.is_some() {
            PluginState::Running
        } else if self.record.quarantined {
            PluginState::Quarantined
        } else if self.record.failures > 0 {
            PluginState::Backoff
        } else if leads {
            PluginState::Waiting
        } else {
            PluginState::Ready
        }
    }
}

/// Say in the log when a plugin begins to fail, is tried less often for it, and works
/// again; not each time that it fails, nor when it had to wait for something.
fn tell(loaded: &LoadedPlugin, before: &Record, after: &Record) {
    let (plugin, version) = (loaded.name(), &loaded.plugin.manifest().version);
    let reason = after.error.as_deref().unwrap_or_default();
    if after.quarantined && !before.quarantined {
        tracing::warn!(plugin, version, reason, "a plugin is quarantined");
    } else if after.faults > 0 && before.faults == 0 {
        tracing::warn!(plugin, version, reason, "a plugin fails");
    } else if after.faults == 0 && before.faults > 0 {
        tracing::info!(plugin, version, "a plugin works again");
    }
}
