//! Keeps connections that have been reset for a few seconds, so that the next tick need not connect.
//!
//! A spare holds no permit. A session that has one takes a spare before it would connect, so
//! sessions and spares together stay within the entry's limit.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, watch};
use tokio::sync::{Semaphore, oneshot};

use crate::driver::{Connection, Recheck, close_in_time};

/// How long a spare waits for a tick.
const MAX_IDLE: Duration = Duration::from_secs(5);
/// No older connection is used again, which bounds how late a change at the server can take effect.
const MAX_AGE: Duration = Duration::from_mins(1);
/// How long a check of the login holds. It costs more than a small job, and jobs are often due together.
const CHECK_VALIDITY: Duration = Duration::from_millis(250);

/// A connection, and what decides whether another tick may use it.
pub(crate) struct Connected {
    pub(crate) connection: Box<dyn Connection>,
    pub(crate) source: Source,
}

/// Where a connection has come from.
pub(crate) struct Source {
    /// With its password.
    url: String,
    opened: BootInstant,
    /// When the latest check of its login began.
    checked: BootInstant,
    /// Changes with the entry.
    entry: watch::Receiver<()>,
}

impl Source {
    /// Starts a check, without which the connection must not be used again.
    pub(crate) fn recheck(&mut self, now: BootInstant) -> Recheck {
        if now.since(self.checked) < CHECK_VALIDITY {
            return Recheck::Session;
        }
        self.checked = now;
        Recheck::Login
    }

    fn is_current(&self, now: BootInstant) -> bool {
        now.since(self.opened) < MAX_AGE && matches!(self.entry.has_changed(), Ok(false))
    }
}

struct Spare {
    connected: Connected,
    expires: BootInstant,
    /// Tells its [`Keeper`] when it is taken.
    taken: oneshot::Sender<()>,
}

/// The spare connections of an entry, oldest first. Clones share them.
#[derive(Clone)]
pub(crate) struct Spares {
    list: Arc<Mutex<Vec<Spare>>>,
    entry: watch::Sender<()>,
    permits: Arc<Semaphore>,
}

impl fmt::Debug for Spares {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Spares").finish_non_exhaustive()
    }
}

impl Spares {
    pub(crate) fn new(permits: Arc<Semaphore>) -> Self {
        Self {
            list: Arc::default(),
            entry: watch::Sender::new(()),
            permits,
        }
    }

    fn list(&self) -> MutexGuard<'_, Vec<Spare>> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The source of a connection that is about to be opened.
    pub(crate) fn source(&self, url: String, now: BootInstant) -> Source {
        Source {
            url,
            opened: now,
            checked: now,
            entry: self.entry.subscribe(),
        }
    }

    /// Keeps all present connections from serving another tick.
    pub(crate) fn retire(&self) {
        self.entry.send_replace(());
    }

    /// Takes the newest spare. If it may not serve a tick at this address, it is closed instead.
    pub(crate) async fn take(&self, url: &str, clock: &SharedClock) -> Option<Connected> {
        let Spare {
            connected, expires, ..
        } = self.list().pop()?;
        let (source, now) = (&connected.source, clock.boot());
        if now < expires && source.is_current(now) && source.url == url {
            return Some(connected);
        }
        close_in_time(connected.connection, clock).await;
        None
    }

    /// Offers a connection that has been reset to the next session.
    pub(crate) fn put(&self, connected: Connected, clock: &SharedClock) -> Keeper {
        let (taken, is_taken) = oneshot::channel();
        let keeper = Keeper {
            spares: self.clone(),
            clock: clock.clone(),
            expires: (clock.boot() + MAX_IDLE).min(connected.source.opened + MAX_AGE),
            entry: connected.source.entry.clone(),
            is_taken,
        };
        self.list().push(Spare {
            connected,
            expires: keeper.expires,
            taken,
        });
        keeper
    }
}

/// Ends a spare connection unless a session takes it in time.
#[derive(Debug)]
#[must_use = "the connection stays open until the keeper has run"]
pub struct Keeper {
    spares: Spares,
    clock: SharedClock,
    expires: BootInstant,
    entry: watch::Receiver<()>,
    is_taken: oneshot::Receiver<()>,
}

impl Keeper {
    /// Returns when the connection is taken or closed. It is closed after five seconds, when its
    /// entry changes, or when `end` resolves.
    pub async fn run(mut self, end: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            _ = &mut self.is_taken => return,
            _ = self.entry.changed() => {}
            () = end => {}
            () = self.clock.sleep_until(self.expires) => {}
        }
        // No session then opens a connection in its place before it has gone.
        let _permit = self.spares.permits.try_acquire();
        self.is_taken.close();
        let is_abandoned = |spare: &mut Spare| spare.taken.is_closed();
        let abandoned = self.spares.list().extract_if(.., is_abandoned).next();
        if let Some(spare) = abandoned {
            close_in_time(spare.connected.connection, &self.clock).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};
    use std::sync::atomic::{AtomicUsize, Ordering};

    use aedile_clock::{ManualClock, UnixMillis};
    use async_trait::async_trait;
    use futures_util::FutureExt as _;

    use super::*;
    use crate::driver::{Begin, Server};
    use crate::rules::Kind;
    use crate::{Column, Error, Rows, Statement};

    const URL: &str = "postgres://jobs@db/app";

    /// Counts the calls of `close`.
    struct Closable(Arc<AtomicUsize>);

    #[async_trait]
    impl Connection for Closable {
        fn server(&self) -> &Server {
            unreachable!()
        }
        fn is_ready(&self) -> bool {
            true
        }
        async fn begin(&mut self, _: Begin) -> Result<(), Error> {
            unreachable!()
        }
        async fn run(&mut self, _: &Statement, _: Kind, _: usize) -> Result<Rows, Error> {
            unreachable!()
        }
        async fn prepare(&mut self, _: &Statement, _: Kind) -> Result<Vec<Column>, Error> {
            unreachable!()
        }
        async fn commit(&mut self, _: Option<&Statement>) -> Result<(), Error> {
            unreachable!()
        }
        async fn rollback(&mut self) {}
        async fn close(self: Box<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    struct Fixture {
        spares: Spares,
        time: ManualClock,
        clock: SharedClock,
        closed: Arc<AtomicUsize>,
    }

    impl Fixture {
        fn new() -> Self {
            let time = ManualClock::new(UnixMillis(0));
            Self {
                spares: Spares::new(Arc::new(Semaphore::new(2))),
                clock: Arc::new(time.clone()),
                time,
                closed: Arc::default(),
            }
        }

        fn connect(&self) -> Connected {
            Connected {
                connection: Box::new(Closable(self.closed.clone())),
                source: self.spares.source(URL.to_owned(), self.clock.boot()),
            }
        }

        fn put(&self, connected: Connected) -> Keeper {
            self.spares.put(connected, &self.clock)
        }

        fn take(&self, url: &str) -> Option<Connected> {
            self.spares.take(url, &self.clock).now_or_never().unwrap()
        }

        fn closed(&self) -> usize {
            self.closed.load(Ordering::Relaxed)
        }
    }

    #[test]
    fn a_keeper_closes_only_its_own_connection_when_that_has_been_idle() {
        let fixture = Fixture::new();
        let mut first = Box::pin(fixture.put(fixture.connect()).run(pending()));
        fixture.time.advance(MAX_IDLE / 2);
        let mut second = Box::pin(fixture.put(fixture.connect()).run(pending()));
        assert!((&mut first).now_or_never().is_none());
        fixture.time.advance(MAX_IDLE / 2);
        assert!(first.now_or_never().is_some() && (&mut second).now_or_never().is_none());
        assert!(fixture.take(URL).is_some() && second.now_or_never().is_some());
        assert_eq!(fixture.closed(), 1);
    }

    #[test]
    fn the_end_of_a_term_or_a_change_of_the_entry_closes_a_spare() {
        let fixture = Fixture::new();
        let keeper = fixture.put(fixture.connect());
        assert!(keeper.run(ready(())).now_or_never().is_some());

        let (idle, in_use) = (fixture.put(fixture.connect()), fixture.connect());
        fixture.spares.retire();
        for keeper in [idle, fixture.put(in_use)] {
            assert!(keeper.run(pending()).now_or_never().is_some());
        }
        assert_eq!(fixture.closed(), 3);
    }

    #[test]
    fn an_outdated_spare_is_never_used_even_if_its_keeper_is_late() {
        let fixture = Fixture::new();
        let _keeper = fixture.put(fixture.connect());
        assert!(fixture.take("postgres://other@db/app").is_none());
        let _keeper = fixture.put(fixture.connect());
        fixture.spares.retire();
        assert!(fixture.take(URL).is_none());
        let _keeper = fixture.put(fixture.connect());
        fixture.time.advance(MAX_IDLE);
        assert!(fixture.take(URL).is_none());
        assert_eq!(fixture.closed(), 3);
    }

    #[test]
    fn constant_use_does_not_postpone_the_check_of_the_login() {
        let mut source = Fixture::new().connect().source;
        let start = source.opened;
        let checks = (1..=10).map(|tick| source.recheck(start + CHECK_VALIDITY / 5 * tick));
        assert_eq!(checks.filter(|&check| check == Recheck::Login).count(), 2);
    }

    #[test]
    fn a_connection_in_constant_use_ends_at_its_age_limit() {
        let fixture = Fixture::new();
        let next_second = |connected| {
            let _keeper = fixture.put(connected);
            fixture.time.advance(Duration::from_secs(1));
            fixture.take(URL)
        };
        let (mut connected, mut uses) = (Some(fixture.connect()), 0);
        while let Some(current) = connected {
            (connected, uses) = (next_second(current), uses + 1);
        }
        assert_eq!((uses, fixture.closed()), (MAX_AGE.as_secs(), 1));
    }
}
