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

use super::Exit;
use crate::LeaseOptions;
use crate::board::{Board, Owner};
use crate::driver::{Command, announced, sleep};
use crate::figures;
use crate::protocol::{Action, Event, Reply, Request, State};
use crate::store::many::{self, Ask};
use crate::store::{Connector, Session};

/// A message from a handle to the group's thread.
pub(super) enum Message {
    /// Adds a lease.
    Join(u64, Box<Member>),
    Tell(u64, Command),
    /// The handle was dropped without a stop.
    Gone(u64),
    Close,
}

/// One lease in the group.
pub(super) struct Member {
    pub(super) name: String,
    pub(super) holder: String,
    pub(super) state: State,
    pub(super) owner: Owner,
    pub(super) exit: Exit,
}

/// A publisher for the watchdog to monitor until the token is cancelled.
type Guarded = (Arc<Board>, CancellationToken);

/// A request that waits for the connection.
struct Asked {
    member: u64,
    attempt: u64,
    ask: Ask,
}

/// The session, if reusable, and each request's member id, attempt and reply.
type Answers = (Option<Box<dyn Session>>, Vec<(u64, u64, Reply)>);

/// The batch in flight, which owns the connection.
struct Flight {
    /// Members and attempts that still wait for it.
    asked: Vec<(u64, u64)>,
    work: Pin<Box<dyn Future<Output = (Answers, Reply)> + Send>>,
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

pub(super) struct Members {
    clock: SharedClock,
    connector: Arc<dyn Connector>,
    ttl_ms: i64,
    /// The longest time that a free lease is left to nodes that hold fewer leases.
    modesty: Duration,
    line: mpsc::UnboundedReceiver<Message>,
    guards: mpsc::UnboundedSender<Guarded>,
    members: BTreeMap<u64, Member>,
    queue: Vec<Asked>,
    session: Option<Box<dyn Session>>,
    flight: Option<Flight>,
}

impl Members {
    pub(super) fn new(
        options: &LeaseOptions,
        clock: SharedClock,
        connector: Box<dyn Connector>,
        line: mpsc::UnboundedReceiver<Message>,
        guards: mpsc::UnboundedSender<Guarded>,
    ) -> Self {
        Self {
            clock,
            connector: connector.into(),
            ttl_ms: i64::try_from(options.ttl.as_millis()).unwrap_or(i64::MAX),
            modesty: options.interval / 2,
            line,
            guards,
            members: BTreeMap::new(),
            queue: Vec::new(),
            session: None,
            flight: None,
        }
    }

    /// Runs until closed or until all handles are dropped.
    pub(super) async fn run(mut self) {
        loop {
            self.wake();
            self.send();
            let wakes = self.members.values().filter_map(|of| of.state.wake());
            let timer = sleep(self.clock.clone(), wakes.min());
            let idle = self.flight.is_none();
            tokio::select! {
                biased;
                message = self.line.recv() => match message {
                    None | Some(Message::Close) => return,
                    Some(message) => self.heed(message),
                },
                (session, replies) = answer(&mut self.flight) => {
                    self.flight = None;
                    self.session = session;
                    for (member, attempt, reply) in replies {
                        self.leave_some(member);
                        self.step(member, Event::Reply { attempt, reply });
                    }
                }
                () = timer => {}
                announced = announced(idle, &mut self.session) => {
                    let event = match announced {
                        Ok(()) => Event::Announced,
                        Err(error) => {
                            tracing::debug!(?error, "the named leases' connection was lost while idle");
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

    fn heed(&mut self, message: Message) {
        match message {
            Message::Join(id, member) => {
                let guarded = (member.exit.board.clone(), member.exit.ended.clone());
                // The watchdog thread outlives this one.
                let _ = self.guards.send(guarded);
                self.members.insert(id, *member);
            }
            Message::Tell(id, command) => {
                if let Some(member) = self.members.get_mut(&id) {
                    let event = command.into_event(&mut member.owner);
                    self.step(id, event);
                }
            }
            Message::Gone(id) => self.remove(id),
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
            let cause = figures::cause(&event);
            let (state, actions) = member.state.clone().step(event, self.clock.boot());
            member.state = state;
            figures::turn(member.owner.lease(), cause, &actions);
            let mut stopped = false;
            for action in actions {
                match action {
                    Action::Send { attempt, request } => self.queue.push(Asked {
                        member: id,
                        attempt,
                        ask: Ask {
                            name: member.name.clone(),
                            holder: member.holder.clone(),
                            request,
                        },
                    }),
                    Action::Cancel { attempt } => {
                        self.queue
                            .retain(|asked| (asked.member, asked.attempt) != (id, attempt));
                        self.flight.take_if(|flight| {
                            flight.asked.retain(|asked| *asked != (id, attempt));
                            flight.asked.is_empty()
                        });
                    }
                    Action::Stopped => stopped = true,
                    shown => next = member.owner.carry_out(shown).or(next),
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
        self.queue.retain(|asked| asked.member != id);
        if let Some(mut member) = self.members.remove(&id) {
            member.exit.stopped = true;
        }
    }

    /// The more leases this node has, the longer it leaves a free one to others.
    fn leave_some(&mut self, id: u64) {
        let share = self.members.values().filter(|of| of.state.takes()).count();
        let (share, all) = (count(share), count(self.members.len()).max(1));
        if let Some(member) = self.members.get_mut(&id) {
            member.state.set_modesty(self.modesty * share / all);
        }
    }

    /// Sends the highest-priority batch if the connection is free.
    fn send(&mut self) {
        if self.flight.is_some() {
            return;
        }
        let kinds = self.queue.iter().map(|asked| Kind::of(&asked.ask.request));
        let Some(kind) = kinds.min() else {
            return;
        };
        if matches!(kind, Kind::Renew | Kind::Read) {
            // Let members that are not yet due share the statement.
            let wants = |of: &Member| of.state.wanted().is_some_and(|of| Kind::of(&of) == kind);
            let along = self.members.iter().filter(|(_, member)| wants(member));
            for id in along.map(|(id, _)| *id).collect::<Vec<_>>() {
                self.step(id, Event::Along);
            }
        }
        let most = if kind == Kind::Acquire { 1 } else { usize::MAX };
        let of_kind = |asked: &mut Asked| Kind::of(&asked.ask.request) == kind;
        let mut asked: Vec<Asked> = self.queue.extract_if(.., of_kind).take(most).collect();
        // Holder names are random, so nodes try free leases in different orders.
        asked.sort_by(|one, other| one.ask.holder.cmp(&other.ask.holder));
        let Some(request) = asked.first().map(|asked| asked.ask.request.clone()) else {
            return;
        };
        let waiting = asked.iter().map(|of| (of.member, of.attempt)).collect();
        let work = ask(
            self.connector.clone(),
            self.session.take(),
            asked,
            self.ttl_ms,
        );
        self.flight = Some(Flight {
            asked: waiting,
            work: Box::pin(figures::timed(self.clock.clone(), &request, work)),
        });
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// Executes a batch, connecting first if necessary. Also returns the first reply, which
/// represents the batch in metrics.
async fn ask(
    connector: Arc<dyn Connector>,
    session: Option<Box<dyn Session>>,
    asked: Vec<Asked>,
    ttl_ms: i64,
) -> (Answers, Reply) {
    let (of, asks): (Vec<(u64, u64)>, Vec<Ask>) = asked
        .into_iter()
        .map(|asked| ((asked.member, asked.attempt), asked.ask))
        .unzip();
    let all = |reply: Reply| -> Vec<Reply> { vec![reply; asks.len()] };
    let session = match session {
        Some(session) => Ok(session),
        None => connector.connect().await,
    };
    let (session, replies) = match session {
        Ok(mut session) => match many::perform(session.as_mut(), &asks, ttl_ms).await {
            Ok(rows) => {
                let replies = asks.iter().map(|ask| many::reply(ask, &rows)).collect();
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

async fn answer(flight: &mut Option<Flight>) -> Answers {
    match flight {
        Some(flight) => flight.work.as_mut().await.0,
        None => std::future::pending().await,
    }
}

/// Runs every member's watchdog until the last keeper has exited.
pub(super) async fn guard(mut boards: mpsc::UnboundedReceiver<Guarded>) {
    let mut guards = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            next = boards.recv() => match next {
                Some((board, over)) => {
                    guards.spawn(async move { board.guard(over).await });
                }
                None => break,
            },
            Some(_) = guards.join_next(), if !guards.is_empty() => {}
        }
    }
    while guards.join_next().await.is_some() {}
}
