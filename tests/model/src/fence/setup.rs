//! The bounds and injected bugs of the fencing model.

/// Selects the correct append protocol or one injected bug.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Variant {
    /// The correct protocol.
    #[default]
    Sound,
    /// The lease row is read from a transaction snapshot taken before the append's index
    /// was chosen.
    FenceInOldSnapshot,
    /// The lease row is read after the insert, but not locked.
    FenceUnlocked,
    /// The snapshot's index is read before the insert.
    SnapshotReadFirst,
    /// The append does not check that the preceding row exists.
    PredecessorUnchecked,
    /// The append does not search the log for an earlier attempt.
    ResentElsewhere,
    /// A resend searches only the rows after the client's current view.
    SearchStartMoves,
    /// The append trusts its search although a snapshot covers some of those rows.
    SearchesTruncatedRows,
    /// The tailer applies whatever follows its last row, without checks.
    TrustingTailer,
}

/// The bounds of the fencing model. The model has no time: any node can acquire the lease
/// at any moment, and former holders keep writing.
#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// The maximum number of lease acquisitions.
    pub terms: u8,
    /// How many rows each of the two nodes of Aedile appends.
    pub rows: u8,
    /// How many rows a PicoMQ node appends.
    pub native_rows: u8,
    /// How many snapshots are stored.
    pub snapshots: u8,
    /// The maximum number of lost replies and timeouts.
    pub lost: u8,
    /// The maximum number of failovers that lose commits.
    pub failovers: u8,
    /// Whether the database also chooses the index of first attempts.
    pub contended: bool,
    /// Whether to also check properties that are not guaranteed within these bounds.
    pub unpromised: bool,
    /// The injected bug, if any.
    pub variant: Variant,
}
