//! The foreign keys and triggers that a delete reaches.

use aedile_plugin::sql::Error;
use aedile_plugin::{Failure, Host};

use crate::db::Db;
use crate::progress::deadline::Deadline;
use crate::table::catalog;
use crate::table::catalog::{Action, Event, Name, Reference};

/// The most tables whose foreign keys are read.
const MAX_TABLES: usize = 1000;

/// Keys that lead from the job's table to another. All but the last delete their rows.
pub(crate) type Path = Vec<Reference>;

#[derive(Clone, Debug)]
pub(crate) struct Reach {
    /// One path to each key that a delete reaches, the shortest first.
    pub(crate) paths: Vec<Path>,
    /// The source of the triggers on the tables that lose rows, in lower case.
    pub(crate) triggers: Vec<String>,
    /// Whether the keys to all tables that lose rows have been read.
    pub(crate) is_complete: bool,
}

impl Reach {
    /// For a job that deletes only from its own table.
    pub(crate) fn explore(host: &impl Host, db: Db<'_>, table: &Name) -> Result<Self, Error> {
        Self::explore_with(host, db, table, &|_| Ok(false), None)
    }

    /// For a job that also deletes the rows behind the listed keys.
    pub(crate) fn explore_with(
        host: &impl Host,
        db: Db<'_>,
        table: &Name,
        is_listed: &dyn Fn(&Reference) -> Result<bool, Error>,
        deadline: Option<Deadline>,
    ) -> Result<Self, Error> {
        let mut triggers = Vec::new();
        let reach = follow(table, |parent| {
            if deadline.is_some_and(|deadline| deadline.has_passed(host)) {
                return Ok(None);
            }
            triggers.extend(catalog::triggers(host, db, Event::Delete, parent)?);
            let mut keys = catalog::references(host, db, parent)?;
            for key in &mut keys {
                if is_listed(key)? {
                    key.action = Action::Listed;
                }
            }
            Ok(Some(keys))
        })?;
        let triggers = triggers
            .iter()
            .map(|source| source.to_lowercase())
            .collect();
        Ok(Self { triggers, ..reach })
    }

    /// Fails if a key that deletes rows may have been missed.
    pub(crate) fn check_complete(&self, table: &Name) -> Result<(), Failure> {
        if self.is_complete {
            return Ok(());
        }
        Err(Failure::Reject(format!(
            "`table`: a delete from {table} reaches {MAX_TABLES} other tables or more, which is too \
             many to check"
        )))
    }

    /// The tables that lose rows to a cascade or to `children`.
    pub(crate) fn losing_tables(&self) -> Vec<&Name> {
        self.tables_where(Action::deletes)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Reference> {
        self.paths.iter().filter_map(|path| path.last())
    }

    /// The tables with a key that has this action, directly or behind those that lose rows.
    pub(crate) fn tables(&self, action: Action) -> Vec<&Name> {
        self.tables_where(|found| found == action)
    }

    fn tables_where(&self, is_wanted: impl Fn(Action) -> bool) -> Vec<&Name> {
        let mut tables = Vec::new();
        for key in self.keys().filter(|key| is_wanted(key.action)) {
            if !tables.contains(&&key.child) {
                tables.push(&key.child);
            }
        }
        tables
    }

    /// Whether a delete may update other rows of a table.
    pub(crate) fn may_update(&self, table: &Name) -> bool {
        self.tables(Action::Reset).contains(&table) || self.is_changed_by_trigger(table)
    }

    /// Whether a trigger seems to delete or update rows of a table.
    fn is_changed_by_trigger(&self, table: &Name) -> bool {
        let name = table.table.to_lowercase();
        self.triggers.iter().any(|source| changes(source, &name))
    }

    /// The paths to the keys that are sure to forbid a delete. Where a cascade or a trigger may
    /// remove the referring row in time, only the database can judge.
    pub(crate) fn restrictions(&self) -> impl Iterator<Item = &Path> {
        let losing = self.losing_tables();
        let may_lose_rows =
            move |table: &Name| losing.contains(&table) || self.is_changed_by_trigger(table);
        self.paths.iter().filter(move |path| {
            (path.last())
                .is_some_and(|key| key.action == Action::Restrict && !may_lose_rows(&key.child))
        })
    }
}

/// `references` can end the search with `None`.
fn follow(
    table: &Name,
    mut references: impl FnMut(&Name) -> Result<Option<Vec<Reference>>, Error>,
) -> Result<Reach, Error> {
    let (mut paths, mut parents) = (Vec::new(), vec![(table.clone(), Path::new())]);
    let mut position = 0;
    while position < MAX_TABLES
        && let Some((parent, way)) = parents.get(position).cloned()
        && let Some(keys) = references(&parent)?
    {
        position += 1;
        for key in keys {
            let path = [&way[..], std::slice::from_ref(&key)].concat();
            let is_new = parents.iter().all(|(known, _)| *known != key.child);
            if key.action.deletes() && is_new {
                parents.push((key.child, path.clone()));
            }
            paths.push(path);
        }
    }
    Ok(Reach {
        paths,
        triggers: Vec::new(),
        is_complete: position == parents.len(),
    })
}

/// Whether a trigger seems to delete or update rows of a table.
fn changes(source: &str, table: &str) -> bool {
    /// The most words from the verb to the table, as in `delete from only schema.table`.
    const DISTANCE: usize = 4;
    let words = |text| {
        let words = str::split(text, |c: char| !c.is_alphanumeric() && c != '_');
        words.filter(|word| !word.is_empty()).collect::<Vec<_>>()
    };
    let (source, table) = (words(source), words(table));
    let changes_table = |statement: &[&str]| match statement {
        ["delete", "on", ..] => false,
        ["delete" | "update", rest @ ..] => {
            (0..DISTANCE.min(rest.len())).any(|skipped| rest[skipped..].starts_with(&table))
        }
        _ => false,
    };
    (0..source.len()).any(|start| changes_table(&source[start..]))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn name(table: &str) -> Name {
        Name {
            schema: "main".to_owned(),
            table: table.to_owned(),
        }
    }

    /// What a delete from `a` reaches. Each key has a parent, a child and an action.
    pub(crate) fn reach(keys: &[(&str, &str, Action)]) -> Reach {
        let references = |parent: &Name| {
            let own = keys.iter().filter(|(table, ..)| *table == parent.table);
            let reference = |&(_, child, action)| Reference {
                child: name(child),
                action,
                declared: action,
                forbids_expressly: false,
                columns: Vec::new(),
                is_indexed: true,
                is_inexact: false,
            };
            Ok(Some(own.map(reference).collect()))
        };
        follow(&name("a"), references).unwrap()
    }

    #[test]
    fn cascades_are_followed_through_cycles() {
        let mut reach = reach(&[
            ("a", "b", Action::Cascade),
            ("a", "c", Action::Restrict),
            ("a", "d", Action::Restrict),
            ("a", "h", Action::Restrict),
            ("b", "c", Action::Cascade),
            ("c", "b", Action::Cascade),
            ("c", "e", Action::Reset),
            ("c", "f", Action::Restrict),
            ("e", "g", Action::Cascade),
        ]);
        reach.triggers = vec!["begin delete from h where a = old.id; end".to_owned()];
        assert_eq!(reach.tables(Action::Cascade), [&name("b"), &name("c")]);
        assert_eq!(reach.tables(Action::Reset), [&name("e")]);
        let tables = |path: &Path| String::from_iter(path.iter().map(|key| &*key.child.table));
        assert!(reach.restrictions().map(tables).eq(["d", "bcf"]));
    }

    #[test]
    fn a_search_says_whether_it_has_read_every_table() {
        let names: Vec<_> = (0..MAX_TABLES).map(|number| number.to_string()).collect();
        let keys: Vec<_> = (names.iter())
            .map(|child| ("a", &**child, Action::Cascade))
            .collect();
        assert!(reach(&keys[1..]).is_complete);
        assert!(!reach(&keys).is_complete);
    }

    #[test]
    fn only_a_write_to_the_table_counts_as_a_change() {
        for (source, is_changed) in [
            (r#"delete from only app."order items" where"#, true),
            ("update `order items` set mail = null", true),
            ("after delete on `order items` begin select 1; end", false),
            ("if exists (select from \"order items\") then raise", false),
        ] {
            assert_eq!(changes(source, "order items"), is_changed, "{source}");
        }
    }
}
