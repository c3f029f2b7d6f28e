//! Deliberate bugs, used to check that the simulation detects them.
//!
//! Each is injected by one `if mutant(Mutant::…)`. The condition is a constant `false`
//! unless the build has both the `mutants` feature and [`FAULT_INJECTION`].

/// Whether this build was made with `--cfg aedile_fault_injection`. Features that
/// disable a safety check have no effect without it, so neither `--all-features`
/// nor another crate in the dependency graph can turn them on.
pub const FAULT_INJECTION: bool = cfg!(aedile_fault_injection);

/// A bug that can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mutant {
    /// The guard allows live objects to be deleted.
    DeletesLive,
    /// A mark can leave the queue before its object is deleted.
    CleansFirst,
    /// The applier skips stream deletions.
    SkipsCommands,
    /// An authority lasts longer than its lease.
    OutlivesItsLease,
    /// A follower does not take over an expired lease.
    NeverTakesOver,
    /// A plugin can write keys that it does not own.
    WritesForeignKeys,
    /// A revision whose first ticks fail is not rolled back.
    KeepsBadRevisions,
    /// A new term ignores the marks that earlier terms left in the queue.
    ForgetsTheQueue,
    /// An expire command is appended even if nothing has expired.
    WritesWhenIdle,
    /// A row is appended again at another index after a lost reply.
    AppendsTwice,
    /// A holder renews too late.
    RenewsLate,
    /// A deep delete of a composite leaves its parts behind.
    LeavesParts,
    /// The lease is released before the last tick has ended.
    ReleasesEarly,
    /// Every store passes verification.
    TrustsAnyStore,
    /// A jump of the database clock pauses nothing.
    IgnoresClockJumps,
}

/// Whether the bug is active. Always `false` outside the simulation build.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn mutant(_: Mutant) -> bool {
    false
}

#[cfg(feature = "mutants")]
mod chosen {
    use std::cell::Cell;

    use super::Mutant;

    thread_local! {
        static CHOSEN: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether the bug is active on this thread.
    pub fn mutant(which: Mutant) -> bool {
        super::FAULT_INJECTION && CHOSEN.get() == Some(which)
    }

    /// Selects the active bug for this thread. `None` disables injection.
    pub fn choose(which: Option<Mutant>) {
        CHOSEN.set(which);
    }
}

#[cfg(feature = "mutants")]
pub use chosen::{choose, mutant};
