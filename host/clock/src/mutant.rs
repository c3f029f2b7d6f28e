//! Deliberate bugs, used to check that the simulation detects them.
//!
//! Each is injected by one `if mutant(Mutant::…)`. The condition is a constant `false`
//! unless the build has both the `mutants` feature and [`FAULT_INJECTION`].

/// Whether this crate was compiled with `AEDILE_FAULT_INJECTION=1` in the environment. Features
/// that disable a safety check have no effect without it, so neither `--all-features` nor another
/// crate in the dependency graph can turn them on. Unlike a compiler flag, it leaves the
/// dependencies as they are.
pub const FAULT_INJECTION: bool = match option_env!("AEDILE_FAULT_INJECTION") {
    Some(value) => matches!(value.as_bytes(), b"1"),
    None => false,
};

/// A bug that can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// The later ticks of a requested run get no input.
    DropsInput,
    /// A version on a cron schedule ticks as soon as it is loaded.
    RunsOnDeploy,
    /// An on-demand plugin ticks as soon as it is loaded.
    RunsOnDemandUnasked,
    /// A request with an input counts as a scheduled run.
    InputMovesSchedule,
    /// A request always goes before a run that is due.
    StarvesSchedule,
    /// A scheduled tick always goes before a request.
    StarvesRequests,
    /// The schedule retries a request that has failed.
    RetriesEndedRequest,
    /// An interrupted request loses an attempt.
    HandoverSpendsAttempt,
    /// A request succeeds although all of its items failed.
    HidesFailedItems,
    /// Deploying a canary makes it live.
    CanaryGoesLive,
    /// A revocation binds only the latest revision.
    RevokesOnlyCandidate,
    /// A change of settings reaches only the candidate.
    SetsOnlyCandidate,
    /// A deploy starts from the settings of a candidate with another module.
    InheritsFromCandidate,
    /// A change does not list what it alters for the live version.
    HidesLiveChanges,
    /// A canary tick gets no input.
    CanaryLacksInput,
    /// The leader promotes a canary whose effects differed or were not seen.
    PromotesUnproven,
    /// An automatic rollback does not check that its target can run.
    RollsBackBlindly,
    /// A revocation that misses by a slash succeeds.
    IgnoresNearMiss,
    /// A wait does not include the end of a tick that the change forbids.
    IgnoresForbiddenTick,
    /// A restore to an earlier time sets the operators' decisions back too.
    RestoresOldDecisions,
    /// A leader runs the requests that a restore has suspended.
    RunsSuspended,
    /// A restore keeps the records that a node logged after a takeover.
    RestoresRefusedRecords,
    /// A repeated restore is carried out again.
    RepeatsRestore,
    /// An automatic rollback changes the configuration of a plugin that has effects.
    RollsBackConfiguration,
    /// A revision that leaves the live version unchanged counts as a new version.
    RestartsUnchangedVersion,
    /// A tick can write keys after its plugin has moved to another lease.
    WritesUnderOldLease,
    /// A new leader forgets the id, the failures and the delay of an unfinished run.
    ForgetsOpenRun,
    /// An attempt starts after its run's deadline.
    IgnoresDeadline,
    /// The byte limit of a standalone log does not wait for the archive.
    TruncatesUnarchived,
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
