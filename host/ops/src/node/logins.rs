//! Detects that the database or the store keeps refusing a running node's credentials.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::{Role, hold};
use aedile_lease::Leadership;
use aedile_log::{Log, LogError, LogHealth, MetaUrl, Reader};
use aedile_runtime::{Observer, Parts};
use aedile_storage::{StorageError, Store};

use crate::Error;
use crate::connection::with_reader;

/// How often a failing service is tried.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// How long a login may be refused. A rotation changes the server and the file one after the
/// other.
const PATIENCE: Duration = Duration::from_secs(15);

/// Watches the logins of an open node. While the node reports no failure, it sends no requests.
#[derive(Debug)]
pub struct Logins {
    url: MetaUrl,
    log: Log,
    store: Store,
    clock: SharedClock,
}

/// The result of trying a login.
enum Attempt {
    Accepted,
    Refused(Error),
    /// The service failed in another way.
    Inconclusive,
}

impl Logins {
    /// Watches the adapters that [`Node::open`](crate::Node::open) returned for this database.
    pub fn new(url: &MetaUrl, parts: &Parts) -> Self {
        Self {
            url: url.clone(),
            log: parts.log.clone(),
            store: parts.store.clone(),
            clock: parts.clock.clone(),
        }
    }

    /// Completes once a login has been refused for 15 seconds, with the error that would keep the
    /// node from starting. A single pass has no observer, and only its log is watched.
    pub async fn until_refused(&self, node: Option<&Observer>) -> Error {
        tokio::select! {
            biased;
            error = until_refused(&self.clock, || self.try_database(node)) => error,
            error = until_refused(&self.clock, || self.try_store(node)) => error,
        }
    }

    async fn try_database(&self, node: Option<&Observer>) -> Attempt {
        let lease_fails =
            |node: &Observer| matches!(*node.leadership().borrow(), Leadership::Unreachable { .. });
        let log_fails = matches!(*self.log.health().borrow(), LogHealth::Unreachable { .. });
        // SQLite has no logins.
        if self.url.path().is_some() || !(log_fails || node.is_some_and(lease_fails)) {
            return Attempt::Accepted;
        }
        let login = with_reader(Reader::open(&self.url, &self.clock), Reader::database_now);
        match login.await {
            Ok(_) => Attempt::Accepted,
            Err(error @ LogError::Login { .. }) => Attempt::Refused(error.into()),
            Err(_) => Attempt::Inconclusive,
        }
    }

    async fn try_store(&self, node: Option<&Observer>) -> Attempt {
        let Some(node) = node.filter(|node| matches!(node.store_said(), Some(Err(_)))) else {
            return Attempt::Accepted;
        };
        match self.store.check().await {
            Ok(_) => Attempt::Accepted,
            Err(error @ StorageError::Denied { .. }) if !self.protects_data(node) => {
                Attempt::Refused(error.into())
            }
            Err(_) => Attempt::Inconclusive,
        }
    }

    /// Whether the node's lease may be all that keeps PicoMQ's cleaner from deleting held data.
    fn protects_data(&self, node: &Observer) -> bool {
        let protects = node.undelete_window().is_some() || hold::any(&self.log.view().state);
        protects && node.status().role == Role::Holder
    }
}

/// Repeats `attempt` until two refusals lie [`PATIENCE`] apart with no success in between. A pooler
/// reports a refusal and a general failure in turn.
async fn until_refused<F: Future<Output = Attempt>>(
    clock: &SharedClock,
    mut attempt: impl FnMut() -> F,
) -> Error {
    let mut first_refusal = None;
    loop {
        clock.sleep(PROBE_INTERVAL).await;
        match attempt().await {
            Attempt::Accepted => first_refusal = None,
            Attempt::Inconclusive => {}
            Attempt::Refused(error) => {
                let now = clock.boot();
                if now.since(*first_refusal.get_or_insert(now)) >= PATIENCE {
                    return error;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Waker};

    use aedile_clock::{ManualClock, UnixMillis};

    use super::*;

    #[test]
    fn only_a_lasting_refusal_is_fatal() {
        for (script, fatal) in [
            ("RRRRRR", true),
            ("R????R", true),
            ("RRRRR", false),
            ("RRRARRRRR", false),
            ("R?????????", false),
        ] {
            let manual = ManualClock::new(UnixMillis(0));
            let (clock, mut results): (SharedClock, _) = (Arc::new(manual.clone()), script.chars());
            let mut watch = pin!(until_refused(&clock, || {
                std::future::ready(match results.next() {
                    Some('R') => Attempt::Refused(Error::NoStorage),
                    Some('A') => Attempt::Accepted,
                    _ => Attempt::Inconclusive,
                })
            }));
            let ended = (0..=script.len()).any(|_| {
                let polled = watch.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                manual.advance(PROBE_INTERVAL);
                polled.is_ready()
            });
            assert_eq!(ended, fatal, "{script}");
        }
    }
}
