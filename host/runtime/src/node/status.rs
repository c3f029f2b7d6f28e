//! Builds the node's status from its in-memory state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use aedile_control::hold::Holds;
use aedile_control::model::report::left;
use aedile_control::node::stop_file::StopList;
use aedile_control::parked::is_conflict;
use aedile_control::{Backlog, OrphanStatus, Role, Status, StopFile, UndeleteWindow};
use aedile_log::{LogHealth, View};
use aedile_picomq::{DeferReason, window_cutoff};
use aedile_state::{ObjectId, Operation};

use super::context::NodeContext;
use crate::source::JobSet;

/// The minimum time between two builds of the status in the background. It grows with the number of
/// plugins, as the cost of a build does, so that the share of CPU time stays the same.
pub(super) fn build_interval(context: &NodeContext, shortest: Duration) -> Duration {
    const PER_PLUGIN: Duration = Duration::from_millis(2);
    const LONGEST: Duration = Duration::from_secs(2);
    let plugins = u32::try_from(context.plugins.set.borrow().plugins.len()).unwrap_or(u32::MAX);
    (PER_PLUGIN * plugins).min(LONGEST).max(shortest)
}

/// Answers status queries against one view of the log. Performs no I/O.
pub(crate) struct StatusBuilder<'a> {
    context: &'a NodeContext,
    view: Arc<View>,
}

impl<'a> StatusBuilder<'a> {
    pub(crate) fn new(context: &'a NodeContext) -> Self {
        let view = context.deps.log.view();
        Self { context, view }
    }

    /// The node's complete status.
    pub(crate) fn build(&self) -> Status {
        let NodeContext {
            deps,
            leases,
            plugins,
            ..
        } = self.context;
        let set = plugins.set.borrow().clone();
        let lease = leases.shared_lease();
        let mut status = Status {
            node: deps.options.node.clone(),
            holder: lease.holder,
            role: lease.role,
            detail: lease.detail,
            epoch: lease.epoch,
            authority_ms: lease.authority_ms,
            version: deps.options.version.clone(),
            started: self.context.started.0,
            heartbeat_ms: u64::try_from(deps.options.heartbeat.as_millis()).unwrap_or(u64::MAX),
            terms: leases.term_count(),
            applied_index: self.view.index,
            log: match &*deps.log.health().borrow() {
                LogHealth::Healthy => None,
                problem => Some(problem.to_string()),
            },
            problems: set.problems.clone(),
            ..Status::default()
        };

        let stops = plugins.stops.borrow().clone();
        status.named_leases = leases.named_leases();
        let named = status.named_leases.iter();
        let mut led: BTreeSet<Option<String>> = named
            .filter(|lease| lease.role == Role::Holder)
            .map(|lease| Some(lease.name.clone()))
            .collect();
        if status.role == Role::Holder {
            led.insert(None);
        }
        status.plugins = plugins.stats.status(&set, &led, &stops);
        status.stop_file = self.stop_file(&stops, &set);
        status.store_suspect = self.context.store_suspect();
        status.store_notes = deps.store.notes();
        let notes = leases.find_in_terms(|term| {
            let notes = term.parts.notes();
            if notes.is_empty() { None } else { Some(notes) }
        });
        status.store_notes.extend(notes.unwrap_or_default());
        status.orphans = leases
            .find_in_terms(|term| term.orphans.found())
            .map(|found| OrphanStatus {
                at: found.at,
                listed: found.listed,
                objects: found.objects,
                orphans: found.candidates,
                bytes: found.bytes,
                ripe: found.past_grace,
                held: found.held,
            });
        self.backlog(&mut status);
        status
    }

    /// Why an object is deferred or parked, and whether it needs an operator.
    pub(crate) fn deferral(&self, id: ObjectId) -> Option<(String, bool)> {
        if let Some(parked) = self.context.parked.of(&self.view.state).get(id) {
            return Some((parked.reason.clone(), true));
        }
        let why = self.context.deferred.why(id.0)?;
        Some((why.text().to_owned(), why.waits()))
    }

    /// The marks that this node knows to be held, with the reasons.
    fn held(&self) -> Vec<(ObjectId, Operation, String)> {
        // The shared lease sorts first, and its guards have the most complete link cache.
        self.context
            .leases
            .find_in_terms(|term| Some(term.gc.held(&self.view.state)))
            .unwrap_or_else(|| Holds::of(&self.view.state).marked(&self.view.state))
    }

    /// The hold that protects a marked object, if any.
    pub(crate) fn hold_reason(&self, id: ObjectId) -> Option<String> {
        let held = self.held().into_iter();
        held.filter(|(held, ..)| *held == id)
            .map(|(.., why)| why)
            .next()
    }

    /// The undelete window by this node's clock, if enabled.
    pub(crate) fn window(&self) -> Option<UndeleteWindow> {
        let length = self.context.deps.options.min_age;
        if length.is_zero() {
            return None;
        }
        Some(UndeleteWindow {
            min_age_ms: u64::try_from(length.as_millis()).unwrap_or(u64::MAX),
            ripe: window_cutoff(&self.view.state, self.context.deps.clock.unix().0, length),
        })
    }

    /// The sequence number of the oldest mark that is due for deletion.
    pub(crate) fn oldest_due(&self) -> Option<u64> {
        let parked = self.context.parked.of(&self.view.state);
        let held = self.held().into_iter().map(|(id, ..)| id);
        let held: BTreeSet<ObjectId> = held.collect();
        let cutoff = self.window().map_or(u64::MAX, |window| window.ripe);
        let mut marks = self.view.state.marks_after(None);
        marks
            .find(|(_, id, _)| {
                !held.contains(id) && parked.get(*id).is_none() && !self.is_left_alone(*id)
            })
            .map(|(place, ..)| place)
            .filter(|place| *place < cutoff)
    }

    fn is_left_alone(&self, id: ObjectId) -> bool {
        is_conflict(&self.view.state, id)
            || self
                .context
                .deferred
                .why(id.0)
                .is_some_and(|why| why.waits())
    }

    fn stop_file(&self, stops: &StopList, set: &JobSet) -> Option<StopFile> {
        let path = self.context.deps.options.stop_file.as_ref()?;
        if !stops.exists {
            return None;
        }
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
                .or_else(|| unknown.map(|name| format!("no job here is named `{name}`"))),
        })
    }

    fn backlog(&self, status: &mut Status) {
        let counts = self.view.state.counts();
        status.backlog = Backlog {
            destroyed: counts.marks as u64,
            reservations: counts.reservations as u64,
            objects: counts.live_objects() as u64,
            ..Backlog::default()
        };
        status.undelete_window = self.window();
        if let Some(window) = status.undelete_window {
            // Count the marks past the window: there are few, as they are cleaned promptly.
            let marks = self.view.state.marks_after(None);
            let due = marks.take_while(|(place, ..)| *place < window.ripe).count();
            status.backlog.waiting = (counts.marks - due) as u64;
        }
        for (id, operation, why) in self.held() {
            status.backlog.held += 1;
            if status.held.len() < Status::LISTED {
                status.held.push(left(id.0, operation, &why));
            }
        }
        let mut reasons: BTreeMap<String, u64> = BTreeMap::new();
        let parked = self.context.parked.of(&self.view.state);
        status.parked_problems.clone_from(&parked.all.problems);
        for object in parked.all.objects() {
            let Some((_, operation)) = self.view.state.mark(ObjectId(object.id)) else {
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
        for (id, why) in self.context.deferred.list() {
            let Some((_, operation)) = self.view.state.mark(ObjectId(id)) else {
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
                DeferReason::Failed(_) | DeferReason::Blocked(_) => {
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
