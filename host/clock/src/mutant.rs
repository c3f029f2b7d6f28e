//! What can be broken on purpose, to see that the simulation notices.
//!
//! Each is one line where it breaks, `if mutant(Mutant::…)`. That is a constant
//! `false` unless the build has both the feature `mutants` and [`FAULT_INJECTION`].

/// Whether this build was made with `--cfg aedile_fault_injection`. Features that
/// disable a safety check have no effect without it, so neither `--all-features`
/// nor another crate in the dependency graph can turn them on.
pub const FAULT_INJECTION: bool = cfg!(aedile_fault_injection);

/// Something that is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mutant {
    /// The guard lets the bytes of live objects go.
    DeletesLive,
    /// A mark may leave the queue while its bytes are there.
    CleansFirst,
    /// The applier leaves out the deletion of streams.
    SkipsCommands,
    /// An authority lasts longer than its lease.
    OutlivesItsLease,
    /// A follower does not take a lapsed lease.
    NeverTakesOver,
    /// A plugin may write the keys of others.
    WritesForeignKeys,
    /// A revision whose first ticks fail stays.
    KeepsBadRevisions,
    /// A new term does not touch what earlier ones left in the queue.
    ForgetsTheQueue,
    /// An expiry goes into the log also when nothing has lapsed.
    WritesWhenIdle,
    /// A row goes to another place after a lost reply.
    AppendsTwice,
    /// A holder renews too late.
    RenewsLate,
    /// A composite that is deleted deeply leaves its parts.
    LeavesParts,
    /// The lease is given back before the last tick has ended.
    ReleasesEarly,
    /// Every store passes verification.
    TrustsAnyStore,
    /// A jump of the database clock pauses nothing.
    IgnoresClockJumps,
}

/// Whether this is broken: never, but in the simulation's own build.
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

    /// Whether this is broken on this thread.
    pub fn mutant(which: Mutant) -> bool {
        super::FAULT_INJECTION && CHOSEN.get() == Some(which)
    }

    /// Break this on this thread from now on, or nothing.
    pub fn choose(which: Option<Mutant>) {
        CHOSEN.set(which);
    }
}

#[cfg(feature = "mutants")]
pub use chosen::{choose, mutant};
