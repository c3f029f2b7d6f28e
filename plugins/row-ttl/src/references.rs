//! The foreign keys that a delete reaches.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error};

use crate::catalog::{self, Action, Name, Reference};
use crate::db::Db;
use crate::statements::Statements;

/// The most tables whose foreign keys are read.
const MAX_TABLES: usize = 100;

#[derive(Debug, Default)]
pub(crate) struct Reach {
    /// The tables that lose rows through a cascade, directly or not.
    pub(crate) cascades: Vec<Name>,
    /// The tables whose references are set to null or to their default.
    pub(crate) resets: Vec<Name>,
    /// The tables whose rules the login cannot see.
    pub(crate) unknown: Vec<Name>,
    /// The keys that forbid deleting a row of the table itself.
    restrictions: Vec<Reference>,
}

impl Reach {
    pub(crate) fn explore(host: &impl Host, db: Db<'_>, table: &Name) -> Result<Self, Error> {
        Self::follow(table, |parent| catalog::references(host, db, parent))
    }

    fn follow(
        table: &Name,
        mut references: impl FnMut(&Name) -> Result<Vec<Reference>, Error>,
    ) -> Result<Self, Error> {
        let mut reach = Self::default();
        let mut parents = vec![table.clone()];
        for position in 0..MAX_TABLES {
            let Some(parent) = parents.get(position) else {
                break;
            };
            for reference in references(parent)? {
                match reference.action {
                    Action::Cascade => {
                        add(&mut parents, &reference.child);
                        add(&mut reach.cascades, &reference.child);
                    }
                    Action::Reset => add(&mut reach.resets, &reference.child),
                    Action::Restrict if position == 0 => reach.restrictions.push(reference),
                    Action::Restrict => {}
                    Action::Unknown => add(&mut reach.unknown, &reference.child),
                }
            }
        }
        // A cascade may remove the referring row in time, so only the database can judge these.
        (reach.restrictions).retain(|reference| !reach.cascades.contains(&reference.child));
        Ok(reach)
    }

    /// The restrictions that a statement can test cheaply, and with this login's privileges.
    pub(crate) fn guards(
        &self,
        host: &impl Host,
        db: Db<'_>,
        statements: &Statements<'_>,
    ) -> Result<Vec<&Reference>, Error> {
        let mut usable = Vec::new();
        for reference in &self.restrictions {
            let tried = db.query(host, &statements.try_guard(reference)?, ());
            match tried.and_then(|_| is_indexed(host, db, reference)) {
                Ok(true) => usable.push(reference),
                Err(error) if error.is_temporary() => return Err(error),
                Ok(false) | Err(_) => {}
            }
        }
        Ok(usable)
    }
}

fn add(names: &mut Vec<Name>, name: &Name) {
    if !names.contains(name) {
        names.push(name.clone());
    }
}

fn is_indexed(host: &impl Host, db: Db<'_>, reference: &Reference) -> Result<bool, Error> {
    // MySQL requires the index.
    if db.dialect == Dialect::Mysql {
        return Ok(true);
    }
    let indexes = catalog::describe(host, db, &reference.child)?.indexes;
    let mut leading = indexes.iter().filter_map(|index| index.columns.first());
    Ok(leading.any(|first| reference.columns.iter().any(|(child, _)| child == first)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(table: &str) -> Name {
        Name {
            schema: "main".to_owned(),
            table: table.to_owned(),
        }
    }

    #[test]
    fn cascades_are_followed_through_cycles() {
        let keys = [
            ("a", "b", Action::Cascade),
            ("a", "c", Action::Restrict),
            ("a", "d", Action::Restrict),
            ("b", "c", Action::Cascade),
            ("c", "b", Action::Cascade),
            ("c", "e", Action::Reset),
            ("c", "f", Action::Restrict),
            ("e", "g", Action::Cascade),
        ];
        let references = |parent: &Name| {
            let own = keys.iter().filter(|(table, ..)| *table == parent.table);
            Ok(Vec::from_iter(own.map(|&(_, child, action)| Reference {
                child: name(child),
                action,
                columns: Vec::new(),
            })))
        };
        let reach = Reach::follow(&name("a"), references).unwrap();
        assert_eq!(reach.cascades, [name("b"), name("c")]);
        assert_eq!(reach.resets, [name("e")]);
        assert!(
            reach
                .restrictions
                .iter()
                .map(|key| &key.child)
                .eq([&name("d")])
        );
    }
}
