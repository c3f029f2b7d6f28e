//! Tracks each plugin's health on this node, across terms.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, watch};
use aedile_log::RunRecord;

use super::TickResult;
use super::activity::Activities;
use super::canary::Progress;
use super::custom_metrics::CustomMetrics;
use super::metrics;
use super::probation::{Probation, Verdict};
use crate::control::stop_file::StopList;
use crate::model::entropy::Entropy;
use crate::model::lock;
use crate::model::schedule::{CircuitBreaker, FailurePolicy};
use crate::model::status::{LastTick, PluginState, PluginStatus, WantedState};
use crate::source::{LoadedPlugin, PluginSet};

/// Runs kept in memory.
const MAX_RUNS: usize = 200;

/// Keeps a plugin that always reports more work from ticking in a busy loop. It doubles while the
/// plugin reports none as done.
const CONTINUATION_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE_DOUBLINGS: u32 = 9;

/// Retries in a row after which a plugin is reported as making no progress.
const RETRIES_BEFORE_WARNING: u32 = 5;

#[derive(Debug, Default)]
struct Entry {
    /// The module and configuration that `breaker` applies to.
    digest: String,
    config: String,
    breaker: CircuitBreaker,
    /// End of the current backoff, which carries over to the next term.
    not_before: Option<BootInstant>,
    next: Option<i64>,
    /// The ticks in a row that asked for another without reporting any work.
    stalls: u32,
    /// The version whose tick is in progress.
    running: Option<Arc<LoadedPlugin>>,
    last: Option<LastTick>,
    ticks: u64,
    failed: u64,
    cpu: Duration,
    loads: u64,
    metrics: CustomMetrics,
    /// The revision that `probation` applies to.
    revision: Option<u64>,
    probation: Probation,
    canary: Progress,
}

/// The health of all plugins on this node.
#[derive(Debug)]
pub(crate) struct PluginHealthRegistry {
    clock: SharedClock,
    policy: FailurePolicy,
    entries: Mutex<BTreeMap<String, Entry>>,
    /// The last runs, newest first.
    runs: Mutex<VecDeque<Arc<RunRecord>>>,
    changed: watch::Sender<u64>,
    pub(crate) activities: Activities,
}

impl PluginHealthRegistry {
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

    pub(crate) fn record_run(&self, run: RunRecord) {
        let mut runs = lock(&self.runs);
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

    /// Registers the current plugins. A new module, configuration or revision resets the
    /// failure count.
    pub(crate) fn install(&self, set: &PluginSet) {
        let mut entries = self.entries();
        entries.retain(|name, _| set.plugins.contains_key(name));
        for (name, loaded) in &set.plugins {
            let entry = entries.entry(name.clone()).or_default();
            let digest = loaded.plugin.digest();
            if entry.digest != digest || entry.config != loaded.config {
                if entry.digest != digest {
                    entry.loads += 1;
                    entry.metrics = CustomMetrics::default();
                }
                digest.clone_into(&mut entry.digest);
                entry.config.clone_from(&loaded.config);
                entry.breaker = CircuitBreaker::default();
                entry.not_before = None;
            }
            if entry.revision != loaded.revision {
                entry.revision = loaded.revision;
                entry.probation = Probation::default();
                entry.breaker = CircuitBreaker::default();
                entry.not_before = None;
            }
            entry.canary.track(loaded.canary.as_deref());
        }
        drop(entries);
        self.notify_changed();
    }

    /// The end of the plugin's backoff, if it has one.
    pub(crate) fn not_before(&self, name: &str) -> Option<BootInstant> {
        self.entries().get(name).and_then(|entry| entry.not_before)
    }

    pub(crate) fn began(&self, loaded: &Arc<LoadedPlugin>) {
        if let Some(entry) = self.entries().get_mut(loaded.name()) {
            entry.running = Some(loaded.clone());
            entry.next = None;
        }
        self.notify_changed();
    }

    /// Records a finished tick and returns the delay before the next. `None` if a cron
    /// schedule or a run request determines the next tick.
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
        entry.cpu += ticked.usage.cpu;
        entry.last = Some(LastTick {
            started: ticked.started.0,
            took_ms: u64::try_from(ticked.took.as_millis()).unwrap_or(u64::MAX),
            outcome: ticked.end.outcome.to_owned(),
            summary: ticked.end.text.clone(),
            cpu_ms: u64::try_from(ticked.usage.cpu.as_millis()).unwrap_or(u64::MAX),
            peak_memory: ticked.peak_memory as u64,
        });
        // The last tick of a replaced version must not bring its series back.
        if entry.digest == loaded.plugin.digest() {
            entry.metrics.record(ticked);
        }
        entry.failed += u64::from(ticked.end.failure.is_some());
        let before = entry.breaker.clone();
        let wait = match ticked.end.failure {
            // A newer version was installed during this tick. Do not charge it.
            _ if entry.revision != loaded.revision
                || entry.digest != loaded.plugin.digest()
                || entry.config != loaded.config =>
            {
                Some(Duration::ZERO)
            }
            None => {
                if !ticked.end.lost {
                    entry.breaker.succeeded();
                }
                entry.not_before = None;
                let stalled = ticked.continues() && !ticked.is_under_way();
                entry.stalls = if stalled {
                    entry.stalls.saturating_add(1)
                } else {
                    0
                };
                if entry.stalls == MAX_PAUSE_DOUBLINGS {
                    let plugin = loaded.name();
                    tracing::warn!(plugin, "plugin keeps reporting more work but does none");
                }
                if ticked.should_continue() {
                    Some(Duration::ZERO)
                } else if ticked.continues() {
                    let pause = CONTINUATION_PAUSE * (1 << entry.stalls.min(MAX_PAUSE_DOUBLINGS));
                    let scheduled = loaded.timetable.wait(ticked.took, entropy);
                    Some(scheduled.map_or(pause, |scheduled| scheduled.min(pause)))
                } else {
                    loaded.timetable.wait(ticked.took, entropy)
                }
            }
            Some(_) if ticked.rejects_input() => loaded.timetable.wait(ticked.took, entropy),
            Some(failure) => {
                let text = ticked.end.text.clone();
                let wait = entry.breaker.failed(failure, text, &self.policy, entropy);
                entry.not_before = Some(self.clock.boot() + wait);
                Some(wait)
            }
        };
        let after = entry.breaker.clone();
        drop(entries);
        log_transition(loaded, &before, &after);
        self.due_in(loaded.name(), wait);
        wait
    }

    /// Sets the time until the next tick, for the status.
    pub(crate) fn due_in(&self, name: &str, wait: Option<Duration>) {
        if let Some(entry) = self.entries().get_mut(name) {
            entry.next = wait.map(|wait| {
                let wait = i64::try_from(wait.as_millis()).unwrap_or(i64::MAX);
                self.clock.unix().0.saturating_add(wait)
            });
        }
        self.notify_changed();
    }

    /// Applies a tick to the probation of the revision that ran it.
    pub(crate) fn judge(&self, loaded: &LoadedPlugin, ticked: &TickResult, after: u32) -> Verdict {
        match self.entries().get_mut(loaded.name()) {
            Some(entry) if entry.revision == loaded.revision => {
                entry.probation.judge(ticked, after)
            }
            // The revision was superseded during the tick. The result must not count
            // against its successor or trigger a rollback.
            _ => Probation::default().judge(ticked, 0),
        }
    }

    /// Shortens the backoff to `wait` if more failures, up to `after`, would roll the
    /// revision back. Returns whether it did.
    pub(crate) fn shorten_backoff(&self, name: &str, wait: Duration, after: u32) -> bool {
        match self.entries().get_mut(name) {
            Some(entry) if entry.probation.is_open(after) => {
                entry.not_before = entry.not_before.min(Some(self.clock.boot() + wait));
            }
            _ => return false,
        }
        self.due_in(name, Some(wait));
        true
    }

    /// Updates the plugin's canary progress.
    pub(crate) fn canary<T>(
        &self,
        name: &str,
        change: impl FnOnce(&mut Progress) -> T,
    ) -> Option<T> {
        let changed = self
            .entries()
            .get_mut(name)
            .map(|entry| change(&mut entry.canary));
        self.notify_changed();
        changed
    }

    /// Clears the scheduling state of the plugins under `lease` when its term ends.
    pub(crate) fn term_ended(&self, set: &PluginSet, lease: Option<&str>) {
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
        self.notify_changed();
    }

    /// Whether `lease` has enabled plugins and all of them are quarantined.
    pub(crate) fn all_quarantined(&self, set: &PluginSet, lease: Option<&str>) -> bool {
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
        set: &PluginSet,
        led: &BTreeSet<Option<String>>,
        stops: &StopList,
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
                if loaded.canary_only {
                    return PluginStatus {
                        name: name.clone(),
                        state: PluginState::Absent,
                        schedule: loaded.timetable.text(),
                        limits: (&loaded.settings.limits).into(),
                        ..PluginStatus::default()
                    };
                }
                let leads = led.contains(&loaded.settings.lease);
                // A running tick keeps the version that it started with.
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
                    next: if leads { entry.next } else { None },
                    ticks: entry.ticks,
                    failed: entry.failed,
                    cpu_ms: u64::try_from(entry.cpu.as_millis()).unwrap_or(u64::MAX),
                    failures: entry.breaker.failures,
                    loads: entry.loads,
                    error: entry.breaker.error.clone(),
                    metrics: entry.metrics.values(),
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
                (*done, *differing, *last) = entry.canary.counts();
                plugin.error = entry.canary.obstacle().or(plugin.error.take());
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
    fn state(&self, loaded: &LoadedPlugin, leads: bool, stops: &StopList) -> PluginState {
        if !loaded.settings.enabled {
            PluginState::Disabled
        } else if stops.stops(loaded.name()) && self.running.is_none() {
            PluginState::Stopped
        } else if self.running.is_some() {
            PluginState::Running
        } else if self.breaker.quarantined {
            PluginState::Quarantined
        } else if self.breaker.failures > 0 {
            PluginState::Backoff
        } else if leads {
            PluginState::Waiting
        } else {
            PluginState::Ready
        }
    }
}

/// Logs health transitions only. Repeated failures and occasional retries are not logged.
fn log_transition(loaded: &LoadedPlugin, before: &CircuitBreaker, after: &CircuitBreaker) {
    let plugin = loaded.name();
    let version = &loaded.plugin.manifest().version;
    let reason = after.error.as_deref().unwrap_or_default();
    if after.quarantined && !before.quarantined {
        tracing::warn!(plugin, version, reason, "plugin quarantined");
    } else if after.faults > 0 && before.faults == 0 {
        tracing::warn!(plugin, version, reason, "plugin is failing");
    } else if after.faults == 0
        && after.failures == RETRIES_BEFORE_WARNING
        && before.failures < after.failures
    {
        tracing::warn!(
            plugin,
            version,
            reason,
            "plugin keeps retrying without progress"
        );
    } else if after.faults == 0 && before.faults > 0 {
        tracing::info!(plugin, version, "plugin recovered");
    }
}
