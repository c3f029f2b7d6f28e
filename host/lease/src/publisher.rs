//! Publishes the election status, and ends terms that a blocked keeper cannot.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, watch};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::authority::Window;
use crate::protocol::{Action, Event, Standing};
use crate::{Authority, Leadership, LeaseName, Term};

/// How long after an authority ends the watchdog waits for the keeper to publish that.
pub(crate) const GRACE: Duration = Duration::from_millis(20);

/// The election status, written by the keeper and, if the keeper is late, by its watchdog.
pub(crate) struct LeadershipPublisher {
    clock: SharedClock,
    lease: LeaseName,
    holder: String,
    status: watch::Sender<Leadership>,
    window: Mutex<Option<(u64, Arc<Window>)>>,
}

impl LeadershipPublisher {
    pub(crate) fn new(clock: SharedClock, lease: LeaseName, holder: String) -> Self {
        let reason = "starting".to_owned();
        Self {
            clock,
            lease,
            holder,
            status: watch::Sender::new(Leadership::Ineligible { reason }),
            window: Mutex::default(),
        }
    }

    /// A publisher for another lease with the same subscribers.
    pub(crate) fn successor(&self, lease: LeaseName) -> Self {
        Self {
            status: self.status.clone(),
            ..Self::new(self.clock.clone(), lease, self.holder.clone())
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Leadership> {
        self.status.subscribe()
    }

    pub(crate) fn lease(&self) -> &LeaseName {
        &self.lease
    }

    pub(crate) fn now(&self) -> BootInstant {
        self.clock.boot()
    }

    pub(crate) fn holder(&self) -> &str {
        &self.holder
    }

    pub(crate) fn open(&self, epoch: u64, until: BootInstant) {
        let window = Arc::new(Window::new(self.clock.clone(), until));
        *self.lock() = Some((epoch, window));
    }

    /// Extends the term's authority. Returns `false` if it has already ended.
    pub(crate) fn extend(&self, epoch: u64, until: BootInstant) -> bool {
        self.window(epoch)
            .is_some_and(|window| window.extend(until))
    }

    pub(crate) fn close(&self, epoch: u64) {
        if let Some(window) = self.window(epoch) {
            window.close();
        }
    }

    pub(crate) fn publish(&self, standing: Standing) {
        self.status.send_replace(match standing {
            Standing::Ineligible { reason } => Leadership::Ineligible { reason },
            Standing::Follower { seen } => Leadership::Follower { seen },
            Standing::Unreachable { since, error } => Leadership::Unreachable { since, error },
            Standing::WrongRole { detail } => Leadership::WrongRole { detail },
            Standing::Holder { epoch } => match self.window(epoch) {
                Some(window) => Leadership::Holder {
                    term: Term {
                        lease: self.lease.clone(),
                        epoch,
                        holder: self.holder.clone(),
                    },
                    authority: Authority(window),
                },
                None => Leadership::Follower { seen: None },
            },
        });
    }

    /// Ends any authority and publishes the keeper's final status.
    pub(crate) fn abandon(&self, left: Leadership) {
        if let Some((_, window)) = self.lock().take() {
            window.close();
        }
        self.status.send_replace(left);
    }

    /// Publishes the end of each term if the keeper does not. Runs on a separate thread
    /// because the keeper thread may be blocked.
    pub(crate) async fn watchdog(&self, stop: CancellationToken) {
        let mut status = self.subscribe();
        loop {
            let holding = status
                .borrow_and_update()
                .holding()
                .map(|(term, authority)| (term.epoch, authority.clone()));
            let over = async {
                match &holding {
                    Some((_, authority)) => {
                        authority.ended().await;
                        self.clock.sleep(GRACE).await;
                    }
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = over => {
                    if let Some((epoch, _)) = &holding {
                        self.end(*epoch);
                    }
                }
                () = status.another() => {}
            }
        }
    }

    fn end(&self, epoch: u64) {
        self.status.send_if_modified(|status| {
            let late = status
                .holding()
                .is_some_and(|(term, authority)| term.epoch == epoch && !authority.holds());
            if late {
                *status = Leadership::Unreachable {
                    since: self.clock.boot(),
                    error: "no renewal was confirmed in time".to_owned(),
                };
            }
            late
        });
    }

    fn window(&self, epoch: u64) -> Option<Arc<Window>> {
        let window = self.lock();
        window
            .as_ref()
            .filter(|(of, _)| *of == epoch)
            .map(|(_, window)| window.clone())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<(u64, Arc<Window>)>> {
        self.window.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The driver's link to the lease owner: the published status and the awaited releases.
pub(crate) struct Owner {
    publisher: Arc<LeadershipPublisher>,
    waiting: Vec<(u64, oneshot::Sender<()>)>,
}

impl Owner {
    pub(crate) fn new(publisher: Arc<LeadershipPublisher>) -> Self {
        let waiting = Vec::new();
        Self { publisher, waiting }
    }

    pub(crate) fn lease(&self) -> &LeaseName {
        self.publisher.lease()
    }

    /// Registers `done` to fire when this term is released.
    pub(crate) fn notify_on_release(&mut self, epoch: u64, done: oneshot::Sender<()>) {
        self.waiting.push((epoch, done));
    }

    /// Executes an action that concerns the owner, and returns any resulting event.
    pub(crate) fn execute(&mut self, action: Action) -> Option<Event> {
        match action {
            Action::Open { epoch, until } => self.publisher.open(epoch, until),
            Action::Extend { epoch, until } => {
                if !self.publisher.extend(epoch, until) {
                    return Some(Event::Ended { epoch });
                }
            }
            Action::Close { epoch } => self.publisher.close(epoch),
            Action::Publish(standing) => self.publisher.publish(standing),
            Action::Released { epoch } => {
                for (_, done) in self.waiting.extract_if(.., |(of, _)| *of == epoch) {
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                }
            }
            Action::WarnNative { holder } => tracing::warn!(
                %holder,
                "a PicoMQ node holds the lease and will renew it until it stops; maintenance \
                 is paused until then, unless --take-over is set"
            ),
            // The driver handles these.
            Action::Send { .. } | Action::Cancel { .. } | Action::Stopped => {}
        }
        None
    }
}
