//! Conditions that recognise the rows that a foreign key protects, without trying to delete them.

use aedile_plugin::Host;
use aedile_plugin::sql::Error;
use serde::{Deserialize, Serialize};

use crate::db::tolerate;
use crate::expiry::Expiry;
use crate::range::all;
use crate::references::{Path, Reach};
use crate::statements::Statements;
use crate::walk::Walker;

/// Which keys a count tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Selection {
    Indexed,
    All,
}

/// Which rows of the job's own table protect a row to which they refer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Referrers {
    Any,
    /// A run may delete the old ones first, and then that row.
    Recent,
}

#[derive(Debug)]
struct Guard {
    /// True of a row that cannot be deleted now.
    now: String,
    /// True of a row that the whole run will not be able to delete.
    lasting: String,
    is_indexed: bool,
}

/// The restrictions that this login can test.
#[derive(Debug)]
pub(crate) struct Guards(Vec<Guard>);

impl Guards {
    pub(crate) fn new(host: &impl Host, walker: &Walker<'_>, reach: &Reach) -> Result<Self, Error> {
        let (mut usable, statements) = (Vec::new(), &walker.statements);
        for path in reach.restrictions() {
            let guard = Guard {
                now: is_referred_to(statements, path, Referrers::Any)?,
                lasting: is_referred_to(statements, path, Referrers::Recent)?,
                is_indexed: path.iter().all(|key| key.is_indexed),
            };
            let trial = format!(
                "SELECT {} FROM {} LIMIT 0",
                guard.now, statements.target.table
            );
            if tolerate(walker.db.query(host, &trial, ()))?.is_some() {
                usable.push(guard);
            }
        }
        Ok(Self(usable))
    }

    /// The conditions that spare a delete all the errors that are cheap to foresee.
    pub(crate) fn for_deleting(&self) -> Vec<String> {
        let guards = self.select(Selection::Indexed);
        guards.map(|guard| guard.now.clone()).collect()
    }

    /// A walker that takes no row for protected which a run could delete.
    pub(crate) fn for_counting<'a>(
        &self,
        mut walker: Walker<'a>,
        selection: Selection,
    ) -> Walker<'a> {
        let guards = self.select(selection).map(|guard| guard.lasting.clone());
        walker.statements.guards = guards.collect();
        walker
    }

    pub(crate) fn has_more_than(&self, selection: Selection) -> bool {
        self.select(selection).count() < self.0.len()
    }

    /// Whether these guards test every key that prevents a delete.
    pub(crate) fn cover(&self, reach: &Reach, selection: Selection) -> bool {
        self.select(selection).count() == reach.restrictions().count()
    }

    fn select(&self, selection: Selection) -> impl Iterator<Item = &Guard> {
        (self.0.iter()).filter(move |guard| guard.is_indexed || selection == Selection::All)
    }
}

/// Nests one `EXISTS` for each key of the path.
fn is_referred_to(
    statements: &Statements<'_>,
    path: &Path,
    referrers: Referrers,
) -> Result<String, Error> {
    let (target, dialect) = (statements.target, statements.target.dialect);
    let alias = |depth: usize| match depth {
        0 => target.table.clone(),
        _ => format!("aedile_child_{depth}"),
    };
    let mut inner = None;
    for (depth, key) in path.iter().enumerate().rev() {
        let (parent, child) = (alias(depth), alias(depth + 1));
        let equal = |parent_column: &str, child_column: &str| {
            let (left, right) = (dialect.quote(parent_column)?, dialect.quote(child_column)?);
            Ok::<_, Error>(format!("{parent}.{left} = {child}.{right}"))
        };
        let (mut terms, mut is_same_row) = (Vec::new(), Vec::new());
        for (child_column, parent_column) in &key.columns {
            terms.push(equal(parent_column, child_column)?);
            is_same_row.push(equal(parent_column, parent_column)?);
        }
        if key.child == target.name {
            let is_exempt = if referrers == Referrers::Any && depth == 0 {
                all(is_same_row.into_iter())
            } else {
                let time = format!("{child}.{}", target.time.name);
                let expiry = Expiry::new(dialect, &time, &target.meaning, statements.cutoff);
                format!("{} AND {}", expiry.is_readable, expiry.is_old)
            };
            terms.push(format!("({is_exempt}) IS NOT TRUE"));
        }
        let (table, terms) = (
            key.child.quote(dialect)?,
            all(terms.into_iter().chain(inner)),
        );
        inner = Some(format!(
            "EXISTS (SELECT 1 FROM {table} AS {child} WHERE {terms})"
        ));
    }
    Ok(inner.unwrap_or_default())
}
