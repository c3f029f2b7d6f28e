//! Schedules requests and derives the published status.

use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, doubled, mutant};

use super::state::{DatabaseFault, InFlight, LostTerm, Role, State};
use super::{Action, Request, Standing};

/// The first wait after a failure.
const BACKOFF: Duration = Duration::from_millis(20);

/// After this many failures in a row, a fault is more than a lost connection.
const LASTING_FAILURES: u32 = 3;

impl State {
    /// Why requests keep failing, if they do.
    pub(crate) fn lasting_fault(&self) -> Option<&str> {
        let (DatabaseFault::Unreachable { error, .. } | DatabaseFault::WrongRole(error)) =
            self.database_fault.as_ref()?;
        (self.failures >= LASTING_FAILURES && self.next_request().is_some()).then_some(error)
    }

    /// When the driver should deliver [`super::Event::Timer`] if no other event arrives.
    pub fn wake(&self) -> Option<BootInstant> {
        if self.stopped {
            return None;
        }
        let mut wake = self.stopping;
        let mut sooner = |at: BootInstant| {
            wake = Some(wake.map_or(at, |wake: BootInstant| wake.min(at)));
        };
        if let Some(in_flight) = &self.in_flight {
            sooner(in_flight.deadline);
        } else if self.next_request().is_some() {
            sooner(self.next_at);
        }
        match self.role {
            Role::Contending => {}
            Role::Holding { until, .. } => sooner(until),
            Role::Releasing { give_up_at, .. } => sooner(give_up_at),
        }
        wake
    }

    /// The next request of the current role, whether or not it is due.
    pub(crate) fn next_request(&self) -> Option<Request> {
        match self.role {
            Role::Holding { ending: true, .. } => None,
            Role::Holding { epoch, .. } => Some(Request::Renew { epoch }),
            Role::Releasing { epoch, .. } => Some(Request::Release { epoch }),
            Role::Contending => {
                (self.contends() || self.in_doubt.is_some()).then_some(Request::Read)
            }
        }
    }

    /// Enforces the release and shutdown deadlines, then sends the next request if due.
    pub(super) fn advance(&mut self, now: BootInstant, actions: &mut Vec<Action>) {
        if let Role::Releasing { epoch, give_up_at } = self.role
            && now >= give_up_at
        {
            self.cancel(actions);
            self.on_released(epoch, now, actions);
            // The row may still be ours, so shutdown retries the release.
            self.lost = Some(LostTerm {
                epoch,
                row: Some(epoch),
                owner_done: true,
            });
        }
        if let Some(give_up_at) = self.stopping {
            let idle = matches!(self.role, Role::Contending) && self.in_doubt.is_none();
            let reading = self
                .in_flight
                .as_ref()
                .is_none_or(|in_flight| matches!(in_flight.request, Request::Read));
            if (idle && reading) || now >= give_up_at {
                self.cancel(actions);
                if let Role::Releasing { epoch, .. } = self.role {
                    actions.push(Action::Released { epoch });
                }
                self.role = Role::Contending;
                self.stopped = true;
                actions.push(Action::Stopped);
                return;
            }
        }
        if self.in_flight.is_none()
            && now >= self.next_at
            && let Some(request) = self.next_request()
        {
            self.send(request, now, actions);
        }
    }

    pub(super) fn send(&mut self, request: Request, now: BootInstant, actions: &mut Vec<Action>) {
        let mut deadline = now + self.rules.timeout;
        match self.role {
            Role::Contending => {}
            Role::Holding { until: end, .. }
            | Role::Releasing {
                give_up_at: end, ..
            } => {
                deadline = deadline.min(end);
            }
        }
        if let Some(end) = self.stopping {
            deadline = deadline.min(end);
        }
        self.attempts += 1;
        self.announced = false;
        let attempt = self.attempts;
        actions.push(Action::Send {
            attempt,
            request: request.clone(),
        });
        self.in_flight = Some(InFlight {
            attempt,
            request,
            sent: now,
            deadline,
        });
    }

    fn cancel(&mut self, actions: &mut Vec<Action>) {
        if let Some(in_flight) = self.in_flight.take() {
            actions.push(Action::Cancel {
                attempt: in_flight.attempt,
            });
        }
    }

    /// Schedules a read after one interval, or earlier if the row becomes claimable.
    pub(super) fn schedule_read(&mut self, now: BootInstant) {
        let mut next = now + self.interval();
        if std::mem::take(&mut self.in_lockstep) {
            // Pick a random phase, or nodes woken by the same event would poll in lockstep.
            next = now + self.jitter(self.rules.interval);
        }
        if let Some(claimable_at) = self.observations.claimable_at()
            && claimable_at > now
        {
            let spread = (self.rules.ttl / 50).min(Duration::from_millis(50));
            let claimable_at = claimable_at + self.jitter(spread);
            if claimable_at < next {
                next = claimable_at;
                self.in_lockstep = true;
            }
        }
        if self.announced {
            next = now;
            self.in_lockstep = true;
        }
        if let Some(since) = self.free_since {
            next = next.min(since + self.acquire_delay);
        }
        self.next_at = next.max(self.cool_until);
        if self.in_doubt.is_some() && !self.contends() {
            self.next_at = now + self.rules.timeout / 4;
        }
    }

    pub(super) fn schedule_renewal(&mut self, in_flight: &InFlight, now: BootInstant) {
        let mut pause = self.interval();
        if mutant(Mutant::RenewsLate) {
            pause = pause.saturating_mul(10);
        }
        self.next_at = (in_flight.sent + pause).max(now);
    }

    /// Backs off exponentially. The cap of a tenth of the TTL bounds what a dead connection
    /// costs beyond its timeout.
    pub(super) fn back_off(&mut self, now: BootInstant) {
        let wait =
            doubled(BACKOFF, self.failures.saturating_sub(1).min(10)).min(self.rules.ttl / 10);
        self.next_at = now + wait / 2 + self.jitter(wait / 2);
        // A failure usually hits all nodes at once.
        self.in_lockstep = true;
    }

    /// The interval, shortened by up to 10% of jitter.
    pub(super) fn interval(&mut self) -> Duration {
        let spread = self.rules.interval / 10;
        self.rules.interval - self.jitter(spread)
    }

    /// A random fraction of the duration, or zero if jitter is disabled.
    pub(super) fn jitter(&mut self, of: Duration) -> Duration {
        let Some(random) = &mut self.random else {
            return Duration::ZERO;
        };
        *random = random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut mixed = *random;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        let share = u32::try_from((mixed ^ (mixed >> 31)) >> 40).unwrap_or(0);
        (of * share) / (1 << 24)
    }

    /// Publishes the status if it has changed.
    pub(super) fn publish(&mut self, now: BootInstant, actions: &mut Vec<Action>) {
        let standing = self.standing(now);
        if standing != self.published {
            self.published = standing.clone();
            actions.push(Action::Publish(standing));
        }
    }

    fn standing(&self, now: BootInstant) -> Standing {
        if self.stopping.is_some() {
            return Standing::Ineligible {
                reason: "stopping".to_owned(),
            };
        }
        if let Err(reason) = &self.eligible {
            return Standing::Ineligible {
                reason: reason.clone(),
            };
        }
        match self.role {
            Role::Holding {
                epoch,
                ending: false,
                ..
            } => return Standing::Holder { epoch },
            // The owner has seen this term end, so it must not be published as held again.
            Role::Holding { .. } | Role::Releasing { .. } => {
                return Standing::Ineligible {
                    reason: "its last term is ending".to_owned(),
                };
            }
            Role::Contending => {}
        }
        match &self.database_fault {
            Some(DatabaseFault::Unreachable { since, error }) => Standing::Unreachable {
                since: *since,
                error: error.clone(),
            },
            Some(DatabaseFault::WrongRole(detail)) => Standing::WrongRole {
                detail: detail.clone(),
            },
            None if now < self.cool_until => Standing::Ineligible {
                reason: "it has stepped down".to_owned(),
            },
            None => Standing::Follower {
                seen: self.observations.seen(),
            },
        }
    }
}
