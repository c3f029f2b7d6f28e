//! Selections from the history that the database evaluates.

use aedile_clock::UnixMillis;

/// A kind of row in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowKind<'a> {
    /// The runs of one plugin, or of all.
    Runs(Option<&'a str>),
    /// The outcomes of the requested runs of one plugin, or of all.
    Requests(Option<&'a str>),
    /// The beginnings and ends of lease terms.
    Terms,
    /// Notes about backups.
    BackupNotes,
}

/// A test of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition<'a> {
    /// It has this id.
    Id(i64),
    /// Its id is higher.
    After(i64),
    /// It started at this time.
    StartedAt(UnixMillis),
    /// It ended at this time or later.
    EndedSince(UnixMillis),
    /// Its digest is one of these.
    DigestIn(&'a [&'a str]),
    /// Its summary ends with this text.
    SummaryEndsWith(&'a str),
    /// Its detail contains this text, as compact JSON.
    DetailContains(&'a str),
    /// It has another outcome than these, or its detail has a count `failed` other than zero.
    MayHaveFailed(&'a [&'a str]),
}

/// The rows of one kind that meet all conditions.
#[derive(Clone, Copy, Debug)]
pub struct HistoryQuery<'a> {
    pub(crate) kind: RowKind<'a>,
    pub(crate) conditions: &'a [Condition<'a>],
    /// The last id of the previous page.
    pub(crate) before: Option<i64>,
}

impl<'a> RowKind<'a> {
    /// Selects all rows of this kind.
    pub fn all(self) -> HistoryQuery<'a> {
        self.matching(&[])
    }

    /// Selects those that meet all of the conditions.
    pub fn matching(self, conditions: &'a [Condition<'a>]) -> HistoryQuery<'a> {
        HistoryQuery {
            kind: self,
            conditions,
            before: None,
        }
    }
}

impl HistoryQuery<'_> {
    /// Whether the database may have to test the rows of every plugin.
    pub(crate) fn is_search(&self) -> bool {
        matches!(self.kind, RowKind::Runs(None) | RowKind::Requests(None))
            && !self.conditions.is_empty()
    }
}
