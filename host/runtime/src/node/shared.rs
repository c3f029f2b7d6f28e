//! What the parts of a running runtime share, and the status drawn from it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aedile_clock::{SharedClock, UnixMillis, watch};
use aedile_lease::{Authority, Freezer, Keeper, Leadership, Term};
use aedile_log::{Log, LogHealth, View};
use aedile_state::{ObjectId, Operation};
use aedile_storage::Store;
use tokio_util::sync::CancellationToken;

use crate::backend::services::Services;
use crate::backend::{ClockGuard, Live, fence};
use crate::control::hold::{self, Holds, LostHolds};
use crate::control::lease_history::Terms;
use crate::control::parked::{ParkedIndex, is_conflict};
use crate::control::stop_file::{self, Stops};
use crate::guard::{DeferReason, DeferredDeletes, Guards, StoreTrust, Window, ripe};
use crate::model::entropy::Entropy;
use crate::model::lock;
use crate::model::options::RuntimeOptions;
use crate::model::report::left;
use crate::model::status::{
    Backlog, NamedLease, OrphanStatus, Role, Status, StopFile, UndeleteWindow,
};
use crate::node::store_access::StoreAccess;
use crate::scheduler::Book;
use crate::source::PluginSet;

/// What the parts of a running runtime share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) options: RuntimeOptions,
    pub(crate) services: Services,
    pub(crate) clock: SharedClock,
    pub(crate) clock_guard: Arc<ClockGuard>,
    pub(crate) log: Log,
    pub(crate) store: Store,
    pub(crate) entropy: Arc<Entropy>,
    pub(crate) book: Arc<Book>,
    pub(crate) aside: Arc<DeferredDeletes>,
    pub(crate) set: Arc<watch::Sender<Arc<PluginSet>>>,
    pub(crate) stops: Arc<watch::Sender<Arc<Stops>>>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) holder: String,
    /// Where this node stands to the leases that plugins name, and under which name.
    named: Mutex<BTreeMap<String, (String, watch::Receiver<Leadership>)>>,
    pub(crate) freezer: Freezer,
    pub(crate) store_access: watch::Sender<StoreAccess>,
    pub(crate) lost_holds: LostHolds,
    pub(crate) terms_told: Terms,
    pub(crate) started: UnixMillis,
    pub(crate) terms: AtomicU64,
    /// Whether it has once caught up with the log.
    pub(crate) caught_up: AtomicBool,
    /// What the store said when it was last asked whether it can be used.
    store_said: Mutex<Option<Result<(), String>>>,
    /// Those of the terms that last, by lease.
    guards: Mutex<BTreeMap<Option<String>, Arc<Guards<Live>>>>,
    parked: ParkedIndex,
}

/// What is shared at the start.
#[derive(Debug)]
pub(crate) struct SharedParts {
    pub(crate) options: RuntimeOptions,
    pub(crate) services: Services,
    pub(crate) clock: SharedClock,
    pub(crate) log: Log,
    pub(crate) store: Store,
    pub(crate) entropy: Arc<Entropy>,
    pub(crate) book: Arc<Book>,
    pub(crate) aside: Arc<DeferredDeletes>,
    pub(crate) set: PluginSet,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) holder: String,
    pub(crate) freezer: Freezer,
}

impl Shared {
    pub(crate) fn new(parts: SharedParts) -> Arc<Self> {
        // Heeded from the first tick on.
        let stops = stop_file::look(parts.options.stop_file.as_deref());
        Arc::new(Self {
            stops: Arc::new(watch::Sender::new(Arc::new(stops))),
            started: parts.clock.unix(),
            options: parts.options,
            services: parts.services,
            clock: parts.clock,
            clock_guard: Arc::default(),
            log: parts.log,
            store: parts.store,
            entropy: parts.entropy,
            book: parts.book,
            aside: parts.aside,
            set: Arc::new(watch::Sender::new(Arc::new(parts.set))),
            leadership: parts.leadership,
            holder: parts.holder,
            named: Mutex::default(),
            freezer: parts.freezer,
            store_access: watch::Sender::default(),
            lost_holds: LostHolds::default(),
            terms_told: Terms::default(),
            terms: AtomicU64::new(0),
            caught_up: AtomicBool::new(false),
            store_said: Mutex::default(),
            guards: Mutex::default(),
            parked: ParkedIndex::default(),
        })
    }

    /// What the store said when it was last asked whether it can be used; none before.
    pub(crate) fn store_said(&self) -> Option<Result<(), String>> {
        lock(&self.store_said).clone()
    }

    /// What is wrong with the store, as far as this node knows.
    pub(crate) fn store_suspect(&self) -> Option<String> {
        let view = self.log.view();
        let doubt = lock(&self.guards)
            .values()
            .find_map(|guards| guards.doubt(&view.state));
        doubt
            .or_else(|| self.store_said()?.err())
            .or_else(|| self.store_access.borrow().problem().cloned())
    }

    /// Whether a hold or an undelete window is in force, which PicoMQ's cleaner would ignore.
    pub(crate) fn protects_data(&self) -> bool {
        !self.options.min_age.is_zero() || hold::any(&self.log.view().state)
    }

    /// Ask the store whether it can be used, and tell where that has changed.
    pub(crate) async fn ask_store(&self, limit: Duration) {
        let said = match self.clock.timeout(limit, self.store.check()).await {
            Ok(found) => found.map(drop).map_err(|error| error.to_string()),
            Err(elapsed) => Err(elapsed.to_string()),
        };
        let before = lock(&self.store_said).replace(said.clone());
        let was_bad = matches!(before, Some(Err(_)));
        match said {
            Err(reason) if !was_bad => tracing::warn!(%reason, "the storage cannot be used"),
            Ok(()) if was_bad => tracing::info!("the storage can be used again"),
            _ => {}
        }
    }

    /// What a term's plugins have to get past, until `hard` is cancelled.
    pub(crate) fn guards(
        &self,
        term: &Term,
        authority: Authority,
        hard: CancellationToken,
    ) -> Arc<Guards<Live>> {
        let backend = Live {
            log: self.log.clone(),
            store: self.store.clone(),
            authority,
            clock: self.clock.clone(),
            clock_guard: self.clock_guard.clone(),
            stop: hard,
            catch_up: self.options.catch_up,
            fence: fence(term),
            plugins: Box::new(self.set.subscribe()),
        };
        let trust = StoreTrust::new(self.options.confirm_empty_store);
        let guards = Guards::new(backend, self.aside.clone(), trust, self.entropy.clone());
        let guards = guards
            .with_orphans(self.options.orphans)
            .with_trims(self.services.trim_route())
            .with_window(Window::new(self.options.min_age));
        Arc::new(guards)
    }

    /// A term begins: its guards are what the status asks.
    pub(crate) fn began_term(&self, lease: Option<String>, guards: Arc<Guards<Live>>) {
        self.terms.fetch_add(1, Ordering::Relaxed);
        lock(&self.guards).insert(lease, guards);
    }

    /// The term of this lease has ended.
    pub(crate) fn ended_term(&self, lease: &Option<String>) {
        lock(&self.guards).remove(lease);
        self.book.touch();
    }

    /// This node contends for a lease that plugins name.
    pub(crate) fn contends_for(&self, lease: &str, keeper: &Keeper) {
        let seen = (keeper.holder().to_owned(), keeper.leadership());
        lock(&self.named).insert(lease.to_owned(), seen);
    }

    /// It does so no more.
    pub(crate) fn gave_up(&self, lease: &str) {
        lock(&self.named).remove(lease);
    }

    /// The status now.
    pub(crate) fn status(&self) -> Status {
        let view = self.log.view();
        let set = self.set.borrow().clone();
        let mut status = Status {
            node: self.options.node.clone(),
            holder: self.holder.clone(),
            version: self.options.version.clone(),
            started: self.started.0,
            heartbeat_ms: u64::try_from(self.options.heartbeat.as_millis()).unwrap_or(u64::MAX),
            terms: self.terms.load(Ordering::Relaxed),
            applied_index: view.index,
            log: log_trouble(&self.log.health().borrow()),
            problems: set.problems.clone(),
            ..Status::default()
        };
        self.role(&mut status);
        let stops = self.stops.borrow().clone();
        status.named_leases = self.named_leases();
        let named = status.named_leases.iter();
        let mut led: BTreeSet<Option<String>> = named
            .filter(|lease| lease.role == Role::Holder)
            .map(|lease| Some(lease.name.clone()))
            .collect();
        if status.role == Role::Holder {
            led.insert(None);
        }
        status.plugins = self.book.status(&set, &led, &stops);
        status.stop_file = self.stop_file(&stops, &set);
        status.store_suspect = self.store_suspect();
        status.store_notes = self.store.notes();
        status.orphans = lock(&self.guards)
            .values()
            .find_map(|guards| guards.orphans.found())
            .map(|found| OrphanStatus {
                at: found.at,
                listed: found.listed,
                objects: found.objects,
                orphans: found.candidates,
                bytes: found.bytes,
                ripe: found.ripe,
                held: found.held,
            });
        self.backlog(&view, &mut status);
        status
    }

    fn named_leases(&self) -> Vec<NamedLease> {
        let named = lock(&self.named);
        let stands = named.iter().map(|(name, (holder, leadership))| NamedLease {
            name: name.clone(),
            holder: holder.clone(),
            ..standing(&leadership.borrow())
        });
        stands.collect()
    }

    /// The plugins of the shared lease, without those that the stop file names.
    pub(crate) fn unstopped(&self) -> PluginSet {
        let mut set = PluginSet::clone(&self.set.borrow());
        let stops = self.stops.borrow().clone();
        set.plugins
            .retain(|name, loaded| loaded.settings.lease.is_none() && !stops.stops(name));
        set
    }

    /// Why an object is set aside, and whether that waits for an operator.
    pub(crate) fn set_aside(&self, id: ObjectId) -> Option<(String, bool)> {
        let view = self.log.view();
        if let Some(parked) = self.parked.of(&view.state).get(id) {
            return Some((parked.reason.clone(), true));
        }
        let why = self.aside.why(id.0)?;
        Some((why.text().to_owned(), why.waits()))
    }

    /// The marks that an operator holds, and why, as far as this node knows.
    fn held(&self, view: &View) -> Vec<(ObjectId, Operation, String)> {
        // That of the shared lease is the first, and knows the most.
        match lock(&self.guards).values().next() {
            Some(guards) => guards.held(&view.state),
            None => Holds::of(&view.state).marked(&view.state),
        }
    }

    /// Why an operator's hold keeps an object's bytes.
    pub(crate) fn why_held(&self, id: ObjectId) -> Option<String> {
        let held = self.held(&self.log.view()).into_iter();
        held.filter(|(held, ..)| *held == id)
            .map(|(.., why)| why)
            .next()
    }

    /// The undelete window, by this node's reckoning of the time; none without one.
    pub(crate) fn window(&self, view: &View) -> Option<UndeleteWindow> {
        let length = self.options.min_age;
        (!length.is_zero()).then(|| UndeleteWindow {
            min_age_ms: u64::try_from(length.as_millis()).unwrap_or(u64::MAX),
            ripe: ripe(&view.state, self.clock.unix().0, length),
        })
    }

    /// The place of the first mark whose object is to go: neither left to an operator,
    /// nor held, nor too young.
    pub(crate) fn oldest_due(&self) -> Option<u64> {
        let view = self.log.view();
        let parked = self.parked.of(&view.state);
        let left = |id: ObjectId| {
            parked.get(id).is_some()
                || is_conflict(&view.state, id)
                || self.aside.why(id.0).is_some_and(|why| why.waits())
        };
        let held = self.held(&view).into_iter().map(|(id, ..)| id);
        let held: BTreeSet<ObjectId> = held.collect();
        let ripe = self.window(&view).map_or(u64::MAX, |window| window.ripe);
        let mut marks = view.state.marks_after(None);
        marks
            .find(|(_, id, _)| !held.contains(id) && !left(*id))
            .map(|(place, ..)| place)
            .filter(|place| *place < ripe)
    }

    fn stop_file(&self, stops: &Stops, set: &PluginSet) -> Option<StopFile> {
        let path = self.options.stop_file.as_ref().filter(|_| stops.there)?;
        let unknown = stops
            .names
            .iter()
            .find(|name| *name != "*" && !set.plugins.contains_key(*name));
        Some(StopFile {
            path: path.display().to_string(),
            plugins: stops.names.iter().cloned().collect(),
            problem: stops
                .problem
                .clone()
                .or_else(|| unknown.map(|name| format!("no plugin here is named `{name}`"))),
        })
    }

    fn role(&self, status: &mut Status) {
        let standing = standing(&self.leadership.borrow());
        status.role = standing.role;
        status.detail = standing.detail;
        status.epoch = standing.epoch;
        status.authority_ms = standing.authority_ms;
    }

    fn backlog(&self, view: &View, status: &mut Status) {
        let counts = view.state.counts();
        status.backlog = Backlog {
            destroyed: counts.marks as u64,
            reservations: counts.reservations as u64,
            objects: counts.live_objects() as u64,
            parked: 0,
            conflicts: 0,
            backed_off: 0,
            held: 0,
            waiting: 0,
        };
        status.undelete_window = self.window(view);
        if let Some(window) = status.undelete_window {
            // Those that may go are few, as they go at once.
            let marks = view.state.marks_after(None);
            let due = marks.take_while(|(place, ..)| *place < window.ripe).count();
            status.backlog.waiting = (counts.marks - due) as u64;
        }
        for (id, operation, why) in self.held(view) {
            status.backlog.held += 1;
            if status.held.len() < Status::LISTED {
                status.held.push(left(id.0, operation, &why));
            }
        }
        let mut reasons: BTreeMap<String, u64> = BTreeMap::new();
        let parked = self.parked.of(&view.state);
        status.parked_problems.clone_from(&parked.all.problems);
        for object in parked.all.objects() {
            let Some((_, operation)) = view.state.mark(ObjectId(object.id)) else {
                continue;
            };
            *reasons.entry(object.reason.clone()).or_default() += 1;
            status.backlog.parked += 1;
            if status.parked.len() < Status::LISTED {
                status
                    .parked
                    .push(left(object.id, operation, &object.reason));
            }
        }
        for (id, why) in self.aside.list() {
            let Some((_, operation)) = view.state.mark(ObjectId(id)) else {
                continue;
            };
            if parked.get(ObjectId(id)).is_some() {
                continue;
            }
            let (count, list) = match &why {
                DeferReason::Unreadable(text) => {
                    *reasons.entry(text.clone()).or_default() += 1;
                    (&mut status.backlog.parked, &mut status.parked)
                }
                DeferReason::Conflict(_) => (&mut status.backlog.conflicts, &mut status.conflicts),
                DeferReason::Failed(_) | DeferReason::Held(_) => {
                    (&mut status.backlog.backed_off, &mut status.failing)
                }
            };
            *count += 1;
            if list.len() < Status::LISTED {
                list.push(left(id, operation, why.text()));
            }
        }
        status.parked_reasons = reasons.into_iter().collect();
    }
}

/// Where a node stands to a lease; without the names.
fn standing(leadership: &Leadership) -> NamedLease {
    let mut standing = NamedLease {
        detail: detail(leadership),
        ..NamedLease::default()
    };
    standing.role = match leadership {
        Leadership::Ineligible { .. } => Role::Ineligible,
        Leadership::Follower { seen } => {
            standing.epoch = seen.as_ref().map_or(0, |seen| seen.epoch);
            Role::Follower
        }
        Leadership::Holder { term, authority } => {
            standing.epoch = term.epoch;
            let left = u64::try_from(authority.left().as_millis()).unwrap_or(u64::MAX);
            standing.authority_ms = Some(left);
            Role::Holder
        }
        Leadership::Unreachable { .. } => Role::Unreachable,
        Leadership::WrongRole { .. } => Role::WrongRole,
    };
    standing
}

/// What is said while nobody is to lead.
pub(crate) fn frozen(by: &str) -> String {
    format!("frozen by {by}: no node leads, until `aedile lease unfreeze` or the time that was set")
}

/// Where a node stands, in a line; empty for a holder.
pub(crate) fn detail(leadership: &Leadership) -> String {
    match leadership {
        Leadership::Ineligible { reason } => reason.clone(),
        Leadership::Follower { seen: Some(seen) } if seen.expires_in.is_zero() => {
            "nobody leads".to_owned()
        }
        Leadership::Follower { seen: Some(seen) } if seen.frozen().is_some() => {
            frozen(seen.frozen().unwrap_or_default())
        }
        Leadership::Follower { seen: Some(seen) } if seen.native => format!(
            "{} leads, a PicoMQ node: it renews for ever, and only --take-over takes the lease from it",
            seen.holder
        ),
        Leadership::Follower { seen: Some(seen) } => format!("{} leads", seen.holder),
        Leadership::Follower { seen: None } => "nobody leads".to_owned(),
        Leadership::Holder { .. } => String::new(),
        Leadership::Unreachable { error, .. } => {
            format!("the lease's database does not answer: {error}")
        }
        Leadership::WrongRole { detail } => detail.clone(),
    }
}

fn log_trouble(health: &LogHealth) -> Option<String> {
    match health {
        LogHealth::Healthy => None,
        other => Some(other.to_string()),
    }
}
