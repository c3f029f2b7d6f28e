//! Models an Aedile node: the production protocol, its keeper's messages and the owner that
//! runs ticks during a term.

use aedile_clock::BootInstant;
use aedile_lease::protocol::{Action, Event, Reply, Request, Rules, State};

use super::setup::{MARGIN, TTL, Variant};

/// The period in which a term's owner has authority to act.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Window {
    /// The term's epoch.
    pub epoch: u64,
    /// The end of its authority, by the node's clock.
    pub until: BootInstant,
}

/// An Aedile node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    /// The state of the production protocol, `aedile_lease::protocol`.
    pub keeper: State,
    /// How far its boot-time clock is ahead of the database's, in units.
    pub offset: i8,
    /// Whether the node is paused. A paused node processes no timers, replies or ticks.
    pub paused: bool,
    /// The request that was just sent.
    pub request: Option<(u64, Request)>,
    /// The attempt whose reply the keeper is waiting for.
    pub flying: Option<u64>,
    /// Delayed requests that are still in flight.
    pub late_requests: Vec<(u64, Request)>,
    /// Delayed replies that are still in flight.
    pub late_replies: Vec<(u64, Reply)>,
    /// The open term.
    pub window: Option<Window>,
    /// The highest epoch among the node's terms.
    pub opened: u64,
    /// Whether the node has opened a term whose epoch did not exceed all its earlier ones.
    pub reopened: bool,
    /// The epoch of the running tick's term, if a tick is running.
    pub tick: Option<u64>,
    /// Whether the running tick lost its authority while the node was paused.
    pub overslept: bool,
    /// The epoch of the last term that ran a tick. Each term runs one.
    pub ticked: u64,
    /// The epoch of the term from which the owner is stepping down.
    pub ending: Option<u64>,
    /// Whether the node is ineligible to hold the lease.
    pub ill: bool,
    /// The epoch of the last term whose release the database executed.
    pub released: u64,
    /// The highest epoch that the node has received in a reply.
    pub known: u64,
    /// Whether a release notification is pending.
    pub announced: bool,
    /// The keeper has stopped.
    pub stopped: bool,
}

impl Node {
    pub(super) fn new(rules: Rules, clock: BootInstant) -> Self {
        Self {
            keeper: State::new(rules, clock),
            offset: 0,
            paused: false,
            request: None,
            flying: None,
            late_requests: Vec::new(),
            late_replies: Vec::new(),
            window: None,
            opened: 0,
            reopened: false,
            tick: None,
            overslept: false,
            ticked: 0,
            ending: None,
            ill: false,
            released: 0,
            known: 0,
            announced: false,
            stopped: false,
        }
    }

    /// Returns the epoch under which the node has authority at `clock`, if any.
    pub fn authority(&self, clock: BootInstant) -> Option<u64> {
        let window = self.window.filter(|window| clock < window.until)?;
        Some(window.epoch)
    }

    /// Whether its timer is due.
    pub(super) fn is_due(&self, clock: BootInstant) -> bool {
        self.keeper.wake().is_some_and(|at| at <= clock)
    }

    /// Delivers an event to the keeper and processes its immediate effects.
    pub(super) fn notify(&mut self, event: Event, clock: BootInstant, variant: Variant) {
        let mut events = vec![event];
        while let Some(event) = events.pop() {
            if let Event::Reply { attempt, reply } = &event {
                let awaited = self.flying.take_if(|flying| flying == attempt).is_some();
                let in_time = self.keeper.wake().is_none_or(|at| clock < at);
                if let Reply::Row(row) = reply
                    && awaited
                    && in_time
                {
                    self.known = self.known.max(row.epoch);
                }
            }
            let timed_out = self
                .keeper
                .authority_until()
                .is_some_and(|until| until <= clock);
            let (keeper, actions) = self.keeper.clone().step(event, clock);
            self.keeper = keeper;
            for action in actions {
                self.carry_out(action, clock, variant, timed_out, &mut events);
            }
        }
    }

    fn carry_out(
        &mut self,
        action: Action,
        clock: BootInstant,
        variant: Variant,
        timed_out: bool,
        events: &mut Vec<Event>,
    ) {
        let from_reply = variant == Variant::WindowFromReply;
        let end = |until: BootInstant| {
            if from_reply {
                clock + (TTL - MARGIN)
            } else {
                until
            }
        };
        match action {
            Action::Send { attempt, request } => {
                self.flying = Some(attempt);
                self.request = Some((attempt, request));
            }
            Action::Cancel { attempt } => {
                self.flying = self.flying.filter(|flying| *flying != attempt);
                self.late_replies.retain(|(late, _)| *late != attempt);
                // Whatever had been sent may still arrive.
                if let Some(request) = self.request.take_if(|(sent, _)| *sent == attempt)
                    && request.1 != Request::Read
                {
                    self.late_requests.push(request);
                }
            }
            Action::Open { epoch, until } => {
                let until = end(until);
                self.window = Some(Window { epoch, until });
                self.reopened |= epoch <= self.opened;
                self.opened = self.opened.max(epoch);
            }
            Action::Extend { epoch, until } => {
                // The leadership publisher rereads the clock and reports a late extension.
                if self.authority(clock) == Some(epoch) {
                    let until = end(until);
                    self.window = Some(Window { epoch, until });
                } else {
                    events.push(Event::Ended { epoch });
                }
            }
            Action::Close { epoch } => {
                if from_reply && timed_out && self.authority(clock) == Some(epoch) {
                    // With this injected bug, the publisher keeps to its own deadline.
                    return;
                }
                self.window = None;
                if self.tick.is_none() {
                    events.push(done(epoch));
                }
            }
            Action::Stopped => self.stopped = true,
            Action::Publish(_) | Action::Released { .. } | Action::WarnNative { .. } => {}
        }
    }

    /// Starts a tick in the given term.
    pub(super) fn begin_tick(&mut self, epoch: u64) {
        self.tick = Some(epoch);
        self.ticked = epoch;
    }

    /// Ends the tick. Notifies the keeper if the term is over or the owner is stepping
    /// down.
    pub(super) fn end_tick(&mut self, clock: BootInstant, variant: Variant) {
        self.overslept = false;
        if let Some(epoch) = self.tick.take() {
            let over = self.authority(clock) != Some(epoch) || self.ending == Some(epoch);
            if over {
                self.notify(done(epoch), clock, variant);
            }
        }
    }

    /// Makes the node ineligible: it stops renewing and steps down from any current term.
    pub(super) fn fall_ill(&mut self, clock: BootInstant, variant: Variant) {
        self.ill = true;
        self.notify(Event::Eligible(Err("ill".to_owned())), clock, variant);
        if let Some(epoch) = self.authority(clock) {
            self.give_up(epoch, clock, variant);
        }
    }

    /// Steps down. The tick must end before the lease is released.
    pub(super) fn give_up(&mut self, epoch: u64, clock: BootInstant, variant: Variant) {
        self.ending = Some(epoch);
        if self.tick.is_none() || variant == Variant::ReleaseBeforeStop {
            self.notify(done(epoch), clock, variant);
        }
    }
}

fn done(epoch: u64) -> Event {
    Event::OwnerDone {
        epoch,
        cool_down: None,
    }
}
