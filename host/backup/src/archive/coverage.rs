//! The measure of a backup's health: when a readable chain last had every change of the database.

use aedile_control::model::store_record::VERIFIED_ADDRESSES;
use aedile_log::{LogError, Reader, View, is_routine};
use aedile_state::{Action, Command, Dialect, Entry, codec};

use super::head::Head;
use crate::catalog::Catalog;

/// How many rows are read at a time.
const PAGE: u64 = 256;

/// Whether a restore that lacks this row loses something.
pub fn is_change(dialect: Dialect, row: &[u8]) -> bool {
    !codec::decode_row(dialect, row).is_ok_and(|entries| entries.iter().all(is_dispensable))
}

/// A backup of a new address would let an idle copy make its original look outdated.
fn is_dispensable(entry: &Entry) -> bool {
    match &entry.action {
        Action::Common(Command::PutKv { key, .. }) if key == VERIFIED_ADDRESSES => true,
        _ => is_routine(entry),
    }
}

/// A row up to which a readable chain has every change, and a time at which no change followed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Coverage {
    row: u64,
    /// In Unix milliseconds by the database's clock.
    pub time: i64,
}

impl Coverage {
    /// `None` if the database continues no readable chain. `reported` is when a node last found the
    /// archive current, which says nothing about a chain that has been damaged since.
    pub fn of(head: &Head, reported: Option<i64>) -> Option<Self> {
        let end = head.readable.as_ref()?;
        let reported = reported.filter(|_| head.damage.is_none());
        Some(Self {
            row: end.last,
            time: reported.map_or(end.time, |time| time.max(end.time)),
        })
    }

    /// The coverage at `now`, when the database had `view`.
    ///
    /// # Errors
    /// The database fails.
    pub async fn at(self, reader: &Reader, view: &View, now: i64) -> Result<Self, LogError> {
        self.advance(reader, view, now).await
    }

    /// A row that the database no longer has counts as a change.
    pub async fn advance(
        mut self,
        catalog: &dyn Catalog,
        view: &View,
        now: i64,
    ) -> Result<Self, LogError> {
        while self.row < view.index {
            let last = view.index.min(self.row + PAGE);
            let rows = catalog.rows(self.row + 1, last).await?;
            let is_whole = rows.len() as u64 == last - self.row;
            let dialect = view.state.dialect();
            if !is_whole || rows.iter().any(|(_, row)| is_change(dialect, row)) {
                return Ok(self);
            }
            self.row = last;
        }
        self.time = now;
        Ok(self)
    }
}
