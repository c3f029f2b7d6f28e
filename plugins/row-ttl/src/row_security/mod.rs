//! Checks that PostgreSQL's row security hides neither the job's rows nor a reason to keep one.
//!
//! A policy filters a query without any sign of it. So this follows `where` through the views and
//! functions that it names, and asks the catalog about each table, for the role that reads it.

mod catalog;
mod names;

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use self::catalog::{Access, Lookup, Role};
use self::names::Mention;
use crate::catalog::Name;
use crate::config::HiddenRows;
use crate::db::Db;
use crate::target::Target;

/// The most views and functions that are followed. Beyond them, any table may be read.
const MAX_SOURCES: usize = 100;

pub(crate) const SEES_NO_ROW: &str =
    "this login sees no row of the table, so row security may be hiding expired ones";

/// What row security means for a job that may run.
#[derive(Debug)]
pub(crate) struct Security<'a> {
    db: Db<'a>,
    target: &'a Target,
    /// Whether policies limit the rows of the job's own table that it can read or delete.
    is_filtered: bool,
    /// A table that `where` may see only in part, which the configuration accepts.
    accepted: Option<Name>,
    /// Present if a policy that arrives during the run could change what `where` means.
    pub(crate) watch: Option<Watch<'a>>,
}

impl<'a> Security<'a> {
    /// Fails if the job could delete nothing, or more than `where` means.
    pub(crate) fn check(
        host: &impl Host,
        db: Db<'a>,
        target: &'a Target,
        hidden_rows: HiddenRows,
    ) -> Result<Self, Failure> {
        let mut security = Self {
            db,
            target,
            is_filtered: false,
            accepted: None,
            watch: None,
        };
        if db.dialect != Dialect::Postgres {
            return Ok(security);
        }
        security.is_filtered = check_own_table(host, db, &target.name)?;
        let Some(condition) = &target.condition else {
            return Ok(security);
        };
        match (follow(host, db, condition)?, hidden_rows) {
            (Reading::Filtered(table), HiddenRows::Refuse) => return Err(refusal(&table)),
            (Reading::Filtered(table), HiddenRows::Accept) => security.accepted = Some(table),
            (Reading::Complete, HiddenRows::Refuse) => {
                security.watch = Some(Watch { db, condition })
            }
            (Reading::Complete | Reading::Nothing, _) => {}
        }
        Ok(security)
    }

    /// Whether the table looks empty, and policies could be the cause.
    pub(crate) fn hides_all_rows(&self, host: &impl Host) -> Result<bool, Error> {
        let any_row = format!("SELECT 1 FROM {} LIMIT 1", self.target.table);
        Ok(self.is_filtered && self.db.query(host, &any_row, ())?.is_empty())
    }

    /// What a preview says.
    pub(crate) fn clauses(&self) -> impl Iterator<Item = String> {
        let own = self.is_filtered.then(|| {
            let table = &self.target.name;
            format!(
                "row security applies to {table}, so only the rows that its policies admit expire"
            )
        });
        let accepted = self.accepted.as_ref().map(|table| {
            format!("row security may hide rows of {table} from `where`, which this job accepts")
        });
        own.into_iter().chain(accepted)
    }
}

/// Repeats the check of `where`.
#[derive(Debug)]
pub(crate) struct Watch<'a> {
    db: Db<'a>,
    condition: &'a str,
}

impl Watch<'_> {
    pub(crate) fn check(&self, host: &impl Host) -> Result<(), Failure> {
        match follow(host, self.db, self.condition)? {
            Reading::Filtered(table) => Err(refusal(&table)),
            Reading::Complete | Reading::Nothing => Ok(()),
        }
    }
}

fn refusal(table: &Name) -> Failure {
    Failure::Reject(format!(
        "`where`: row security may hide rows of {table} from it, so rows that it should keep could \
         be deleted; give its reader a policy FOR SELECT USING (true) on that table, or set \
         row-security = \"accept\" if the visible rows are all that matter"
    ))
}

/// Returns whether policies limit the job to some of its table's rows.
fn check_own_table(host: &impl Host, db: Db<'_>, table: &Name) -> Result<bool, Failure> {
    let name = [Mention {
        schema: Some(table.schema.clone()),
        name: table.table.clone(),
    }];
    let found = catalog::relations(host, db, (&name.into(), Lookup::SearchPath), &None)?;
    let command = match found.first().map(|own| (own.reads, own.deletes)) {
        Some((Access::None, _)) => "read",
        Some((_, Access::None)) => "delete",
        Some((Access::All, Access::All)) | None => return Ok(false),
        Some(_) => return Ok(true),
    };
    Err(Failure::Reject(format!(
        "`table`: {table} has row security, and no policy lets this login {command} its rows, so \
         none can expire; give the login policies for SELECT and DELETE"
    )))
}

/// What a condition sees of the tables that it reads.
#[derive(Debug)]
enum Reading {
    /// It uses only the columns of the row that it tests.
    Nothing,
    Complete,
    /// It may see this one only in part.
    Filtered(Name),
}

/// The text of the condition, a view or a function, and how it runs.
#[derive(Clone, Debug, PartialEq)]
struct Source {
    /// `None` if it is not SQL.
    text: Option<String>,
    /// The role that calls its functions.
    user: Role,
    /// The role that reads its tables.
    reader: Role,
    lookup: Lookup,
}

fn follow(host: &impl Host, db: Db<'_>, condition: &str) -> Result<Reading, Error> {
    let mut sources = vec![Source {
        text: Some(condition.to_owned()),
        user: None,
        reader: None,
        lookup: Lookup::SearchPath,
    }];
    let (mut position, mut reading) = (0, Reading::Nothing);
    while let Some(source) = sources.get(position).cloned() {
        let mentions = source.text.as_deref().map(names::mentions);
        // A column of the job's table may be called `execute`.
        let is_opaque = position > 0 && mentions.as_ref().is_none_or(|found| found.is_dynamic);
        if (is_opaque || position >= MAX_SOURCES)
            && let Some(table) = catalog::any_filtered(host, db, &source.reader)?
        {
            return Ok(Reading::Filtered(table));
        }
        let mentions = mentions
            .filter(|_| position < MAX_SOURCES)
            .unwrap_or_default();
        let mut named = Vec::new();
        let relations = (&mentions.relations, source.lookup);
        for relation in catalog::relations(host, db, relations, &source.reader)? {
            if relation.reads != Access::All {
                return Ok(Reading::Filtered(relation.name));
            }
            reading = Reading::Complete;
            named.extend(relation.query.map(|query| Source {
                text: Some(query),
                reader: relation.definer.or_else(|| source.user.clone()),
                ..source.clone()
            }));
        }
        for function in catalog::functions(host, db, (&mentions.functions, source.lookup))? {
            reading = Reading::Complete;
            let user = function.definer.or_else(|| source.user.clone());
            named.push(Source {
                text: function.source,
                reader: user.clone(),
                user,
                lookup: if function.sets_search_path {
                    Lookup::AnySchema
                } else {
                    source.lookup
                },
            });
        }
        named.retain(|new| !sources.contains(new));
        sources.extend(named);
        position += 1;
    }
    Ok(reading)
}
