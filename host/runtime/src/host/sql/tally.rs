//! Decides how SQL calls are counted. Each statement and each transaction is counted once.

use aedile_app_db::Reply;
use aedile_engine::SqlCall;
use aedile_engine::wit::{SqlError, SqlErrorKind};
use aedile_guard::Item;

use super::Response;
use super::convert::INCOMPLETE_ROLLBACK;
use crate::host::notes::{CallRecord, Impact};

/// The name of a statement in plans, metrics and the run history.
pub const STATEMENT: &str = "SqlStatement";
/// The same for a transaction.
pub(super) const TRANSACTION: &str = "SqlTransaction";

/// A call without its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    Dialect,
    Query,
    Begin,
    Execute,
    Commit,
    Rollback,
    Autocommit,
}

impl CallKind {
    pub(super) fn of(call: &SqlCall) -> Self {
        match call {
            SqlCall::Query(..) => Self::Query,
            SqlCall::Begin(_) => Self::Begin,
            SqlCall::Execute(..) => Self::Execute,
            SqlCall::Commit(_) => Self::Commit,
            SqlCall::Rollback => Self::Rollback,
            SqlCall::Autocommit(..) => Self::Autocommit,
            SqlCall::Dialect => Self::Dialect,
        }
    }

    pub(super) fn is_statement(self) -> bool {
        matches!(self, Self::Query | Self::Execute | Self::Autocommit)
    }
}

/// Counts the calls of one session.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Whether a transaction has begun, and has no outcome yet.
    is_undecided: bool,
}

impl Tally {
    /// The entries of a call's statement and of the transaction that it has decided. An abandoned
    /// call has no result.
    pub(super) fn count(
        &mut self,
        step: CallKind,
        result: Option<&Result<Response, SqlError>>,
    ) -> [Option<CallRecord>; 2] {
        self.is_undecided |= step == CallKind::Begin;
        let (answer, impact) = match (step, result) {
            (CallKind::Dialect, _) | (_, Some(Ok(Response::Dialect(_)))) => return [None, None],
            (_, Some(Ok(Response::Session(reply)))) => match reply {
                Reply::Started => return [None, None],
                Reply::Rows(rows) => {
                    let impact = match step {
                        CallKind::Autocommit => Impact::Commit { rows: rows.changed },
                        _ => Impact::None,
                    };
                    return [
                        Some(CallRecord::new(STATEMENT, Item::APPLIED, impact)),
                        None,
                    ];
                }
                Reply::Committed { changed } => (Item::APPLIED, Impact::Commit { rows: *changed }),
                Reply::Redundant(_) => (Item::REDUNDANT, Impact::None),
                Reply::RolledBack => (Item::REJECTED, Impact::None),
            },
            (
                _,
                Some(Err(
                    SqlError {
                        kind: SqlErrorKind::OutcomeUnknown,
                        ..
                    }
                    | SqlError {
                        code: Some(INCOMPLETE_ROLLBACK),
                        ..
                    },
                )),
            )
            | (CallKind::Commit | CallKind::Autocommit, None) => {
                (Item::UNKNOWN, Impact::UnknownCommit)
            }
            (_, Some(Err(_)) | None) => (Item::REJECTED, Impact::Failure),
        };
        let statement = CallRecord::new(STATEMENT, answer, impact);
        [
            step.is_statement().then_some(statement),
            self.decide(answer, impact),
        ]
    }

    /// The entry of a transaction that the end of its tick rolls back, if there is one.
    pub(super) fn abort(&mut self) -> Option<CallRecord> {
        self.decide(Item::REJECTED, Impact::Failure)
    }

    fn decide(&mut self, answer: &'static str, impact: Impact) -> Option<CallRecord> {
        std::mem::take(&mut self.is_undecided).then_some(CallRecord::new(
            TRANSACTION,
            answer,
            impact,
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_commit_can_leave_a_transaction_unknown() {
        let error = |kind| Some(Err(SqlError::new(kind, "")));
        for (step, result, expected) in [
            (CallKind::Commit, None, "unknown"),
            (
                CallKind::Commit,
                error(SqlErrorKind::OutcomeUnknown),
                "unknown",
            ),
            (CallKind::Commit, error(SqlErrorKind::Conflict), "rejected"),
            (CallKind::Execute, None, "rejected"),
        ] {
            let mut tally = Tally::default();
            tally.count(
                CallKind::Begin,
                Some(&Ok(Response::Session(Reply::Started))),
            );
            let [_, transaction] = tally.count(step, result.as_ref());
            assert_eq!(transaction.map(|entry| entry.answer), Some(expected));
            assert_eq!(tally.abort(), None);
        }
    }
}
