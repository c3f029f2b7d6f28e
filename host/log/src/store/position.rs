//! Where an append goes, and the conditions under which the database may choose that.
//!
//! An append at [`Position::End`] first *claims* the index after the last row by inserting
//! there. Until it commits or rolls back, all earlier rows are committed and no later row
//! can be, so the log's primary key serializes it with every other append. Only then does
//! it evaluate its [`Bounds`].
//!
//! That makes a nonce unique without a table of nonces. Every attempt that might still
//! commit shares one [`Bounds::after`], commits only above it, and first searches all rows
//! above it for the nonce. Once a snapshot covers one of those rows, the search could be
//! incomplete, and every such attempt is refused.

use std::sync::Arc;

use aedile_clock::UnixMillis;
use aedile_connect::{Literal, Syntax};
use aedile_state::codec;

use super::Append;
use super::common::Dialect;
use crate::excerpt::Excerpt;

/// The snapshot's index, or 0.
const SNAPSHOT: &str = "COALESCE((SELECT applied_idx FROM meta_snapshot WHERE id = 0), 0)";

/// The largest row that claims its own index. PostgreSQL compresses larger rows between
/// choosing the index and taking it, and would lose every race against a busy writer.
const CLAIM_BYTES: usize = 1900;

/// Verdict: the append may commit. A positive verdict is the index of an earlier attempt.
pub(super) const ALLOWED: i64 = 0;
/// Verdict for [`Append::Stale`].
const STALE: i64 = -1;
/// Verdict for [`Append::Covered`].
const COVERED: i64 = -2;

/// Where the first row of an append goes.
#[derive(Clone, Debug)]
pub(crate) enum Position {
    /// At this index, which is cheaper while no other client writes.
    At(u64),
    /// At the end of the log, wherever that is when the request arrives.
    End(Bounds),
}

/// Recognizes a payload by its length and last bytes, without sending all of it.
#[derive(Clone, Debug)]
pub(crate) struct Fingerprint {
    length: usize,
    suffix: Vec<u8>,
}

impl Fingerprint {
    pub(crate) fn of(payload: &[u8]) -> Self {
        Self {
            length: payload.len(),
            suffix: Excerpt::Suffix.of(payload).into_owned(),
        }
    }

    /// A condition on the column `payload`.
    fn sql(&self, syntax: Syntax) -> String {
        format!(
            "LENGTH(payload) = {} AND SUBSTR(payload, {}) = {}",
            self.length,
            self.length - self.suffix.len() + 1,
            syntax.encode(Literal::Bytes(&self.suffix))
        )
    }

    #[cfg(any(test, feature = "simulation"))]
    fn matches(&self, payload: &[u8]) -> bool {
        payload.len() == self.length && payload.ends_with(&self.suffix)
    }
}

/// Identifies the history that a client has applied.
#[derive(Clone, Debug)]
pub(crate) struct Anchor {
    /// The applied index.
    pub(crate) index: u64,
    /// The row at that index; none if the view came from a snapshot.
    pub(crate) row: Option<Fingerprint>,
    /// The newest snapshot that the client has seen; 0 if none.
    pub(crate) snapshot: u64,
    /// The server that the view was read from; none until a new server's log is known to
    /// match the view.
    pub(crate) server: Option<i64>,
}

/// The conditions for an append at [`Position::End`].
#[derive(Clone, Debug)]
pub(crate) struct Bounds {
    /// The history that the log must continue, without a gap.
    pub(crate) anchor: Anchor,
    /// The claimed index must be above this one, and the snapshot must not be.
    pub(crate) after: u64,
    /// The highest index that may be claimed.
    pub(crate) limit: u64,
    /// The database time at which the client stops waiting. It keeps a delayed request from
    /// committing after commands that were proposed later.
    pub(crate) expires: UnixMillis,
}

impl Bounds {
    /// An expression for the verdict on `rows`, given an expression for the claimed index.
    /// Only a statement that starts after the claim can allow the append.
    pub(super) fn verdict_sql<S: Dialect>(&self, claimed: &str, rows: &[Arc<[u8]>]) -> String {
        let after = self.after;
        let limit = self.limit;
        let expires = self.expires.0;
        let Anchor {
            index,
            row,
            snapshot,
            server,
        } = &self.anchor;
        let condition = |row: Option<&Fingerprint>| {
            row.map_or_else(|| "1 = 0".to_owned(), |row| row.sql(S::SYNTAX))
        };
        // Appends are atomic, so the first row stands for all.
        let is_own = condition(rows.first().map(|row| Fingerprint::of(row)).as_ref());
        let is_anchor = condition(row.as_ref());
        format!(
            "COALESCE((SELECT idx FROM meta_log \
               WHERE idx > {after} AND idx < {claimed} AND {is_own} LIMIT 1), \
             CASE WHEN {SNAPSHOT} > {after} THEN {COVERED} \
             WHEN {claimed} > {after} AND {claimed} <= {limit} AND {now} <= {expires} \
               AND {SNAPSHOT} >= {snapshot} \
               AND (SELECT COUNT(*) FROM meta_log WHERE idx > {index} AND idx < {claimed}) \
                 + {index} + 1 = {claimed} \
               AND (EXISTS (SELECT 1 FROM meta_log WHERE idx = {index} AND {is_anchor}) \
                 OR ({SNAPSHOT} = {index} AND {this_server} = {server})) \
             THEN {ALLOWED} ELSE {STALE} END)",
            now = S::NOW,
            this_server = S::SERVER,
            server = S::SYNTAX.encode(server.map_or(Literal::Null, Literal::Integer)),
        )
    }

    /// [`Bounds::verdict_sql`] for simulations: the index to append at, or the outcome. `log`
    /// must have every row from the anchor and from [`Bounds::after`] on.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn judge(&self, log: &super::Fetch, rows: &[Arc<[u8]>]) -> Result<u64, Append> {
        let above = |floor| log.rows.iter().filter(move |(index, _)| *index > floor);
        let is_own = |payload: &[u8]| rows.first().is_some_and(|own| **own == *payload);
        if let Some((index, _)) = above(self.after).find(|(_, payload)| is_own(payload)) {
            return Err(Append::Landed(*index, None));
        }
        let snapshot = log.snapshot.unwrap_or(0);
        if snapshot > self.after {
            return Err(Append::Covered);
        }
        let anchor = &self.anchor;
        let claimed = log.rows.last().map_or(0, |row| row.0).max(snapshot) + 1;
        let has_anchor = log.rows.iter().any(|(index, payload)| {
            *index == anchor.index && anchor.row.as_ref().is_some_and(|row| row.matches(payload))
        });
        let allowed = (self.after + 1..=self.limit).contains(&claimed)
            && log.now.is_none_or(|now| now <= self.expires)
            && snapshot >= anchor.snapshot
            && above(anchor.index).count() as u64 + anchor.index + 1 == claimed
            && (has_anchor || (snapshot == anchor.index && log.server == anchor.server));
        allowed.then_some(claimed).ok_or(Append::Stale)
    }
}

/// The outcome of an append that wrote nothing because of `verdict`; none if it is allowed.
pub(super) fn declined(verdict: i64) -> Option<Append> {
    match verdict {
        ALLOWED => None,
        COVERED => Some(Append::Covered),
        1.. => Some(Append::Landed(verdict.unsigned_abs(), None)),
        _ => Some(Append::Stale),
    }
}

/// An expression for the index after the last row and the snapshot.
pub(super) fn next_index_sql(syntax: Syntax) -> String {
    let greatest = match syntax {
        Syntax::Sqlite => "MAX",
        Syntax::Postgres | Syntax::Mariadb => "GREATEST",
    };
    format!("{greatest}(COALESCE((SELECT MAX(idx) FROM meta_log), 0), {SNAPSHOT}) + 1")
}

/// The rows of an append as SQL literals, split into the claim and the rest.
pub(super) struct Claim {
    /// The first row or, if that is large, an empty row, which every dialect accepts.
    pub(super) row: String,
    /// The rows that follow the claim.
    pub(super) rest: Vec<String>,
    /// The distance from the claim to the caller's first row.
    pub(super) offset: u64,
}

impl Claim {
    pub(super) fn new(syntax: Syntax, rows: &[Arc<[u8]>]) -> Self {
        let encode = |row: &[u8]| syntax.encode(Literal::Bytes(row));
        let (row, rest, offset) = match rows {
            [first, rest @ ..] if first.len() <= CLAIM_BYTES => (encode(first), rest, 0),
            _ => (encode(&codec::encode_batch(&[])), rows, 1),
        };
        Self {
            row,
            rest: rest.iter().map(|row| encode(row)).collect(),
            offset,
        }
    }
}

#[cfg(test)]
mod tests;
