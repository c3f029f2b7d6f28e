//! Executes the protocol's actions on the keeper thread.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::metrics;
use crate::outage::OutageLog;
use crate::protocol::{Action, Event, Reply, Request, State};
use crate::publisher::Owner;
use crate::store::{Connector, Session, StoreError};

/// A message from the handle to the keeper thread.
#[derive(Debug)]
pub(crate) enum Command {
    Eligible(Result<(), String>),
    /// The term's ticks have ended. `done` fires once the lease is released.
    OwnerDone {
        epoch: u64,
        cool_down: Option<Duration>,
        done: oneshot::Sender<()>,
    },
    Stop,
}

impl Command {
    /// Converts the command to a protocol event.
    pub(crate) fn into_event(self, owner: &mut Owner) -> Event {
        match self {
            Self::Eligible(eligible) => Event::Eligible(eligible),
            Self::OwnerDone {
                epoch,
                cool_down,
                done,
            } => {
                owner.notify_on_release(epoch, done);
                Event::OwnerDone { epoch, cool_down }
            }
            Self::Stop => Event::Stop,
        }
    }
}

type Completion = (Option<Box<dyn Session>>, Reply);

/// The request in flight, which owns the connection.
struct InFlight {
    attempt: u64,
    work: Pin<Box<dyn Future<Output = Completion> + Send>>,
}

pub(crate) struct Driver {
    clock: SharedClock,
    connector: Arc<dyn Connector>,
    owner: Owner,
    commands: mpsc::UnboundedReceiver<Command>,
    /// Cancelled when the handle is dropped without a stop.
    dropped: CancellationToken,
    session: Option<Box<dyn Session>>,
    in_flight: Option<InFlight>,
    /// An event caused by executing an action.
    follow_up: Option<Event>,
    stopped: bool,
}

impl Driver {
    pub(crate) fn new(
        clock: SharedClock,
        connector: Box<dyn Connector>,
        owner: Owner,
        commands: mpsc::UnboundedReceiver<Command>,
        dropped: CancellationToken,
    ) -> Self {
        Self {
            clock,
            connector: connector.into(),
            owner,
            commands,
            dropped,
            session: None,
            in_flight: None,
            follow_up: None,
            stopped: false,
        }
    }

    /// Runs until stopped or until the handle is dropped. After a drop the lease is left to
    /// expire, because ticks may still be running.
    pub(crate) async fn run(mut self, mut state: State) {
        let mut outages = OutageLog::default();
        while !self.stopped {
            let event = match self.follow_up.take() {
                Some(event) => event,
                None => match self.next(state.wake()).await {
                    Some(event) => event,
                    None => return,
                },
            };
            let cause = metrics::cause(&event);
            let now = self.clock.boot();
            let (next, actions) = state.step(event, now);
            state = next;
            outages.observe(self.owner.lease(), &state, now);
            metrics::transitions(self.owner.lease(), cause, &actions);
            for action in actions {
                self.execute(action);
            }
        }
    }

    async fn next(&mut self, wake: Option<BootInstant>) -> Option<Event> {
        let timer = sleep(self.clock.clone(), wake);
        let idle = self.in_flight.is_none();
        tokio::select! {
            biased;
            () = self.dropped.cancelled() => None,
            command = self.commands.recv() => Some(command?.into_event(&mut self.owner)),
            (attempt, (session, reply)) = answer(&mut self.in_flight) => {
                self.in_flight = None;
                self.session = session;
                Some(Event::Reply { attempt, reply })
            }
            () = timer => Some(Event::Timer),
            announced = announced(idle, &mut self.session) => {
                match announced {
                    Ok(()) => Some(Event::Announced),
                    Err(error) => {
                        tracing::debug!(?error, "lost the idle lease connection");
                        self.session = None;
                        Some(Event::Disconnected)
                    }
                }
            }
        }
    }

    fn execute(&mut self, action: Action) {
        match action {
            Action::Send { attempt, request } => {
                let work =
                    perform_request(self.connector.clone(), self.session.take(), request.clone());
                self.in_flight = Some(InFlight {
                    attempt,
                    work: Box::pin(metrics::timed(self.clock.clone(), &request, work)),
                });
            }
            Action::Cancel { attempt } => {
                if self
                    .in_flight
                    .take_if(|in_flight| in_flight.attempt == attempt)
                    .is_some()
                {
                    tracing::debug!(attempt, "cancelled a lease request");
                }
            }
            Action::Stopped => self.stopped = true,
            owner_action => {
                self.follow_up = self.owner.execute(owner_action).or(self.follow_up.take())
            }
        }
    }
}

/// Executes one request, connecting first if necessary.
async fn perform_request(
    connector: Arc<dyn Connector>,
    session: Option<Box<dyn Session>>,
    request: Request,
) -> Completion {
    let session = match session {
        Some(session) => Ok(session),
        None => connector.connect().await,
    };
    let mut session = match session {
        Ok(session) => session,
        Err(error) => return (None, error.into_reply().0),
    };
    match session.perform(&request).await {
        Ok(Some(row)) => (Some(session), Reply::Row(row)),
        Ok(None) => (Some(session), Reply::Refused),
        Err(error) => {
            let (reply, usable) = error.into_reply();
            (usable.then_some(session), reply)
        }
    }
}

async fn answer(in_flight: &mut Option<InFlight>) -> (u64, Completion) {
    match in_flight {
        Some(in_flight) => (in_flight.attempt, in_flight.work.as_mut().await),
        None => std::future::pending().await,
    }
}

/// Sleeps until the deadline, or forever if there is none.
pub(crate) async fn sleep(clock: SharedClock, until: Option<BootInstant>) {
    match until {
        Some(until) => clock.sleep_until(until).await,
        None => std::future::pending().await,
    }
}

/// Waits for a release notification while the connection is idle.
pub(crate) async fn announced(
    idle: bool,
    session: &mut Option<Box<dyn Session>>,
) -> Result<(), StoreError> {
    match session {
        Some(session) if idle => session.announced().await,
        _ => std::future::pending().await,
    }
}
