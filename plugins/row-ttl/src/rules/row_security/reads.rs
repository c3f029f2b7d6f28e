//! Follows what decides about a row through views and functions, to the tables that it reads.

use aedile_plugin::Host;
use aedile_plugin::sql::Error;

use super::catalog::{self, Access, Function, Lookup, Role};
use super::names;
use crate::db::Db;
use crate::table::catalog::Name;
use crate::table::target::Target;

/// The most views and functions that are followed. Beyond them, any table may be read.
const MAX_SOURCES: usize = 100;

/// The job's table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Subject<'a> {
    pub(super) db: Db<'a>,
    pub(super) target: &'a Target,
    /// Whether policies limit the rows that the job can read or delete.
    pub(super) is_filtered: bool,
}

/// What can keep a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Judge {
    Condition,
    /// A policy of the job's table. Unless it negates something, a hidden row can only keep more.
    Policy {
        negates: bool,
    },
    /// A trigger of that table that can refuse a delete.
    Trigger,
}

/// What the judges see of the tables that they read.
#[derive(Debug)]
pub(super) enum Reading {
    /// They use only the columns of the row that they judge.
    Nothing,
    /// With the first of them that reads more. `where` precedes the others.
    Complete(Judge),
    Filtered(Gap),
}

/// A table that a judge may see only in part.
#[derive(Debug)]
pub(super) struct Gap {
    pub(super) judge: Judge,
    pub(super) table: Name,
    pub(super) reader: Role,
    /// The view or function that reads it.
    pub(super) via: Option<Name>,
    /// Whether that could read any table, of which this is one.
    pub(super) is_guess: bool,
}

/// The text of a judge, a view or a function, and how it runs.
#[derive(Clone, Debug, PartialEq)]
struct Source {
    judge: Judge,
    name: Option<Name>,
    /// `None` if it is not SQL.
    text: Option<String>,
    /// The role that calls its functions.
    user: Role,
    /// The role that reads its tables.
    reader: Role,
    lookup: Lookup,
}

impl Source {
    fn root(judge: Judge, text: String) -> Self {
        Self {
            judge,
            name: None,
            text: Some(text),
            user: None,
            reader: None,
            lookup: Lookup::SearchPath,
        }
    }

    fn call(&self, function: Function) -> Self {
        let user = function.definer.or_else(|| self.user.clone());
        Self {
            judge: self.judge,
            name: Some(function.name),
            text: function.source,
            reader: user.clone(),
            user,
            lookup: function.lookup.unwrap_or(self.lookup),
        }
    }

    fn gap(self, table: Name, is_guess: bool) -> Reading {
        Reading::Filtered(Gap {
            judge: self.judge,
            table,
            reader: self.reader,
            via: self.name,
            is_guess,
        })
    }
}

fn judges(host: &impl Host, subject: Subject<'_>) -> Result<Vec<Source>, Error> {
    let Subject { db, target, .. } = subject;
    let condition = target.condition.clone();
    let mut judges: Vec<_> = condition
        .into_iter()
        .map(|text| Source::root(Judge::Condition, text))
        .collect();
    if subject.is_filtered {
        let policies = catalog::policies(host, db, &target.table)?.into_iter();
        judges.extend(policies.map(|text| Source::root(Judge::Policy { negates: false }, text)));
    }
    let trigger = Source::root(Judge::Trigger, String::new());
    let functions = catalog::refusing_triggers(host, db, &target.table)?;
    judges.extend(functions.into_iter().map(|function| trigger.call(function)));
    Ok(judges)
}

pub(super) fn follow(host: &impl Host, subject: Subject<'_>) -> Result<Reading, Error> {
    let db = subject.db;
    let mut sources = judges(host, subject)?;
    let (mut position, mut readers) = (0, Vec::new());
    while let Some(mut source) = sources.get(position).cloned() {
        position += 1;
        let text = source.text.as_deref().filter(|_| position <= MAX_SOURCES);
        let mentions = text.map(names::mentions);
        if source.judge == Judge::Condition
            && mentions.as_ref().is_none_or(|found| found.is_dynamic)
            && let Some(table) = catalog::any_filtered(host, db, &source.reader)?
        {
            return Ok(source.gap(table, true));
        }
        let mentions = mentions.unwrap_or_default();
        if mentions.is_dynamic && source.judge == Judge::Condition {
            readers.push(source.judge);
        }
        if let Judge::Policy { negates } = &mut source.judge {
            *negates |= mentions.negates;
        }
        let mut named = Vec::new();
        let relations = (&mentions.relations, source.lookup);
        for relation in catalog::relations(host, db, relations, &source.reader)? {
            if relation.reads != Access::All && source.judge != (Judge::Policy { negates: false }) {
                return Ok(source.gap(relation.name, false));
            }
            readers.push(source.judge);
            named.extend(relation.query.map(|query| Source {
                name: Some(relation.name),
                text: Some(query),
                reader: relation.definer.or_else(|| source.user.clone()),
                ..source.clone()
            }));
        }
        for function in catalog::functions(host, db, (&mentions.functions, source.lookup))? {
            readers.push(source.judge);
            named.push(source.call(function));
        }
        named.retain(|new| !sources.contains(new));
        sources.extend(named);
    }
    Ok((readers.first()).map_or(Reading::Nothing, |&judge| Reading::Complete(judge)))
}
