//! Decides which tables can lose their rows with a parent. It has no I/O.

use crate::table::catalog::{Action, Name, Reference};
use crate::table::references::{Path, Reach};
use crate::words;

/// Why a table's rows have no single parent.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Flaw {
    NoKey,
    /// These tables lose rows, and it has a key to each.
    SeveralKeys(Vec<Name>),
    Cycle,
    InexactKey,
    /// Its key says that its rows outlive their parent.
    ResetKey,
}

/// The keys between a job's table and those that it lists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lineage<'a> {
    pub(crate) root: &'a Name,
    pub(crate) reach: &'a Reach,
}

impl<'a> Lineage<'a> {
    /// The path to each listed table and to each cascade on the way to one, parents first.
    pub(crate) fn paths(self, listed: &[Name]) -> Result<Vec<&'a Path>, String> {
        let mut needed = Vec::new();
        for table in listed {
            match self.path(table) {
                Ok(path) => needed.extend(path.iter().map(|key| &key.child)),
                Err(_) if self.only_cascades(table) => {}
                Err((flawed, flaw)) => return Err(self.explain(&flawed, flaw)),
            }
        }
        let is_needed = |path: &&Path| path.last().is_some_and(|key| needed.contains(&&key.child));
        Ok(self.reach.paths.iter().filter(is_needed).collect())
    }

    /// Divides the listed tables into those that `children` accepts, and the others.
    pub(crate) fn judge(self) -> (Vec<&'a Name>, Vec<&'a Name>) {
        let listed = self.reach.tables(Action::Listed).into_iter();
        listed.partition(|table| self.path(table).is_ok() || self.only_cascades(table))
    }

    /// Whether the database deletes another table's rows by itself, so that they need no single parent.
    fn only_cascades(self, table: &Name) -> bool {
        let mut keys = (self.reach.keys().filter(|key| key.child == *table)).peekable();
        table != self.root
            && keys.peek().is_some()
            && keys.all(|key| key.declared == Action::Cascade)
    }

    /// The only path to a table, or the table on the way that has a flaw.
    fn path(self, table: &Name) -> Result<&'a Path, (Name, Flaw)> {
        let path = self
            .last_step(table)
            .map_err(|flaw| (table.clone(), flaw))?;
        for key in path {
            (self.last_step(&key.child)).map_err(|flaw| (key.child.clone(), flaw))?;
        }
        Ok(path)
    }

    fn last_step(self, table: &Name) -> Result<&'a Path, Flaw> {
        if table == self.root || self.is_in_cycle(table) {
            return Err(Flaw::Cycle);
        }
        let keys: Vec<_> = self
            .keys()
            .filter(|(.., key)| key.child == *table)
            .collect();
        match keys[..] {
            [] => Err(Flaw::NoKey),
            [(_, _, key)] if key.declared == Action::Reset => Err(Flaw::ResetKey),
            [(_, _, key)] if key.is_inexact => Err(Flaw::InexactKey),
            [(path, ..)] => Ok(path),
            _ => {
                let parents = keys.iter().map(|&(_, parent, _)| parent.clone());
                Err(Flaw::SeveralKeys(parents.collect()))
            }
        }
    }

    /// Each key with its path and the table that it refers to.
    pub(crate) fn keys(self) -> impl Iterator<Item = (&'a Path, &'a Name, &'a Reference)> {
        self.reach.paths.iter().filter_map(move |path| {
            let (key, way) = path.split_last()?;
            let parent = way.last().map_or(self.root, |before| &before.child);
            Some((path, parent, key))
        })
    }

    fn is_in_cycle(self, table: &Name) -> bool {
        let (mut reached, mut next) = (vec![table], 0);
        while let Some(&current) = reached.get(next) {
            next += 1;
            for (.., key) in self.keys().filter(|&(_, parent, _)| parent == current) {
                if key.child == *table {
                    return true;
                }
                if !reached.contains(&&key.child) {
                    reached.push(&key.child);
                }
            }
        }
        false
    }

    fn explain(self, table: &Name, flaw: Flaw) -> String {
        match flaw {
            Flaw::NoKey => format!(
                "{table} has no foreign key to {} or to a table that loses rows with it; list the \
                 tables in between too",
                self.root
            ),
            Flaw::SeveralKeys(parents) => format!(
                "{table} has several foreign keys to tables that lose rows ({}), so one of its \
                 rows could belong to both an expired and a live parent",
                words::list(&parents)
            ),
            Flaw::Cycle if table == self.root => format!("{table} is the job's own table"),
            Flaw::Cycle => format!("{table} is in a cycle of foreign keys"),
            Flaw::ResetKey => format!(
                "the foreign key of {table} says SET NULL or SET DEFAULT, so its rows outlive their \
                 parent and never protect it; remove it from `children`"
            ),
            Flaw::InexactKey => format!(
                "the foreign key of {table} refers to only a part of a table that has partitions \
                 or inheriting tables, or has another collation than its parent"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use Action::{Cascade, Listed, Reset, Restrict};

    use super::*;
    use crate::table::references::tests::{name, reach};

    #[test]
    fn a_listed_table_brings_the_cascades_on_its_way() {
        let reach = reach(&[
            ("a", "a", Restrict),
            ("a", "b", Cascade),
            ("a", "c", Listed),
            ("a", "d", Cascade),
            ("b", "e", Listed),
            ("c", "f", Restrict),
            ("d", "d", Cascade),
        ]);
        let (root, reach) = (&name("a"), &reach);
        let paths = Lineage { root, reach }.paths(&["e", "c", "e"].map(name));
        let tables = |path: &Path| String::from_iter(path.iter().map(|key| &*key.child.table));
        assert!(paths.unwrap().into_iter().map(tables).eq(["b", "c", "be"]));
    }

    #[test]
    fn a_table_needs_exactly_one_way_from_the_root() {
        let several = |parents: [&str; 2]| Flaw::SeveralKeys(parents.map(name).into());
        let own = ("a", "x", Listed);
        for (keys, flawed, flaw) in [
            (
                &[("a", "b", Restrict), ("b", "x", Listed)][..],
                "x",
                Flaw::NoKey,
            ),
            (&[("a", "b", Reset), ("b", "x", Listed)], "x", Flaw::NoKey),
            (&[("a", "x", Reset)], "x", Flaw::ResetKey),
            (&[own, own], "x", several(["a", "a"])),
            (
                &[own, ("a", "b", Cascade), ("b", "x", Listed)],
                "x",
                several(["a", "b"]),
            ),
            (
                &[
                    ("a", "b", Cascade),
                    ("a", "b", Restrict),
                    ("b", "x", Listed),
                ],
                "b",
                several(["a", "a"]),
            ),
            (&[own, ("x", "x", Listed)], "x", Flaw::Cycle),
            (&[own, ("x", "a", Reset)], "x", Flaw::Cycle),
            (
                &[own, ("x", "b", Cascade), ("b", "a", Restrict)],
                "x",
                Flaw::Cycle,
            ),
        ] {
            let (root, reach) = (&name("a"), &reach(keys));
            let lineage = Lineage { root, reach };
            assert_eq!(lineage.path(&name("x")), Err((name(flawed), flaw)));
            assert!(lineage.judge().0.is_empty());
        }
    }
}
