//! The state of one keeper and how events change it.

use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, mutant};

use super::observed::Observations;
use super::{Action, Claim, Event, Reply, Request, Row, Rules, Standing};

/// The state of one keeper. Equal states behave identically.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    pub(super) rules: Rules,
    pub(super) eligible: Result<(), String>,
    pub(super) role: Role,
    pub(super) in_flight: Option<InFlight>,
    pub(super) attempts: u64,
    /// When to send the next request, if the role wants one at all.
    pub(super) next_at: BootInstant,
    pub(super) observations: Observations,
    pub(super) database_fault: Option<DatabaseFault>,
    /// Consecutive failures and refusals, which determine the backoff.
    pub(super) failures: u32,
    /// An acquisition whose reply was lost. The row may still become ours.
    pub(super) in_doubt: Option<InDoubt>,
    /// The last term that ended without a release. Its row may still be ours.
    pub(super) lost: Option<LostTerm>,
    /// Do not contend before this instant.
    pub(super) cool_until: BootInstant,
    /// How long a free lease is left to nodes that hold fewer leases.
    pub(super) acquire_delay: Duration,
    /// When the lease being left to other nodes was first seen free.
    pub(super) free_since: Option<BootInstant>,
    /// A release notification arrived while a read was in flight.
    pub(super) announced: bool,
    /// The last read was triggered by an event that other nodes saw too, such as startup, a
    /// notification or an expiry.
    pub(super) in_lockstep: bool,
    pub(super) stopping: Option<BootInstant>,
    pub(super) stopped: bool,
    pub(super) warned: Option<BootInstant>,
    pub(super) published: Standing,
    pub(super) random: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Role {
    Contending,
    Holding {
        epoch: u64,
        until: BootInstant,
        /// Renewals have stopped while the owner ends its ticks.
        ending: bool,
    },
    Releasing {
        epoch: u64,
        give_up_at: BootInstant,
    },
}

/// The one request in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct InFlight {
    pub(super) attempt: u64,
    pub(super) request: Request,
    pub(super) sent: BootInstant,
    pub(super) deadline: BootInstant,
}

/// An acquisition that can still commit while the row is at `epoch` and the database clock
/// has not passed `not_after_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct InDoubt {
    epoch: u64,
    not_after_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct LostTerm {
    pub(super) epoch: u64,
    /// The epoch at which the row is ours, or `None` once another holder was seen. It
    /// exceeds the term's epoch if a later acquisition committed but opened no term.
    pub(super) row: Option<u64>,
    /// Its ticks have ended: the row may be released.
    pub(super) owner_done: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum DatabaseFault {
    Unreachable { since: BootInstant, error: String },
    WrongRole(String),
}

impl State {
    /// A keeper that has just started and is not eligible yet.
    pub fn new(rules: Rules, now: BootInstant) -> Self {
        let eligible = Err("starting".to_owned());
        Self {
            observations: Observations::new(&rules),
            random: rules.seed,
            rules,
            published: Standing::Ineligible {
                reason: "starting".to_owned(),
            },
            eligible,
            role: Role::Contending,
            in_flight: None,
            attempts: 0,
            next_at: now,
            database_fault: None,
            failures: 0,
            in_doubt: None,
            lost: None,
            cool_until: now,
            acquire_delay: Duration::ZERO,
            free_since: None,
            announced: false,
            in_lockstep: true,
            stopping: None,
            stopped: false,
            warned: None,
        }
    }

    /// Applies an event and returns the next state and the actions to execute. The result
    /// depends only on the arguments.
    #[must_use]
    pub fn step(mut self, event: Event, now: BootInstant) -> (Self, Vec<Action>) {
        let mut actions = Vec::new();
        if !self.stopped {
            self.expire_deadlines(now, &mut actions);
            self.handle_event(event, now, &mut actions);
            self.advance(now, &mut actions);
            self.publish(now, &mut actions);
        }
        (self, actions)
    }

    /// Whether the lease is held or being acquired.
    pub(crate) fn holds_or_acquires(&self) -> bool {
        let asks = |in_flight: &InFlight| matches!(in_flight.request, Request::Acquire { .. });
        matches!(self.role, Role::Holding { .. }) || self.in_flight.as_ref().is_some_and(asks)
    }

    /// Sets how long a free lease is left to other nodes.
    pub(crate) fn set_acquire_delay(&mut self, acquire_delay: Duration) {
        self.acquire_delay = acquire_delay;
    }

    /// When the current authority ends, or `None` if the lease is not held.
    pub fn authority_until(&self) -> Option<BootInstant> {
        match self.role {
            Role::Holding { until, .. } => Some(until),
            _ => None,
        }
    }

    /// Deadlines are checked before the event, so a reply that arrives exactly when its
    /// term ends counts as late.
    fn expire_deadlines(&mut self, now: BootInstant, actions: &mut Vec<Action>) {
        if let Some(in_flight) = self
            .in_flight
            .take_if(|in_flight| now >= in_flight.deadline)
        {
            actions.push(Action::Cancel {
                attempt: in_flight.attempt,
            });
            let waited = in_flight.deadline.since(in_flight.sent);
            let error = format!("no answer within {} ms", waited.as_millis());
            self.on_reply(&in_flight, Reply::Failed(error), now, actions);
        }
        if let Role::Holding { epoch, until, .. } = self.role
            && now >= until
        {
            self.lose(epoch, actions);
        }
    }

    fn handle_event(&mut self, event: Event, now: BootInstant, actions: &mut Vec<Action>) {
        match event {
            Event::Timer => {}
            Event::Along => {
                let can_send = match self.role {
                    Role::Holding { ending, .. } => !ending,
                    Role::Contending => now >= self.cool_until,
                    Role::Releasing { .. } => true,
                };
                if can_send && self.in_flight.is_none() {
                    self.next_at = now;
                }
            }
            Event::Announced => {
                if matches!(self.role, Role::Contending) {
                    self.poll_soon(now, Duration::from_millis(15));
                }
            }
            Event::Disconnected => self.poll_soon(now, self.rules.interval / 10),
            Event::Reply { attempt, reply } => {
                // Ignore replies to cancelled requests.
                if let Some(in_flight) = self
                    .in_flight
                    .take_if(|in_flight| in_flight.attempt == attempt)
                {
                    self.on_reply(&in_flight, reply, now, actions);
                }
            }
            Event::Ended { epoch } => {
                if matches!(self.role, Role::Holding { epoch: held, .. } if held == epoch) {
                    self.next_at = now;
                    self.lose(epoch, actions);
                }
            }
            Event::Eligible(eligible) => self.set_eligible(eligible, now),
            Event::OwnerDone { epoch, cool_down } => {
                self.owner_done(epoch, cool_down, now, actions);
            }
            Event::Stop => {
                if self.stopping.is_none() {
                    let end = now + 3 * self.rules.timeout;
                    self.stopping = Some(end);
                    // All ticks have ended, whether or not the owner has reported that.
                    if let Some(lost) = &mut self.lost {
                        lost.owner_done = true;
                    }
                    match (&mut self.role, self.lost) {
                        (Role::Releasing { give_up_at, .. }, _) => *give_up_at = end,
                        (Role::Holding { epoch, .. }, _) => {
                            let epoch = *epoch;
                            self.begin_release(epoch, now, actions);
                        }
                        (Role::Contending, Some(LostTerm { row: Some(row), .. })) => {
                            self.begin_release(row, now, actions);
                        }
                        _ => {}
                    }
                }
            }
        }
    }

    /// Moves the next read forward to now plus jitter.
    fn poll_soon(&mut self, now: BootInstant, spread: Duration) {
        self.announced = true;
        self.in_lockstep = true;
        if self.database_fault.is_none() {
            let soon = now + self.jitter(spread);
            self.next_at = self.next_at.min(soon).max(self.cool_until);
        }
    }

    fn set_eligible(&mut self, eligible: Result<(), String>, now: BootInstant) {
        match &mut self.role {
            Role::Holding { ending, .. } => *ending |= eligible.is_err(),
            Role::Contending if self.eligible.is_err() && eligible.is_ok() => {
                self.next_at = now.max(self.cool_until);
                self.database_fault = None;
                self.in_lockstep = true;
            }
            _ => {}
        }
        self.eligible = eligible;
    }

    fn owner_done(
        &mut self,
        epoch: u64,
        cool_down: Option<Duration>,
        now: BootInstant,
        actions: &mut Vec<Action>,
    ) {
        match self.role {
            Role::Holding { epoch: held, .. } if held == epoch => {
                let default_cool_down = if self.contends() {
                    self.rules.interval
                } else {
                    Duration::ZERO
                };
                self.cool_until = now + cool_down.unwrap_or(default_cool_down);
                self.begin_release(epoch, now, actions);
            }
            Role::Releasing { epoch: held, .. } if held == epoch => {}
            // The term was lost, but the row may still be ours. A contending node
            // reacquires it under a new epoch; any other node releases it.
            Role::Contending if self.lost.is_some_and(|lost| lost.epoch == epoch) => {
                let row = self.lost.and_then(|lost| lost.row);
                self.lost = row.map(|row| LostTerm {
                    epoch,
                    row: Some(row),
                    owner_done: true,
                });
                let row = if self.contends() { None } else { row };
                if let Some(row) = row {
                    self.begin_release(row, now, actions);
                }
                if row != Some(epoch) {
                    actions.push(Action::Released { epoch });
                }
            }
            _ => actions.push(Action::Released { epoch }),
        }
    }

    pub(super) fn begin_release(
        &mut self,
        epoch: u64,
        now: BootInstant,
        actions: &mut Vec<Action>,
    ) {
        if let Role::Holding { epoch, .. } = self.role {
            actions.push(Action::Close { epoch });
        }
        self.lost = None;
        self.failures = 0;
        self.next_at = now;
        self.role = Role::Releasing {
            epoch,
            give_up_at: now + 2 * self.rules.timeout,
        };
    }

    pub(super) fn lose(&mut self, epoch: u64, actions: &mut Vec<Action>) {
        actions.push(Action::Close { epoch });
        self.role = Role::Contending;
        self.lost = Some(LostTerm {
            epoch,
            row: Some(epoch),
            owner_done: false,
        });
        // Do not publish the outdated row.
        self.observations.last = None;
    }

    fn on_reply(
        &mut self,
        in_flight: &InFlight,
        reply: Reply,
        now: BootInstant,
        actions: &mut Vec<Action>,
    ) {
        match &reply {
            Reply::Row(row) => {
                self.observations.record(row.clone(), in_flight.sent, now);
                self.database_fault = None;
            }
            Reply::Refused | Reply::Missing => self.database_fault = None,
            Reply::Busy(error) | Reply::Failed(error) => {
                let since = match self.database_fault.take() {
                    Some(DatabaseFault::Unreachable { since, .. }) => since,
                    _ => now,
                };
                let error = error.clone();
                self.database_fault = Some(DatabaseFault::Unreachable { since, error });
            }
            Reply::WrongRole(detail) => {
                self.database_fault = Some(DatabaseFault::WrongRole(detail.clone()))
            }
        }
        match (&in_flight.request, &reply) {
            // Acquiring a row that looks free can still fail, so `on_read` decides whether
            // to reset the backoff.
            (Request::Read | Request::Seed { .. }, Reply::Row(_)) => {}
            (_, Reply::Row(_)) => self.failures = 0,
            _ => self.failures = self.failures.saturating_add(1),
        }
        match (&in_flight.request, reply) {
            (Request::Read | Request::Seed { .. }, Reply::Row(row)) => {
                self.on_read(&row, now, actions);
            }
            (Request::Acquire { .. }, Reply::Row(row)) => {
                self.on_acquired(&row, in_flight, now, actions);
            }
            (
                Request::Acquire {
                    seen, not_after_ms, ..
                },
                Reply::Failed(_),
            ) => {
                let before = self.in_doubt.map_or(i64::MIN, |before| before.not_after_ms);
                self.in_doubt = Some(InDoubt {
                    epoch: seen.epoch,
                    not_after_ms: before.max(*not_after_ms),
                });
                self.back_off(now);
            }
            (Request::Renew { epoch }, Reply::Row(row)) => {
                self.on_renewed(*epoch, &row, in_flight, now, actions);
            }
            (Request::Renew { epoch }, Reply::Refused | Reply::Missing) => {
                self.next_at = now;
                if matches!(self.role, Role::Holding { epoch: held, .. } if held == *epoch) {
                    self.lose(*epoch, actions);
                }
            }
            // The owner ended the term while the renewal hung. Proceed to the release.
            (Request::Renew { .. }, _) if matches!(self.role, Role::Releasing { .. }) => {
                self.next_at = now;
            }
            (Request::Release { epoch }, Reply::Row(_) | Reply::Refused | Reply::Missing) => {
                self.on_released(*epoch, now, actions);
            }
            // Only a read proves that the row is missing. An acquisition can get the same
            // error from a user's trigger whose table was dropped.
            (Request::Read, Reply::Missing) => {
                let epoch = self.observations.max_epoch;
                self.send(Request::Seed { epoch }, now, actions);
            }
            (_, Reply::WrongRole(_)) if matches!(self.role, Role::Contending) => {
                self.next_at = now + self.interval();
            }
            (_, _) => self.back_off(now),
        }
    }

    fn on_read(&mut self, row: &Row, now: BootInstant, actions: &mut Vec<Action>) {
        let ours = row.holder == self.rules.holder;
        self.in_doubt = self
            .in_doubt
            .filter(|may| row.epoch <= may.epoch && row.now_ms <= may.not_after_ms);
        if !matches!(self.role, Role::Contending) {
            return;
        }
        self.lost = self.lost.filter(|lost| ours || !lost.owner_done);
        if let Some(lost) = &mut self.lost {
            lost.row = ours.then_some(row.epoch);
        }
        let in_use = self.lost.is_some_and(|lost| !lost.owner_done);
        let waits = mutant(Mutant::NeverTakesOver) && !ours && !row.holder.is_empty();
        if self.contends() && now >= self.cool_until && !waits {
            if let Some(claim) = self.observations.claim(&self.rules) {
                if self.defers_to_others(claim, now) {
                    self.schedule_read(now);
                    return;
                }
                let timeout = i64::try_from(self.rules.timeout.as_millis()).unwrap_or(i64::MAX);
                let request = Request::Acquire {
                    seen: row.clone(),
                    claim,
                    floor: self.observations.max_epoch,
                    not_after_ms: row.now_ms.saturating_add(timeout),
                };
                self.send(request, now, actions);
            } else {
                self.failures = 0;
                self.free_since = None;
            }
        } else if ours && row.expires_at_ms > 0 && !in_use {
            // This acquisition's reply was lost, so no tick ran under it.
            self.begin_release(row.epoch, now, actions);
        }
        if matches!(self.role, Role::Contending) {
            self.schedule_read(now);
        }
        if let Some(holder) = self.observations.native()
            && !self.rules.take_over
            && self.contends()
            && self
                .warned
                .is_none_or(|at| now.since(at) >= Duration::from_secs(600))
        {
            let holder = holder.to_owned();
            self.warned = Some(now);
            actions.push(Action::WarnNative { holder });
        }
    }

    /// Whether a free lease should still be left to other nodes.
    fn defers_to_others(&mut self, claim: Claim, now: BootInstant) -> bool {
        if claim == Claim::Own || self.acquire_delay.is_zero() {
            return false;
        }
        let since = *self.free_since.get_or_insert(now);
        now < since + self.acquire_delay
    }

    fn on_acquired(
        &mut self,
        row: &Row,
        in_flight: &InFlight,
        now: BootInstant,
        actions: &mut Vec<Action>,
    ) {
        // Trust the returned row, not the statement's success.
        if row.holder != self.rules.holder {
            self.back_off(now);
            return;
        }
        self.next_at = now;
        self.in_doubt = None;
        if let Role::Releasing { epoch, .. } = &mut self.role {
            // This acquisition replaced the term that was being released.
            let replaced = std::mem::replace(epoch, row.epoch);
            actions.push(Action::Released { epoch: replaced });
            return;
        }
        if !self.contends() {
            match &mut self.lost {
                // The previous term's ticks may still be running. Release once the owner
                // reports that they have ended.
                Some(lost) if !lost.owner_done => lost.row = Some(row.epoch),
                // No tick is running, so release immediately.
                _ => self.begin_release(row.epoch, now, actions),
            }
            return;
        }
        let until = self.until(in_flight);
        // If the reply came too late, the lease is reacquired at the next epoch.
        if now < until {
            self.role = Role::Holding {
                epoch: row.epoch,
                until,
                ending: false,
            };
            self.lost = None;
            self.free_since = None;
            self.schedule_renewal(in_flight, now);
            let epoch = row.epoch;
            actions.push(Action::Open { epoch, until });
        }
    }

    fn on_renewed(
        &mut self,
        asked: u64,
        row: &Row,
        in_flight: &InFlight,
        now: BootInstant,
        actions: &mut Vec<Action>,
    ) {
        let extended = self.until(in_flight);
        let ours = row.holder == self.rules.holder && row.epoch == asked;
        if let Role::Holding { epoch, until, .. } = &mut self.role
            && *epoch == asked
        {
            if !ours {
                self.next_at = now;
                self.lose(asked, actions);
                return;
            }
            *until = extended.max(*until);
            actions.push(Action::Extend {
                epoch: asked,
                until: *until,
            });
            // If the term has ended instead, the next request is already due.
            self.schedule_renewal(in_flight, now);
        }
    }

    /// Authority is measured from when the request was sent, not from its reply.
    fn until(&self, in_flight: &InFlight) -> BootInstant {
        let mut ttl = self.rules.ttl;
        if mutant(Mutant::OutlivesItsLease) {
            ttl = ttl.saturating_mul(3);
        }
        in_flight.sent + ttl.saturating_sub(self.rules.margin)
    }

    pub(super) fn on_released(&mut self, asked: u64, now: BootInstant, actions: &mut Vec<Action>) {
        if let Role::Releasing { epoch, .. } = self.role
            && epoch == asked
        {
            self.role = Role::Contending;
            self.observations.last = None;
            self.failures = 0;
            self.next_at = now.max(self.cool_until);
            actions.push(Action::Released { epoch });
        }
    }

    pub(super) fn contends(&self) -> bool {
        self.eligible.is_ok() && self.stopping.is_none()
    }
}
