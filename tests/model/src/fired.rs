//! Counts events across all explored paths, so that tests can check that each fault was
//! exercised.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use aedile_lease::protocol::{Claim, Reply, Request, Row};

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident,)+) => {
        /// A kind of event in the lease model.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Kind { $($(#[$doc])* $kind,)+ }

        impl Kind {
            /// Every kind of event.
            pub const ALL: &[Self] = &[$(Self::$kind,)+];
        }
    };
}

kinds! {
    /// A node's clock lost one time unit.
    ClockSlow,
    /// A node's clock gained one time unit.
    ClockFast,
    /// A request was lost.
    RequestLost,
    /// A request was delayed.
    RequestDelayed,
    /// A reply was lost after the commit.
    ReplyLost,
    /// A reply was delayed.
    ReplyDelayed,
    /// A request arrived late.
    RequestLate,
    /// A reply arrived late.
    ReplyLate,
    /// A node received a release notification.
    Announced,
    /// A node was paused.
    Paused,
    /// A tick ended.
    TickEnded,
    /// A holder stepped down.
    GivenUp,
    /// A node became ineligible.
    FellIll,
    /// A keeper was stopped.
    Stopped,
    /// A failover lost writes.
    FailedOver,
    /// An expired lease was acquired from another holder.
    TakenLapsed,
    /// A node reacquired its own lease row.
    TakenOwn,
    /// A row that had not changed for a TTL was taken.
    TakenUnchanged,
    /// The lease was taken from a PicoMQ node.
    TakenNative,
    /// An acquisition was refused.
    AcquireRefused,
    /// A renewal succeeded.
    Renewed,
    /// A renewal was refused.
    RenewRefused,
    /// A lease was released.
    Released,
    /// A release was refused.
    ReleaseRefused,
    /// A PicoMQ node acquired the lease.
    NativeAcquired,
    /// A PicoMQ node acquired a lease that had not expired.
    NativeStole,
    /// A PicoMQ node's renewal was refused.
    NativeDemoted,
    /// A PicoMQ node was stopped.
    NativeStopped,
}

/// A counter for each [`Kind`] of event.
#[derive(Default)]
pub struct Fired([AtomicU64; Kind::ALL.len()]);

impl Fired {
    /// Records one occurrence of `kind`.
    pub fn note(&self, kind: Kind) {
        self.0[kind as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns how often `kind` occurred in all explored transitions.
    pub fn count(&self, kind: Kind) -> u64 {
        self.0[kind as usize].load(Ordering::Relaxed)
    }

    /// Records the outcome of a lease request.
    pub(crate) fn request(
        &self,
        request: &Request,
        reply: &Reply,
        before: Option<&Row>,
        holder: &str,
    ) {
        let done = matches!(reply, Reply::Row(_));
        let other = before.is_some_and(|row| !row.holder.is_empty() && row.holder != holder);
        match request {
            Request::Acquire { .. } if !done => self.note(Kind::AcquireRefused),
            Request::Acquire { claim, .. } => match claim {
                Claim::Lapsed if other => self.note(Kind::TakenLapsed),
                Claim::Lapsed => {}
                Claim::Own => self.note(Kind::TakenOwn),
                Claim::Unchanged => self.note(Kind::TakenUnchanged),
                Claim::Native => self.note(Kind::TakenNative),
            },
            Request::Renew { .. } if done => self.note(Kind::Renewed),
            Request::Renew { .. } => self.note(Kind::RenewRefused),
            Request::Release { .. } if done => self.note(Kind::Released),
            Request::Release { .. } => self.note(Kind::ReleaseRefused),
            Request::Read | Request::Seed { .. } => {}
        }
    }
}

impl fmt::Debug for Fired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = Kind::ALL.iter().map(|kind| (kind, self.count(*kind)));
        f.debug_map()
            .entries(counts.filter(|(_, count)| *count > 0))
            .finish()
    }
}
