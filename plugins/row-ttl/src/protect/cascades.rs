//! Writes the condition for a row whose delete would take along one that must stay. It has no I/O.
//!
//! It nests an `EXISTS` for each key on the ways to such rows, because MariaDB has no correlated
//! recursion. A cycle of keys is followed for some laps. A row with even longer ways waits until a
//! pass has deleted their ends.

use aedile_plugin::sql::{Dialect, Error, ErrorKind};

use crate::dispose::lineage::Lineage;
use crate::protect::hazards::Hazards;
use crate::read::range::{all, any, key_join};
use crate::table::catalog::{Name, Reference};
use crate::table::target::Target;

/// How often a way may enter the same table, if the condition stays short.
const MAX_LAPS: usize = 8;
const SHORT_STEPS: usize = 32;
/// The most steps of a condition with a single lap.
const MAX_STEPS: usize = 400;
/// Tells the host to keep PostgreSQL from compiling each statement, which would take seconds.
const JIT_HINT: &str = "/* jit off */";

/// One key on a way, and those that follow it.
#[derive(Debug)]
struct Step<'a> {
    key: &'a Reference,
    /// `None` if the way has had its laps.
    next: Option<Vec<Step<'a>>>,
}

/// What the rows beyond the last lap count as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Beyond {
    /// For a delete, which must not guess.
    Kept,
    /// For a count, because a run may get to them.
    Deletable,
}

/// The ways from the job's table to its hazards.
#[derive(Debug)]
pub(crate) struct Cascades<'a> {
    lineage: Lineage<'a>,
    hazards: &'a Hazards,
    /// The tables on those ways.
    pub(crate) tables: Vec<&'a Name>,
    steps: Vec<Step<'a>>,
}

impl<'a> Cascades<'a> {
    /// `None` if a delete reaches no hazard.
    pub(crate) fn new(lineage: Lineage<'a>, hazards: &'a Hazards) -> Result<Option<Self>, Error> {
        let mut cascades = Self {
            lineage,
            hazards,
            tables: leading_to(lineage, hazards),
            steps: Vec::new(),
        };
        if cascades.tables.is_empty() {
            return Ok(None);
        }
        let attempt = |laps| {
            let mut left = if laps > 1 { SHORT_STEPS } else { MAX_STEPS };
            cascades.steps_from(lineage.root, &[], laps, &mut left)
        };
        cascades.steps = (1..=MAX_LAPS).rev().find_map(attempt).ok_or_else(|| {
            let message = format!(
                "`table`: the cascades from {} have too many ways to rows that must stay",
                lineage.root
            );
            Error::new(ErrorKind::Statement, message)
        })?;
        Ok(Some(cascades))
    }

    /// The keys on the ways, each with the table that it refers to.
    fn keys(&self) -> impl Iterator<Item = (&'a Name, &'a Reference)> {
        let keys = self.lineage.keys().map(|(_, parent, key)| (parent, key));
        keys.filter(|(_, key)| key.action.deletes() && self.tables.contains(&&key.child))
    }

    pub(crate) fn are_indexed(&self) -> bool {
        self.keys().all(|(_, key)| key.is_indexed)
    }

    /// `None` if they are more than are `left`. `way` has the tables that have been entered.
    fn steps_from(
        &self,
        table: &Name,
        way: &[&Name],
        laps: usize,
        left: &mut usize,
    ) -> Option<Vec<Step<'a>>> {
        let mut steps = Vec::new();
        for (_, key) in self.keys().filter(|&(parent, _)| parent == table) {
            *left = left.checked_sub(1)?;
            let child = &key.child;
            let next = if self.hazards.is_archived(child) {
                Some(Vec::new())
            } else if way.iter().filter(|&&entered| entered == child).count() < laps {
                Some(self.steps_from(child, &[way, &[child]].concat(), laps, left)?)
            } else {
                None
            };
            steps.push(Step { key, next });
        }
        Some(steps)
    }

    /// The condition on a row of the job's table. `is_deletable` is true of the rows that a run
    /// would delete if they had no cascades.
    pub(crate) fn condition(
        &self,
        target: &Target,
        is_deletable: &str,
        beyond: Beyond,
    ) -> Result<String, Error> {
        let writer = Writer {
            target,
            hazards: self.hazards,
            is_deletable,
            beyond,
        };
        let condition = writer.any_step(&self.steps, &target.table, 0, &[&target.table])?;
        Ok(match target.dialect {
            Dialect::Postgres => format!("{condition} {JIT_HINT}"),
            _ => condition,
        })
    }
}

/// The hazards, and the tables from which a delete reaches one.
pub(crate) fn leading_to<'a>(lineage: Lineage<'a>, hazards: &'a Hazards) -> Vec<&'a Name> {
    let (mut tables, mut next) = (hazards.tables().collect::<Vec<_>>(), 0);
    while let Some(&current) = tables.get(next) {
        next += 1;
        for (_, parent, key) in lineage.keys() {
            let leads = key.child == *current && key.action.deletes();
            if leads && parent != lineage.root && !tables.contains(&parent) {
                tables.push(parent);
            }
        }
    }
    tables
}

struct Writer<'a> {
    target: &'a Target,
    hazards: &'a Hazards,
    is_deletable: &'a str,
    beyond: Beyond,
}

impl Writer<'_> {
    /// `parent` is the alias of the row that the steps start from. `own_rows` are those of the rows
    /// of the job's table on the way to it, which a cycle of rows comes back to.
    fn any_step(
        &self,
        steps: &[Step<'_>],
        parent: &str,
        depth: usize,
        own_rows: &[&str],
    ) -> Result<String, Error> {
        let (dialect, alias) = (self.target.dialect, format!("aedile_next_{depth}"));
        let mut alternatives = Vec::new();
        for Step { key, next } in steps {
            let is_archived = self.hazards.is_archived(&key.child);
            let is_own = self.hazards.own.contains(&key.child);
            let mut terms = vec![key_join(parent, &alias, &key.quoted_columns(dialect)?)];
            if is_own {
                let others = own_rows.iter().map(|row| self.is_same(row, &alias));
                terms.push(format!("NOT {}", any(others)));
            }
            match next {
                None if self.beyond == Beyond::Deletable => continue,
                Some(next) if is_own && !is_archived => {
                    let own_rows = [own_rows, &[&alias]].concat();
                    let further = self.any_step(next, &alias, depth + 1, &own_rows)?;
                    terms.push(any([self.must_stay(&alias), further].into_iter()));
                }
                Some(next) if !is_archived => {
                    terms.push(self.any_step(next, &alias, depth + 1, own_rows)?);
                }
                // Any such row protects its parent.
                _ => {}
            }
            let table = format!("{} AS {alias}", key.child.quote(dialect)?);
            alternatives.push(self.exists(&table, &all(terms.into_iter())));
        }
        Ok(any(alternatives.into_iter()))
    }

    /// Reads the row again under the table's own name, which `where` may use.
    fn must_stay(&self, alias: &str) -> String {
        let table = &self.target.table;
        let is_deletable = format!("{} AND {}", self.is_same(table, alias), self.is_deletable);
        format!("NOT {}", self.exists(table, &is_deletable))
    }

    fn is_same(&self, one: &str, other: &str) -> String {
        let columns = self.target.identity().into_iter();
        all(columns.map(|column| format!("{one}.{column} = {other}.{column}")))
    }

    fn exists(&self, table: &str, condition: &str) -> String {
        // PostgreSQL would plan each level twice, and so take exponential time.
        let fence = match self.target.dialect {
            Dialect::Postgres => " OFFSET 0",
            _ => "",
        };
        format!("EXISTS (SELECT 1 FROM {table} WHERE {condition}{fence})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::catalog::Action::{Cascade, Reset, Restrict};
    use crate::table::references::tests::{name, reach};

    fn depth(steps: &[Step<'_>]) -> usize {
        let below = |step: &Step<'_>| step.next.as_deref().map_or(0, |next| 1 + depth(next));
        steps.iter().map(below).max().unwrap_or_default()
    }

    #[test]
    fn only_the_ways_to_a_hazard_are_followed_and_more_ways_get_fewer_laps() {
        let own = ("a", "a", Cascade);
        for (keys, tables, levels) in [
            (&[own, ("a", "b", Cascade)][..], "a", MAX_LAPS),
            (&[own, own], "a", 3),
            (&[own; 19], "a", 1),
            (
                &[
                    ("a", "b", Cascade),
                    ("b", "a", Cascade),
                    ("a", "c", Cascade),
                    ("c", "a", Reset),
                    ("a", "d", Restrict),
                ],
                "ab",
                2 * MAX_LAPS,
            ),
        ] {
            let (root, reach) = (&name("a"), &reach(keys));
            let hazards = Hazards {
                own: vec![name("a")],
                ..Hazards::default()
            };
            let cascades = Cascades::new(Lineage { root, reach }, &hazards);
            let cascades = cascades.unwrap().unwrap();
            let found = String::from_iter(cascades.tables.iter().map(|name| &*name.table));
            assert_eq!((&*found, depth(&cascades.steps)), (tables, levels));
        }
    }
}
