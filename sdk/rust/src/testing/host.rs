//! The test host, with its clock, scripted responses and recorded calls.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use super::{External, Model, SqlDatabase};
use crate::guest::parse;
use crate::host::{Job, Logging, Metrics};
use crate::{
    Answer, AttemptInfo, CallError, DeleteOutcome, ErrorKind, Failure, HostError, Level, ObjectId,
    Plugin, Report, RunInfo, RunTotals, RunTrigger, Stored, StreamId, Sweep, TimestampMs,
    checkpoint,
};

/// A recorded call to a host function that has side effects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// `commands.expire-reservations`.
    ExpireReservations,
    /// `commands.clean-destroyed`.
    CleanDestroyed(Vec<ObjectId>),
    /// `commands.put-kv` and `commands.put-kv-if-absent`: the keys.
    PutKv(Vec<String>),
    /// `commands.delete-kv`.
    DeleteKv(Vec<String>),
    /// A destructive command, by the name of its function.
    Destructive(&'static str),
    /// `storage.delete`.
    Delete(Vec<ObjectId>),
    /// `storage.find-orphans`.
    FindOrphans,
    /// `storage.delete-orphan`.
    DeleteOrphan(Vec<ObjectId>),
    /// `commands.compact-away`: each stream with the objects to remove.
    CompactAway(Vec<(StreamId, Vec<ObjectId>)>),
    /// `commands.trim-stream`: each stream with its new start offset.
    TrimStream(Vec<(StreamId, u64)>),
    /// `commands.delete-stream`.
    DeleteStream(Vec<StreamId>),
}

/// A log line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The severity.
    pub level: Level,
    /// Its text.
    pub message: String,
}

/// An in-memory host for testing plugins natively.
#[derive(Debug)]
pub struct Host {
    /// The current state. A tick reads a [pinned](Host::pin) copy.
    pub state: Model,
    /// Objects in the store and their bytes.
    pub stored: BTreeMap<ObjectId, Vec<u8>>,
    /// Errors that `head` and `read` return for specific objects.
    pub damaged: BTreeMap<ObjectId, HostError>,
    /// Overrides the delete outcome for specific objects.
    pub delete_outcomes: BTreeMap<ObjectId, DeleteOutcome>,
    /// Scripted answers for the next command calls. Each call takes one answer, returns it
    /// for every item and leaves the state unchanged.
    pub answers: VecDeque<Answer>,
    /// Scripted results for successive `find_orphans` calls; the last one repeats. If
    /// empty, there are no orphans.
    pub sweeps: VecDeque<Sweep>,
    /// Makes `should_stop` return true once this many calls have been recorded.
    pub stop_after: Option<usize>,
    /// Wall-clock time that each recorded call consumes.
    pub call_takes: Duration,
    /// Prefixes besides the plugin's own that it may write.
    pub kv_prefixes: Vec<String>,
    /// Objects that [`State::destroyed`](crate::State::destroyed) leaves out.
    /// A failed delete adds its object when the view is pinned again.
    pub backed_off: BTreeSet<ObjectId>,
    /// The plugin's calls with side effects, in order.
    pub calls: Vec<Call>,
    /// The gauges as last set.
    pub gauges: BTreeMap<String, f64>,
    /// The counters.
    pub counters: BTreeMap<String, u64>,
    /// The run's input.
    pub input: Option<String>,
    /// The run of every tick. Change its id to start another. At first it has the id `dry-run`,
    /// and is scheduled for the time at which the clock begins.
    pub current_run: RunInfo,
    /// The attempt of every tick. Requests set its `has_sent`, and a new tick clears that.
    pub current_attempt: AttemptInfo,
    /// What every tick reads as the totals of its run.
    pub run_totals: RunTotals,
    pause: RefCell<Option<String>>,
    pub(super) errors: BTreeMap<usize, HostError>,
    pub(super) external: RefCell<External>,
    pub(super) databases: RefCell<BTreeMap<String, SqlDatabase>>,
    pub(super) view: Model,
    pub(super) index: u64,
    pub(super) failed: BTreeSet<ObjectId>,
    pub(super) gone: BTreeSet<ObjectId>,
    pub(super) pages: Cell<u64>,
    /// The number of calls of `random`.
    draws: Cell<u64>,
    lines: RefCell<Vec<Line>>,
    now: TimestampMs,
    plugin: String,
}

impl Host {
    /// An empty host for a plugin deployed as `plugin`. Its clock begins at
    /// 2 100 000 000 000 ms, in July 2036.
    #[must_use]
    pub fn new(plugin: &str) -> Self {
        let now = 2_100_000_000_000;
        Self {
            state: Model::default(),
            stored: BTreeMap::new(),
            damaged: BTreeMap::new(),
            delete_outcomes: BTreeMap::new(),
            answers: VecDeque::new(),
            sweeps: VecDeque::new(),
            errors: BTreeMap::new(),
            stop_after: None,
            call_takes: Duration::ZERO,
            kv_prefixes: Vec::new(),
            backed_off: BTreeSet::new(),
            calls: Vec::new(),
            gauges: BTreeMap::new(),
            counters: BTreeMap::new(),
            input: None,
            current_run: RunInfo {
                id: "dry-run".to_owned(),
                trigger: RunTrigger::Schedule,
                scheduled_at: Some(now),
            },
            current_attempt: AttemptInfo {
                is_idempotent: false,
                retry: None,
                has_earlier_effects: false,
                has_sent: false,
                is_stopping: false,
            },
            run_totals: RunTotals {
                done: 0,
                failed: 0,
                changed_rows: 0,
                at_least: false,
            },
            pause: RefCell::default(),
            external: RefCell::default(),
            databases: RefCell::default(),
            view: Model::default(),
            index: 0,
            failed: BTreeSet::new(),
            gone: BTreeSet::new(),
            pages: Cell::new(0),
            draws: Cell::new(0),
            lines: RefCell::new(Vec::new()),
            now,
            plugin: plugin.to_owned(),
        }
    }

    /// Runs one tick of a plugin as the host does: decodes and validates the
    /// configuration, pins the view, ticks.
    ///
    /// # Errors
    /// Returns the plugin's failure, or a rejection if the configuration is invalid.
    pub fn tick<P: Plugin>(&mut self, config: &str) -> Result<Report, Failure> {
        let config = parse::<P>(config)
            .and_then(|config| P::validate(&config).map(|()| config))
            .map_err(Failure::Reject)?;
        self.pin();
        checkpoint::discard();
        let report = P::tick(self, &config)?;
        checkpoint::save(self, report)
    }

    /// Decodes and validates a configuration, as the `validate-config` export does.
    ///
    /// # Errors
    /// Returns the message that the operator would see.
    pub fn validate<P: Plugin>(config: &str) -> Result<(), String> {
        parse::<P>(config).and_then(|config| P::validate(&config))
    }

    /// Pins the view to the current state, and ends the sessions on databases, as a new tick does.
    pub fn pin(&mut self) {
        self.view = self.state.clone();
        self.current_attempt.has_sent = false;
        self.pause.take();
        self.backed_off.append(&mut self.failed);
        for database in self.databases.get_mut().values_mut() {
            database.end_session();
        }
    }

    /// Advances the clock.
    pub fn advance(&mut self, by: Duration) {
        self.now += TimestampMs::try_from(by.as_millis()).expect("a test's duration is short");
    }

    /// Makes the call at index `at` of [`Host::calls`] fail without any effect.
    pub fn fail_call(&mut self, at: usize, error: HostError) {
        self.errors.insert(at, error);
    }

    /// Puts an object into the store.
    pub fn store(&mut self, id: ObjectId, bytes: &[u8]) {
        self.stored.insert(id, bytes.to_vec());
    }

    /// Why the last tick has paused its run, if it has.
    #[must_use]
    pub fn paused(&self) -> Option<String> {
        self.pause.borrow().clone()
    }

    /// The log lines written so far.
    #[must_use]
    pub fn lines(&self) -> Vec<Line> {
        self.lines.borrow().clone()
    }

    /// Number of list pages read so far. Useful for checking the cost of an idle tick.
    #[must_use]
    pub fn pages(&self) -> u64 {
        self.pages.get()
    }

    /// Takes the calls recorded so far.
    pub fn take_calls(&mut self) -> Vec<Call> {
        std::mem::take(&mut self.calls)
    }

    pub(super) fn stored(&self, id: ObjectId) -> Option<Stored> {
        self.stored.get(&id).map(|bytes| Stored {
            key: id.to_string(),
            id: Some(id),
            size: bytes.len() as u64,
            modified: self.now,
        })
    }
}

impl Job for Host {
    fn input(&self) -> Option<String> {
        self.input.clone()
    }
    fn current_run(&self) -> Result<RunInfo, CallError> {
        Ok(self.current_run.clone())
    }
    fn current_trigger(&self) -> RunTrigger {
        self.current_run.trigger
    }
    fn current_attempt(&self) -> AttemptInfo {
        AttemptInfo {
            is_stopping: self.current_attempt.is_stopping || self.should_stop(),
            ..self.current_attempt.clone()
        }
    }
    fn run_totals(&self) -> RunTotals {
        self.run_totals
    }
    fn pause(&self, reason: &str) {
        (self.pause.borrow_mut()).get_or_insert_with(|| reason.to_owned());
    }
    fn secret(&self, name: &str) -> Result<String, CallError> {
        self.check()?;
        let value = self.external.borrow().secrets.get(name).cloned();
        value.ok_or_else(|| {
            let message =
                format!("the test has no secret `{name}`; add it to `external().secrets`");
            CallError::new(ErrorKind::NotConfigured, message)
        })
    }
    fn now(&self) -> TimestampMs {
        self.now
    }
    fn plugin(&self) -> String {
        self.plugin.clone()
    }
    fn node(&self) -> String {
        "test".to_owned()
    }
    fn epoch(&self) -> u64 {
        1
    }
    fn cpu_left(&self) -> Duration {
        Duration::from_secs(5)
    }
    fn wall_left(&self) -> Duration {
        let calls = u32::try_from(self.calls.len()).unwrap_or(u32::MAX);
        Duration::from_secs(60).saturating_sub(self.call_takes.saturating_mul(calls))
    }
    fn should_stop(&self) -> bool {
        self.stop_after
            .is_some_and(|after| self.calls.len() >= after)
    }
    fn random(&self) -> u64 {
        self.draws.set(self.draws.get() + 1);
        BuildHasherDefault::<DefaultHasher>::new().hash_one(self.draws.get())
    }
    fn seed(&self) -> u64 {
        self.index
    }
}

impl Logging for Host {
    fn log(&self, level: Level, message: &str) {
        self.lines.borrow_mut().push(Line {
            level,
            message: message.to_owned(),
        });
    }
}

/// Spells a series as the host does: `name{label="value"}`.
fn series(name: &str, labels: &[(&str, &str)]) -> String {
    let mut labels = labels.to_vec();
    labels.retain(|(_, value)| !value.is_empty());
    labels.sort_unstable();
    if labels.is_empty() {
        return name.to_owned();
    }
    let pair = |(label, value)| format!("{label}={}", serde_json::Value::from(value));
    let pairs: Vec<_> = labels.into_iter().map(pair).collect();
    format!("{name}{{{}}}", pairs.join(","))
}

impl Metrics for Host {
    fn count(&mut self, name: &str, by: u64) {
        *self.counters.entry(name.to_owned()).or_default() += by;
    }
    fn gauge(&mut self, name: &str, value: f64) {
        self.gauges.insert(name.to_owned(), value);
    }
    fn count_labeled(&mut self, name: &str, labels: &[(&str, &str)], by: u64) {
        self.count(&series(name, labels), by);
    }
    fn gauge_labeled(&mut self, name: &str, labels: &[(&str, &str)], value: f64) {
        self.gauge(&series(name, labels), value);
    }
}
