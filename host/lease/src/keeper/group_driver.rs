//! Drives the protocol for every lease in a group, batching concurrent requests.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SharedClock;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::ExitGuard;
use crate::LeaseOptions;
use crate::driver::{Command, announced, sleep};
use crate::metrics;
use crate::outage::OutageLog;
use crate::protocol::{Action, Event, Reply, Request, State};
use crate::publisher::{LeadershipPublisher, Owner};
use crate::store::batch::{self, NamedRequest};
use crate::store::{Connector, Session};

/// A message from a handle to the group's thread.
pub(super) enum Message {
    /// Adds a lease.
    Join(u64, Box<Member>),
    Command(u64, Command),
    /// The handle was dropped without a stop.
    Dropped(u64),
    Close,
}

/// One lease in the group.
pub(super) struct Member {
    pub(super) name: String,
    pub(super) holder: String,
    pub(super) state: State,
    pub(super) owner: Owner,
    pub(super) exit: ExitGuard,
}

/// A publisher for the watchdog to monitor until the token is cancelled.
type Watched = (Arc<LeadershipPublisher>, CancellationToken);

/// A request that waits for the connection.
struct Queued {
    member: u64,
    attempt: u64,
    ask: NamedRequest,
}

/// The session, if reusable, and each request's member id, attempt and reply.
type BatchResult = (Option<Box<dyn Session>>, Vec<(u64, u64, Reply)>);

/// The batch in flight, which owns the connection.
struct InFlight {
    /// Members and attempts that still wait for it.
    queued: Vec<(u64, u64)>,
    work: Pin<Box<dyn Future<Output = (BatchResult, Reply)> + Send>>,
}

/// Request kinds in priority order. Renewals come first because terms depend on them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Renew,
    Release,
    Acquire,
    Seed,
    Read,
}

impl Kind {
    fn of(request: &Request) -> Self {
        match request {
            Request::Renew { .. } => Self::Renew,
            Request::Release { .. } => Self::Release,
            Request::Acquire { .. } => Self::Acquire,
            Request::Seed { .. } => Self::Seed,
            Request::Read => Self::Read,
        }
    }
}

pub(super) struct GroupDriver {
    clock: SharedClock,
    connector: Arc<dyn Connector>,
    ttl_ms: i64,
    interval: Duration,
    mailbox: mpsc::UnboundedReceiver<Message>,
    watchdogs: mpsc::UnboundedSender<Watched>,
    members: BTreeMap<u64, Member>,
    queue: Vec<Queued>,
    session: Option<Box<dyn Session>>,
    in_flight: Option<InFlight>,
    outages: OutageLog,
}

impl GroupDriver {
    pub(super) fn new(
        options: &LeaseOptions,
        clock: SharedClock,
        connector: Box<dyn Connector>,
        mailbox: mpsc::UnboundedReceiver<Message>,
        watchdogs: mpsc::UnboundedSender<Watched>,
    ) -> Self {
        Self {
            clock,
            connector: connector.into(),
            ttl_ms: i64::try_from(options.ttl.as_millis()).unwrap_or(i64::MAX),
            interval: options.interval,
            mailbox,
            watchdogs,
            members: BTreeMap::new(),
            queue: Vec::new(),
            session: None,
            in_flight: None,
            outages: OutageLog::default(),
        }
    }

    /// Runs until closed or until all handles are dropped.
    pub(super) async fn run(mut self) {
        loop {
            self.wake();
            self.send();
            let wakes = self.members.values().filter_map(|of| of.state.wake());
            let timer = sleep(self.clock.clone(), wakes.min());
            let idle = self.in_flight.is_none();
            tokio::select! {
                biased;
                message = self.mailbox.recv() => match message {
                    None | Some(Message::Close) => return,
                    Some(message) => self.handle_message(message),
                },
                (session, replies) = answer(&mut self.in_flight) => {
                    self.in_flight = None;
                    self.session = session;
                    for (member, attempt, reply) in replies {
                        self.update_acquire_delay(member);
                        self.step(member, Event::Reply { attempt, reply });
                    }
                }
                () = timer => {}
                announced = announced(idle, &mut self.session) => {
                    let event = match announced {
                        Ok(()) => Event::Announced,
                        Err(error) => {
                            tracing::debug!(?error, "lost the lease group's idle connection");
                            self.session = None;
                            Event::Disconnected
                        }
                    };
                    for member in self.ids() {
                        self.step(member, event.clone());
                    }
                }
            }
        }
    }

    fn ids(&self) -> Vec<u64> {
        self.members.keys().copied().collect()
    }

    fn handle_message(&mut self, message: Message) {
        match message {
            Message::Join(id, member) => {
                let watched = (member.exit.publisher.clone(), member.exit.ended.clone());
                // The watchdog thread outlives this one.
                let _ = self.watchdogs.send(watched);
                self.members.insert(id, *member);
            }
            Message::Command(id, command) => {
                if let Some(member) = self.members.get_mut(&id) {
                    let event = command.into_event(&mut member.owner);
                    self.step(id, event);
                }
            }
            Message::Dropped(id) => self.remove(id),
            Message::Close => {}
        }
    }

    /// Delivers a timer event to each member whose deadline has passed.
    fn wake(&mut self) {
        let now = self.clock.boot();
        let due = |of: &Member| of.state.wake().is_some_and(|wake| wake <= now);
        let due = self.members.iter().filter(|(_, member)| due(member));
        for id in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.step(id, Event::Timer);
        }
    }

    fn step(&mut self, id: u64, event: Event) {
        let mut next = Some(event);
        while let Some(event) = next.take() {
            let Some(member) = self.members.get_mut(&id) else {
                return;
            };
            let cause = metrics::cause(&event);
            let now = self.clock.boot();
            let (state, actions) = member.state.clone().step(event, now);
            self.outages.observe(member.owner.lease(), &state, now);
            member.state = state;
            metrics::transitions(member.owner.lease(), cause, &actions);
            let mut stopped = false;
            for action in actions {
                match action {
                    Action::Send { attempt, request } => self.queue.push(Queued {
                        member: id,
                        attempt,
                        ask: NamedRequest {
                            name: member.name.clone(),
                            holder: member.holder.clone(),
                            request,
                        },
                    }),
                    Action::Cancel { attempt } => {
                        self.queue
                            .retain(|queued| (queued.member, queued.attempt) != (id, attempt));
                        self.in_flight.take_if(|in_flight| {
                            in_flight.queued.retain(|queued| *queued != (id, attempt));
                            in_flight.queued.is_empty()
                        });
                    }
                    Action::Stopped => stopped = true,
                    owner_action => next = member.owner.execute(owner_action).or(next),
                }
            }
            if stopped {
                self.remove(id);
                return;
            }
        }
    }

    /// Removes a member and its queued requests.
    fn remove(&mut self, id: u64) {
        self.queue.retain(|queued| queued.member != id);
        if let Some(mut member) = self.members.remove(&id) {
            member.exit.stopped = true;
        }
    }

    fn update_acquire_delay(&mut self, id: u64) {
        let share = self
            .members
            .values()
            .filter(|of| of.state.holds_or_acquires())
            .count();
        let delay = acquire_delay(self.interval, share, self.members.len());
        if let Some(member) = self.members.get_mut(&id) {
            member.state.set_acquire_delay(delay);
        }
    }

    /// Sends the highest-priority batch if the connection is free.
    fn send(&mut self) {
        if self.in_flight.is_some() {
            return;
        }
        let kinds = self
            .queue
            .iter()
            .map(|queued| Kind::of(&queued.ask.request));
        let Some(kind) = kinds.min() else {
            return;
        };
        if matches!(kind, Kind::Renew | Kind::Read) {
            // Let members that are not yet due share the statement.
            let wants = |of: &Member| {
                of.state
                    .next_request()
                    .is_some_and(|of| Kind::of(&of) == kind)
            };
            let along = self.members.iter().filter(|(_, member)| wants(member));
            for id in along.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.step(id, Event::Along);
            }
        }
        let most = if kind == Kind::Acquire { 1 } else { usize::MAX };
        let of_kind = |queued: &mut Queued| Kind::of(&queued.ask.request) == kind;
        let mut queued: Vec<Queued> = self.queue.extract_if(.., of_kind).take(most).collect();
        // Holder names are random, so nodes try free leases in different orders.
        queued.sort_by(|one, other| one.ask.holder.cmp(&other.ask.holder));
        let Some(request) = queued.first().map(|queued| queued.ask.request.clone()) else {
            return;
        };
        let waiting = queued.iter().map(|of| (of.member, of.attempt)).collect();
        let work = ask(
            self.connector.clone(),
            self.session.take(),
            queued,
            self.ttl_ms,
        );
        self.in_flight = Some(InFlight {
            queued: waiting,
            work: Box::pin(metrics::timed(self.clock.clone(), &request, work)),
        });
    }
}

/// How long a free lease is left to other nodes. It grows with the share that this node
/// holds, which spreads the leases.
fn acquire_delay(interval: Duration, held: usize, total: usize) -> Duration {
    let [held, total] = [held, total.max(1)].map(|count| u32::try_from(count).unwrap_or(u32::MAX));
    interval / 2 * held / total
}

/// Executes a batch, connecting first if necessary. Also returns the first reply, which
/// represents the batch in metrics.
async fn ask(
    connector: Arc<dyn Connector>,
    session: Option<Box<dyn Session>>,
    queued: Vec<Queued>,
    ttl_ms: i64,
) -> (BatchResult, Reply) {
    let (of, asks): (Vec<(u64, u64)>, Vec<NamedRequest>) = queued
        .into_iter()
        .map(|queued| ((queued.member, queued.attempt), queued.ask))
        .unzip();
    let all = |reply: Reply| -> Vec<Reply> { vec![reply; asks.len()] };
    let session = match session {
        Some(session) => Ok(session),
        None => connector.connect().await,
    };
    let (session, replies) = match session {
        Ok(mut session) => match batch::perform(session.as_mut(), &asks, ttl_ms).await {
            Ok(rows) => {
                let replies = asks.iter().map(|ask| batch::reply(ask, &rows)).collect();
                (Some(session), replies)
            }
            Err(error) => {
                let (reply, usable) = error.into_reply();
                (usable.then_some(session), all(reply))
            }
        },
        Err(error) => (None, all(error.into_reply().0)),
    };
    let first = replies.first().cloned().unwrap_or(Reply::Refused);
    let replies = of.into_iter().zip(replies);
    let replies = replies.map(|((member, attempt), reply)| (member, attempt, reply));
    ((session, replies.collect()), first)
}

async fn answer(in_flight: &mut Option<InFlight>) -> BatchResult {
    match in_flight {
        Some(in_flight) => in_flight.work.as_mut().await.0,
        None => std::future::pending().await,
    }
}

/// Runs every member's watchdog until the last keeper has exited.
pub(super) async fn watchdog(mut publishers: mpsc::UnboundedReceiver<Watched>) {
    let mut watchdogs = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            next = publishers.recv() => match next {
                Some((publisher, over)) => {
                    watchdogs.spawn(async move { publisher.watchdog(over).await });
                }
                None => break,
            },
            Some(_) = watchdogs.join_next(), if !watchdogs.is_empty() => {}
        }
    }
    while watchdogs.join_next().await.is_some() {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spreading_delays_a_takeover_by_at_most_half_an_interval() {
        let delays = [0, 6, 12].map(|held| acquire_delay(Duration::from_secs(4), held, 12));
        assert_eq!(delays, [0, 1, 2].map(Duration::from_secs));
    }
}
