//! The bounds, fault budgets and injected bugs of the lease model.

use std::time::Duration;

use aedile_lease::protocol::Rules;

/// One unit of the model's time.
pub(super) const UNIT_MS: i64 = 1_000;
/// The TTL is 1 ms under five units, so a lease written at the start of unit `n` has
/// expired by the start of unit `n + 5`.
pub(super) const TTL: Duration = Duration::from_millis(4_999);
/// The safety margin: one unit.
pub(super) const MARGIN: Duration = Duration::from_millis(1_000);
/// The interval between lease attempts: one unit.
pub(super) const INTERVAL: Duration = Duration::from_millis(1_000);
/// A reply is accepted in the same unit as its request or in the next.
pub(super) const TIMEOUT: Duration = Duration::from_millis(1_001);
/// The database's clock, in Unix milliseconds, at the model's time 0.
pub(super) const DATABASE_MS: i64 = 1_000_000;
/// The nodes' time since boot at the model's time 0.
pub(super) const BOOT: Duration = Duration::from_secs(100);
/// The name of the PicoMQ node.
pub(super) const NATIVE: &str = "node-1-1";

/// Selects the correct lease protocol or one injected bug.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Variant {
    /// The correct protocol.
    #[default]
    Sound,
    /// Authority lasts until the very end of the lease.
    NoMargin,
    /// Authority is measured from the arrival of the reply.
    WindowFromReply,
    /// The holder name is just the node name, which two nodes can share, and a renewal
    /// checks only that name.
    RenewalByName,
    /// A release deletes the row, and the next one begins at epoch 0.
    EpochReset,
    /// A holder that steps down releases the lease before its tick has ended.
    ReleaseBeforeStop,
    /// A release checks the holder name but not the epoch.
    ReleaseByName,
    /// A node reclaims its own row without specifying which version of the row it read.
    UntiedClaim,
    /// The contender's wall clock decides whether a lease has expired, and node `b`'s clock
    /// is six units ahead.
    NodeClockJudges,
}

/// The bounds of the lease model.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The last unit of time.
    pub horizon: u8,
    /// The maximum total number of pauses, delayed messages and lost messages.
    pub faults: u8,
    /// The maximum total drift of the nodes' clocks, in units.
    pub drift: u8,
    /// Whether terms run ticks. Without ticks, a term's owner has no work to stop.
    pub ticks: bool,
    /// The maximum number of step-downs.
    pub give_ups: u8,
    /// How many nodes may become ineligible.
    pub ills: u8,
    /// How many nodes may be stopped.
    pub stops: u8,
    /// The maximum number of failovers that lose writes.
    pub failovers: u8,
    /// The possible offsets of the PicoMQ node's wall clock, in units. If empty, the model
    /// has no PicoMQ node.
    pub native: Vec<i8>,
    /// Whether node `b` takes the lease from a PicoMQ node.
    pub take_over: bool,
    /// Whether the lease is initially free. If false, node `a` has just acquired it.
    pub race: bool,
    /// The injected bug, if any.
    pub variant: Variant,
}

impl Setup {
    /// Whether at most one Aedile node should have authority, which requires that no PicoMQ
    /// wall clock is skewed. Drift between nodes is assumed to stay within the margin.
    pub fn promises_one(&self) -> bool {
        self.native.iter().all(|skew| *skew == 0)
    }

    /// Returns the keeper's configuration for `node`.
    pub fn rules(&self, node: usize) -> Rules {
        let name = match self.variant {
            Variant::RenewalByName => "node",
            _ => ["a", "b"][node],
        };
        Rules {
            holder: name.to_owned(),
            ttl: TTL,
            interval: INTERVAL,
            margin: match self.variant {
                Variant::NoMargin => Duration::ZERO,
                _ => MARGIN,
            },
            timeout: TIMEOUT,
            take_over: self.take_over && node == 1,
            others_ttl: TTL,
            seed: None,
        }
    }
}
