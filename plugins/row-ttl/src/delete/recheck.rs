//! Tests a batch's rows again once it has all its locks, if other rows have a say in that.
//!
//! A statement reads those other rows as they were when it started, however long it then waits.
//! Its own transaction cannot read them again, because it has deleted some, and locking them first
//! would need `UPDATE` on PostgreSQL. A second session still sees all that the batch has deleted,
//! together with every commit.

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use crate::Setup;
use crate::db::Db;
use crate::delete::obstacle::Setback;
use crate::protect::guards::Guards;
use crate::read::range::{Subset, Tuple};
use crate::read::statements::Statements;
use crate::read::walk::Walker;
use crate::table::catalog;
use crate::table::catalog::Trait;
use crate::table::target::Target;
use crate::table::tokens::{Token, tokens};

/// The most rows whose identities PostgreSQL returns at once.
pub(crate) const MAX_ROWS: u64 = 10_000;

/// Which rows a batch has deleted.
#[derive(Debug, Default)]
pub(crate) enum Identities {
    /// Only their number is known.
    #[default]
    Unknown,
    Keys(Vec<Tuple>),
    /// PostgreSQL's array of [`Statements::hash`].
    Hashes(String),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Recheck<'a> {
    session: Db<'a>,
    /// Whether PostgreSQL's `DELETE` can return hashes. A rule can forbid that.
    pub(crate) wants_hashes: bool,
}

impl<'a> Recheck<'a> {
    /// Connects the second session, if batches need one.
    pub(crate) fn open(
        host: &mut impl Host,
        Walker { db, statements }: &Walker<'_>,
        setup: Setup<'a>,
        guards: &Guards,
    ) -> Result<Option<Self>, Failure> {
        let target = statements.target;
        let is_needed = match db.dialect {
            Dialect::Postgres => guards.follow_cascades() || setup.security.reads_other_rows,
            Dialect::Mysql => guards.follow_cascades() || reads_other_rows(host, *db, target)?,
            // A write locks the whole file before it reads.
            _ => false,
        };
        if !is_needed {
            return Ok(None);
        }
        let traits = catalog::traits(host, *db, &target.name)?;
        let session = Db::open(host, &setup.config.second_session)?;
        if db.dialect == Dialect::Postgres {
            // It connects now, while no row is locked.
            session.query(host, "SELECT 1", ())?;
        } else if traits.contains(&Trait::NoTransactions) {
            // Its delete locks all the tables that it reads, and is final.
            return Ok(None);
        } else {
            // Other levels would see the batch's deletes, or wait for its locks.
            session.set(host, "SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED")?;
            target.prepare_session(host, session)?;
        }
        Ok(Some(Self {
            session,
            wants_hashes: db.dialect == Dialect::Postgres && !traits.contains(&Trait::DeleteRules),
        }))
    }

    /// Fails unless all that the open transaction has deleted from a window has still expired.
    pub(crate) fn confirm(
        self,
        host: &impl Host,
        statements: &Statements<'_>,
        window: Subset<'_>,
        (rows, identities): (u64, &Identities),
    ) -> Result<(), Setback> {
        let query = match identities {
            Identities::Unknown => statements.count_expired(window, None),
            Identities::Hashes(hashes) => statements.count_expired(window, Some(hashes)),
            Identities::Keys(keys) => statements.count_expired(Subset::Listed(keys), None),
        };
        if rows == 0 || self.session.count(host, &query)? == rows {
            Ok(())
        } else {
            Err(Setback::Outdated)
        }
    }
}

/// Whether `where` on MySQL has a subquery, or calls a stored function.
fn reads_other_rows(host: &impl Host, db: Db<'_>, target: &Target) -> Result<bool, Error> {
    const IS_ROUTINE: &str = "SELECT 1 FROM information_schema.routines WHERE routine_name = ?";
    const OPERATORS: [&str; 4] = ["and", "or", "not", "in"];
    let condition = target.condition.as_deref().unwrap_or_default();
    let tokens: Vec<_> = tokens(condition, db.dialect).collect();
    if (tokens.iter()).any(|token| token.is("select") || token.is("table")) {
        return Ok(true);
    }
    for pair in tokens.windows(2) {
        if let [Token::Word(name) | Token::Quoted(name), Token::Symbol('(')] = pair
            && !OPERATORS.iter().any(|operator| pair[0].is(operator))
            && !db.query(host, IS_ROUTINE, [name])?.is_empty()
        {
            return Ok(true);
        }
    }
    Ok(false)
}
