//! Conditions that recognise the rows that a foreign key protects, without trying to delete them.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error};
use serde::{Deserialize, Serialize};

use crate::db::tolerate;
use crate::protect::cascades::{Beyond, Cascades};
use crate::protect::hazards::Hazards;
use crate::read::range::{all, key_join};
use crate::read::statements::Statements;
use crate::read::walk::Walker;
use crate::rules::expiry::Expiry;
use crate::table::references::{Path, Reach};

/// Which keys a count tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Selection {
    Indexed,
    All,
}

/// Which rows of the job's own table protect a row to which they refer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// Any, which spares a delete the errors that it can foresee.
    Present,
    /// The recent ones. A run may delete the old ones first, and then that row.
    Lasting,
}

/// Who would keep the row if the guard did not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The database would, if it enforces the key.
    Restriction,
    /// Nobody would. Its ways may lead back to the job's table.
    Cascades { has_cycle: bool },
}

#[derive(Debug)]
struct Guard {
    /// True of a row that cannot be deleted now.
    now: String,
    /// True of a row that the whole run will not be able to delete.
    lasting: String,
    is_indexed: bool,
    kind: Kind,
}

/// The restrictions that this login can test, and the cascades that it must.
#[derive(Debug)]
pub(crate) struct Guards(Vec<Guard>);

impl Guards {
    pub(crate) fn new(host: &impl Host, walker: &Walker<'_>, reach: &Reach) -> Result<Self, Error> {
        let (mut usable, statements) = (Vec::new(), &walker.statements);
        let is_exact = |path: &&Path| path.iter().all(|key| !key.is_inexact);
        for path in reach.restrictions().filter(is_exact) {
            let guard = Guard {
                now: is_referred_to(statements, path, Strictness::Present)?,
                lasting: is_referred_to(statements, path, Strictness::Lasting)?,
                is_indexed: path.iter().all(|key| key.is_indexed),
                kind: Kind::Restriction,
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

    /// Adds the guard against these cascades, and returns its condition.
    pub(crate) fn add_cascades(
        &mut self,
        statements: &Statements<'_>,
        cascades: &Cascades<'_>,
        hazards: &Hazards,
    ) -> Result<&str, Error> {
        let restrictions: Vec<_> = self.0.iter().map(|guard| guard.lasting.clone()).collect();
        let is_deletable = statements.is_expired(&restrictions);
        let has_cycle = !hazards.own.is_empty();
        let guard = Guard {
            now: cascades.condition(statements.target, &is_deletable, Beyond::Kept)?,
            lasting: cascades.condition(statements.target, &is_deletable, Beyond::Deletable)?,
            is_indexed: cascades.are_indexed(),
            kind: Kind::Cascades { has_cycle },
        };
        Ok(&self.0.push_mut(guard).now)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether only they keep a cascade from rows that must stay.
    pub(crate) fn follow_cascades(&self) -> bool {
        self.0.iter().any(|guard| guard.kind != Kind::Restriction)
    }

    /// Whether a row can be protected only until others are gone.
    pub(crate) fn follow_cycles(&self) -> bool {
        (self.0.iter()).any(|guard| guard.kind == Kind::Cascades { has_cycle: true })
    }

    /// Keeps a sweep from deleting any row that a count could call protected.
    pub(crate) fn bind(&self, statements: &mut Statements<'_>, strictness: Strictness) {
        let condition = |guard: &Guard| match (guard.kind, strictness) {
            (Kind::Restriction, Strictness::Lasting) => guard.lasting.clone(),
            _ => guard.now.clone(),
        };
        statements.guards = self.select(Selection::Indexed).map(condition).collect();
        // MySQL indexes every key, so its reads have tested these. A `DELETE` would lock their rows.
        let is_mysql = statements.target.dialect == Dialect::Mysql;
        let last = (self.0.iter()).filter(|guard| !(is_mysql && guard.kind == Kind::Restriction));
        statements.last_guards = last.map(condition).collect();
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
        let tested = self.select(selection);
        tested
            .filter(|guard| guard.kind == Kind::Restriction)
            .count()
            == reach.restrictions().count()
    }

    fn select(&self, selection: Selection) -> impl Iterator<Item = &Guard> {
        (self.0.iter()).filter(move |guard| guard.is_indexed || selection == Selection::All)
    }
}

/// Nests one `EXISTS` for each key of the path.
fn is_referred_to(
    statements: &Statements<'_>,
    path: &Path,
    strictness: Strictness,
) -> Result<String, Error> {
    let (target, dialect) = (statements.target, statements.target.dialect);
    let alias = |depth: usize| match depth {
        0 => target.table.clone(),
        _ => format!("aedile_child_{depth}"),
    };
    let mut inner = None;
    for (depth, key) in path.iter().enumerate().rev() {
        let (parent, child) = (alias(depth), alias(depth + 1));
        let columns = key.quoted_columns(dialect)?;
        let mut terms = vec![key_join(&parent, &child, &columns)];
        if key.child == target.name {
            let is_exempt = if strictness == Strictness::Present && depth == 0 {
                let is_equal =
                    |(_, name): &(_, String)| format!("{parent}.{name} = {child}.{name}");
                all(columns.iter().map(is_equal))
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
