//! Lets a login take longer than one attempt.
//!
//! A request needs one round trip, but a login up to ten. If each attempt started again, a distant
//! server would never be reached. So the oldest login outlives its attempt. Later attempts race it
//! with one of their own, in case it hangs.

use std::future::{poll_fn, ready};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use async_trait::async_trait;
use futures_util::future::BoxFuture;

use super::{Connector, Session, StoreError};

/// How long a login is continued.
pub(super) const LOGIN_LIMIT: Duration = Duration::from_secs(15);

const FEWEST_LOGIN_ROUND_TRIPS: u32 = 3;

type Connected = Result<Box<dyn Session>, StoreError>;

struct Login {
    started: BootInstant,
    work: BoxFuture<'static, Connected>,
}

/// A connector whose logins survive cancellation. It serves one caller at a time.
pub(super) struct Resuming {
    server: Arc<dyn Connector>,
    clock: SharedClock,
    attempt_limit: Duration,
    login: Mutex<Option<Login>>,
    was_called: AtomicBool,
}

impl Resuming {
    pub(super) fn new(
        server: Arc<dyn Connector>,
        clock: SharedClock,
        attempt_limit: Duration,
    ) -> Self {
        Self {
            server,
            clock,
            attempt_limit,
            login: Mutex::default(),
            was_called: AtomicBool::new(false),
        }
    }

    fn login(&self) -> MutexGuard<'_, Option<Login>> {
        self.login.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn keep(&self, work: BoxFuture<'static, Connected>) {
        let started = self.clock.boot();
        *self.login() = Some(Login { started, work });
    }

    fn poll_kept(&self, context: &mut Context<'_>) -> Poll<Connected> {
        let mut kept = self.login();
        let Some(login) = kept.as_mut() else {
            return Poll::Pending;
        };
        let polled = login.work.as_mut().poll(context);
        if polled.is_ready() {
            *kept = None;
        }
        polled
    }

    /// Also returns when the login began that has ended first.
    async fn start_or_resume(&self, now: BootInstant) -> (Connected, BootInstant) {
        let kept = poll_fn(|context| self.poll_kept(context));
        let started = self.login().as_ref().map(|login| login.started);
        let Some(started) = started.filter(|started| now.since(*started) < LOGIN_LIMIT) else {
            let server = self.server.clone();
            self.keep(Box::pin(async move { server.connect().await }));
            return (kept.await, now);
        };
        tokio::select! {
            biased;
            connected = kept => (connected, started),
            connected = self.server.connect() => (connected, now),
        }
    }

    /// The time to leave for a request after a login of this length. An attempt that has only just
    /// begun always has it.
    fn request_time(&self, login: Duration) -> Duration {
        (login / FEWEST_LOGIN_ROUND_TRIPS).min(self.attempt_limit * 9 / 10)
    }
}

#[async_trait]
impl Connector for Resuming {
    async fn connect(&self) -> Connected {
        // A command connects only once, and has no next attempt.
        let caller_retries = self.was_called.swap(true, Ordering::Relaxed);
        let started = self.clock.boot();
        let (connected, login_started) = self.start_or_resume(started).await;
        let session = connected?;
        let now = self.clock.boot();
        let remaining = self.attempt_limit.saturating_sub(now.since(started));
        if caller_retries && remaining < self.request_time(now.since(login_started)) {
            // A request that runs out of time would take the connection with it.
            self.keep(Box::pin(ready(Ok(session))));
            return Err(StoreError::Lost(
                "the login left too little time for the request".to_owned(),
            ));
        }
        *self.login() = None;
        Ok(session)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::Waker;

    use aedile_clock::{ManualClock, UnixMillis};

    use super::*;
    use crate::protocol::{Request, Row};

    const ATTEMPT: Duration = Duration::from_secs(2);
    const STEP: Duration = Duration::from_millis(10);

    struct Idle;

    #[async_trait]
    impl Session for Idle {
        async fn perform(&mut self, _: &Request) -> Result<Option<Row>, StoreError> {
            Ok(None)
        }

        async fn announced(&mut self) -> Result<(), StoreError> {
            Ok(())
        }
    }

    struct Slow {
        clock: SharedClock,
        next: Mutex<Duration>,
        later: Duration,
    }

    #[async_trait]
    impl Connector for Slow {
        async fn connect(&self) -> Connected {
            let delay = std::mem::replace(&mut *self.next.lock().unwrap(), self.later);
            self.clock.sleep(delay).await;
            Ok(Box::new(Idle))
        }
    }

    /// The first attempt that completes a request, given how long the logins take.
    fn successful_attempt(first: Duration, later: Duration) -> Option<u32> {
        let manual = ManualClock::new(UnixMillis(0));
        let clock: SharedClock = Arc::new(manual.clone());
        let server = Slow {
            clock: clock.clone(),
            next: Mutex::new(first),
            later,
        };
        let connector = Resuming::new(Arc::new(server), clock.clone(), ATTEMPT);
        (1..20).find(|_| {
            let mut attempt = pin!(clock.timeout(ATTEMPT, async {
                connector.connect().await.ok()?;
                clock.sleep((later / 4).min(ATTEMPT * 4 / 5)).await;
                Some(())
            }));
            loop {
                match attempt
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                {
                    Poll::Ready(result) => break matches!(result, Ok(Some(()))),
                    Poll::Pending => manual.advance(STEP),
                }
            }
        })
    }

    #[test]
    fn a_slow_login_leads_to_a_request() {
        for login in (100..14_000).step_by(100).map(Duration::from_millis) {
            assert!(successful_attempt(login, login).is_some(), "{login:?}");
        }
    }

    #[test]
    fn a_hung_login_delays_no_quick_one_and_is_given_up() {
        let hung = Duration::from_hours(1);
        assert_eq!(successful_attempt(hung, STEP), Some(2));
        assert!(successful_attempt(hung, ATTEMPT * 2).is_some());
    }
}
