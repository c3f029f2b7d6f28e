//! The table to which expired rows are moved, and the checks that it loses no part of them.

mod completeness;
mod exactness;
mod types;

use std::cell::Cell;

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use crate::db::Db;
use crate::protect::hazards::Hazards;
use crate::protect::triggers::{Bypass, find_bypass};
use crate::table::catalog;
use crate::table::catalog::{Action, Definition, Filling, Layout, Name, Nulls, Removals, Trait};
use crate::table::references::Reach;

#[derive(Debug)]
pub(crate) struct Archive {
    /// The quoted name, with its schema.
    pub(crate) table: String,
    /// The quoted columns that are copied.
    pub(crate) columns: Vec<String>,
    /// What follows `INSERT`.
    pub(crate) modifier: &'static str,
    source: Layout,
    own: Layout,
    needs_strict_mode: Cell<bool>,
}

impl Archive {
    pub(crate) fn resolve(
        host: &impl Host,
        db: Db<'_>,
        source: &Name,
        name: &str,
        (reach, hazards): (&Reach, &Hazards),
    ) -> Result<Self, Failure> {
        let name = catalog::find_beside(host, db, source, "archive", name)?;
        completeness::check_visible(host, db, source, &name)?;
        let (sources, archives) = (
            catalog::relatives(host, db, source)?,
            catalog::relatives(host, db, &name)?,
        );
        check_apart((source, &sources), (&name, &archives), reach).map_err(refusal)?;
        let (source, own) = (
            Layout::read(host, db, source)?,
            Layout::read(host, db, &name)?,
        );
        completeness::check_large_objects(host, db, (&source.name, &sources), reach)?;
        let guarded = [sources, archives].concat();
        if let Some(Bypass { origin, victim }) =
            find_bypass(host, db, (&source.name, reach), Some(&name), &guarded)?
        {
            return Err(refusal(format!(
                "a trigger of {origin} can delete rows of {victim}, directly or through a foreign \
                 key, which would then be in neither table"
            )));
        }
        let columns = copied_columns(db.dialect, &source, &own).map_err(refusal)?;
        completeness::check_cascades(&source.name, reach, hazards)?;
        let modifier = match db.dialect {
            Dialect::Postgres => "",
            Dialect::Mysql => {
                exactness::hint(&exactness::version(host, db)?, &source.columns).map_err(refusal)?
            }
            // A constraint's own `ON CONFLICT` could replace an earlier row.
            _ => "OR ABORT",
        };
        let quoted = columns.into_iter().map(|name| db.dialect.quote(name));
        let archive = Self {
            table: name.quote(db.dialect)?,
            columns: quoted.collect::<Result<_, _>>()?,
            modifier,
            source,
            own,
            needs_strict_mode: Cell::new(db.dialect == Dialect::Mysql),
        };
        if db.dialect == Dialect::Postgres && archive.removals(host, db)?.is_none() {
            let problem = "`track_counts` is off, so a trigger could delete rows unnoticed";
            return Err(refusal(problem.to_owned()));
        }
        Ok(archive)
    }

    pub(crate) fn name(&self) -> &Name {
        &self.own.name
    }

    /// Prepares the tick's session for its first copy. Galera refuses this inside a transaction.
    pub(crate) fn prepare(&self, host: &mut impl Host, db: Db<'_>) -> Result<(), Error> {
        if self.needs_strict_mode.get() {
            db.set(host, exactness::STRICT_MODE)?;
            self.needs_strict_mode.set(false);
        }
        Ok(())
    }

    /// What PostgreSQL knows of the rows that leave either table.
    pub(crate) fn removals(&self, host: &impl Host, db: Db<'_>) -> Result<Option<Removals>, Error> {
        Removals::read(host, db, [&self.source.name, &self.own.name])
    }

    /// The one of the two tables that a migration has changed, if any.
    pub(crate) fn altered(&self, host: &impl Host, db: Db<'_>) -> Result<Option<&Name>, Error> {
        for known in [&self.source, &self.own] {
            if !known.is_current(host, db)? {
                return Ok(Some(&known.name));
            }
        }
        Ok(None)
    }
}

fn refusal(problem: String) -> Failure {
    Failure::Reject(format!("`archive`: {problem}"))
}

/// Each table comes with its relatives.
fn check_apart(
    (source, sources): (&Name, &[Name]),
    (archive, archives): (&Name, &[Name]),
    reach: &Reach,
) -> Result<(), String> {
    use Action::{Cascade, Listed, Reset, Unknown};
    let is_reached = |tables: &[Name], actions: &[Action]| {
        (reach.keys()).any(|key| actions.contains(&key.action) && tables.contains(&key.child))
    };
    let problem = if archive == source {
        format!("{archive} is the job's own table")
    } else if archives.contains(source) {
        format!("{archive} shares its rows with {source}, through inheritance or partitioning")
    } else if is_reached(archives, &[Cascade, Listed, Reset, Unknown]) {
        format!(
            "a delete from {source} would delete or change rows of {archive} through a foreign \
             key; drop that key"
        )
    } else if is_reached(sources, &[Cascade, Unknown]) {
        format!("a delete from {source} cascades to its own rows, which would not be archived")
    } else {
        return Ok(());
    };
    Err(problem)
}

/// The names of the columns to copy, if the archive can hold all that a row has.
fn copied_columns<'a>(
    dialect: Dialect,
    source: &'a Layout,
    archive: &Layout,
) -> Result<Vec<&'a str>, String> {
    use Trait::{DeleteRules, InsertRules, NoInsertPolicy, NoTransactions, Unlogged, WiderHeirs};
    let unwanted = [NoTransactions, DeleteRules, WiderHeirs];
    Trait::refuse(&source.name, &source.traits, &unwanted)?;
    let unwanted = [NoTransactions, Unlogged, InsertRules, NoInsertPolicy];
    Trait::refuse(&archive.name, &archive.traits, &unwanted)?;

    let is_same = |one: &Definition, other: &Definition| match dialect {
        Dialect::Postgres => one.name == other.name,
        _ => one.name.eq_ignore_ascii_case(&other.name),
    };
    let (table, mut copied) = (&archive.name, Vec::new());
    for from in &source.columns {
        let (name, kind) = (&from.name, describe(from));
        let Some(to) = archive.columns.iter().find(|to| is_same(from, to)) else {
            return Err(format!("{table} has no column `{name}`; add it as {kind}"));
        };
        if from.filling == Filling::Generated && to.filling == Filling::Generated {
            continue;
        }
        if let Some(loss) = loss(dialect, from, to) {
            return Err(format!("the column `{name}` of {table} {loss}"));
        }
        copied.push(name.as_str());
    }
    let lacks_value = |to: &&Definition| {
        (to.nulls, to.filling) == (Nulls::Refused, Filling::None)
            && !source.columns.iter().any(|from| is_same(from, to))
    };
    match archive.columns.iter().find(lacks_value) {
        Some(Definition { name, .. }) => Err(format!(
            "the column `{name}` of {table} needs a value, and {} has none; give it a default, or \
             allow nulls",
            source.name
        )),
        None => Ok(copied),
    }
}

/// How a column could lose a part of another's value. One that refuses a value loses nothing.
fn loss(dialect: Dialect, from: &Definition, to: &Definition) -> Option<String> {
    if to.filling == Filling::Generated {
        Some("is generated, so it cannot take a value".to_owned())
    } else if (from.nulls, to.nulls) == (Nulls::Kept, Nulls::Replaced) {
        Some("would replace a null with a value of its own; make it a plain column".to_owned())
    } else if types::holds(dialect, from, to) {
        None
    } else {
        Some(format!(
            "is {}, which could lose a part of a value; make it {}",
            describe(to),
            describe(from)
        ))
    }
}

fn describe(column: &Definition) -> String {
    match (column.type_name.as_str(), column.charset.as_str()) {
        ("", _) => "a column without a type".to_owned(),
        (type_name, "") => type_name.to_owned(),
        (type_name, charset) => format!("{type_name} character set {charset}"),
    }
}
