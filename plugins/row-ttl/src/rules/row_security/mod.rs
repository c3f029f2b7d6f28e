//! Checks that PostgreSQL's row security hides neither the job's rows nor a reason to keep one.
//!
//! A policy filters a query without any sign of it. So this finds the tables that `where` reads,
//! or the table's own policies and triggers, and asks the catalog what their reader can see.

mod catalog;
mod names;
mod reads;

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use self::catalog::{Access, Lookup};
use self::names::Mention;
use self::reads::{Gap, Judge, Reading, Subject, follow};
use crate::db::Db;
use crate::rules::config::HiddenRows;
use crate::table::catalog::Name;
use crate::table::target::Target;

pub(crate) const SEES_NO_ROW: &str =
    "this login sees no row of the table, so row security may be hiding expired ones";

/// What row security means for a job that may run.
#[derive(Debug)]
pub(crate) struct Security<'a> {
    subject: Subject<'a>,
    /// What may be hidden, although the configuration accepts that.
    accepted: Option<Gap>,
    /// Present if a policy that arrives during the run could hide a reason to keep a row.
    pub(crate) watch: Option<Watch<'a>>,
    /// Whether `where` or a policy may read more than the row that it judges. A trigger that does
    /// so runs after the row is locked, and sees every commit.
    pub(crate) reads_other_rows: bool,
}

impl<'a> Security<'a> {
    /// Fails if the job could delete nothing, or more than `where` means.
    pub(crate) fn check(
        host: &impl Host,
        db: Db<'a>,
        target: &'a Target,
        hidden_rows: HiddenRows,
    ) -> Result<Self, Failure> {
        let subject = Subject {
            db,
            target,
            is_filtered: check_table(host, db, "table", &target.name)?,
        };
        let mut security = Self {
            subject,
            accepted: None,
            watch: None,
            reads_other_rows: false,
        };
        if db.dialect != Dialect::Postgres {
            return Ok(security);
        }
        let reading = follow(host, subject)?;
        security.reads_other_rows = !matches!(
            reading,
            Reading::Nothing | Reading::Complete(Judge::Trigger)
        );
        match (reading, hidden_rows) {
            (Reading::Filtered(gap), HiddenRows::Refuse) => return Err(refusal(&gap)),
            (Reading::Filtered(gap), HiddenRows::Accept) => security.accepted = Some(gap),
            (Reading::Complete(_), HiddenRows::Refuse) => security.watch = Some(Watch(subject)),
            (Reading::Complete(_) | Reading::Nothing, _) => {}
        }
        Ok(security)
    }

    /// Whether the table looks empty, and policies could be the cause.
    pub(crate) fn hides_all_rows(&self, host: &impl Host) -> Result<bool, Error> {
        let any_row = format!("SELECT 1 FROM {} LIMIT 1", self.subject.target.table);
        Ok(self.subject.is_filtered && self.subject.db.query(host, &any_row, ())?.is_empty())
    }

    /// What a preview says.
    pub(crate) fn clauses(&self) -> impl Iterator<Item = String> {
        let own = self.subject.is_filtered.then(|| {
            let table = &self.subject.target.name;
            format!(
                "row security applies to {table}, so these figures leave out the rows that it hides"
            )
        });
        let accepted =
            (self.accepted.as_ref()).map(|gap| format!("{}, which this job accepts", risk(gap)));
        own.into_iter().chain(accepted)
    }
}

/// Repeats the check for hidden reasons to keep a row.
#[derive(Debug)]
pub(crate) struct Watch<'a>(Subject<'a>);

impl Watch<'_> {
    pub(crate) fn check(&self, host: &impl Host) -> Result<(), Failure> {
        match follow(host, self.0)? {
            Reading::Filtered(gap) => Err(refusal(&gap)),
            Reading::Complete(_) | Reading::Nothing => Ok(()),
        }
    }
}

fn risk(gap: &Gap) -> String {
    let judge = match gap.judge {
        Judge::Condition => "`where`",
        Judge::Policy { .. } => "a policy of the job's table",
        Judge::Trigger => "a trigger of the job's table",
    };
    let way = match (&gap.via, gap.is_guess) {
        (None, false) => String::new(),
        (Some(via), false) => format!(" (through {via})"),
        (None, true) => " (it runs statements from text, so it could read any table)".to_owned(),
        (Some(via), true) => {
            format!(" ({via} runs statements from text, so it could read any table)")
        }
    };
    format!(
        "row security may hide rows of {} from {judge}{way}",
        gap.table
    )
}

fn refusal(gap: &Gap) -> Failure {
    let key = match gap.judge {
        Judge::Condition => "where",
        Judge::Policy { .. } | Judge::Trigger => "table",
    };
    let reader =
        (gap.reader.as_ref()).map_or("this login".to_owned(), |role| format!("the role {role}"));
    Failure::Reject(format!(
        "`{key}`: {}, so rows that should be kept could be deleted; give {reader} a policy FOR \
         SELECT USING (true) on that table, and exempt it from restrictive ones, or set \
         row-security = \"accept\" if the visible rows are all that matter",
        risk(gap)
    ))
}

/// Returns whether policies limit the job to some rows of a table that this key names.
pub(crate) fn check_table(
    host: &impl Host,
    db: Db<'_>,
    key: &str,
    table: &Name,
) -> Result<bool, Failure> {
    let command = match access(host, db, table)? {
        Some((Access::None, _)) => "read",
        Some((_, Access::None)) => "delete",
        Some((Access::All, Access::All)) | None => return Ok(false),
        Some(_) => return Ok(true),
    };
    Err(Failure::Reject(format!(
        "`{key}`: {table} has row security, and no policy lets this login {command} its rows, so \
         none can expire; give the login policies for SELECT and DELETE"
    )))
}

/// Whether policies may keep the login from reading some of a table's rows.
pub(crate) fn hides_rows(host: &impl Host, db: Db<'_>, table: &Name) -> Result<bool, Error> {
    Ok(access(host, db, table)?.is_some_and(|(reads, _)| reads != Access::All))
}

/// What the login can read and delete, if the table is PostgreSQL's.
fn access(host: &impl Host, db: Db<'_>, table: &Name) -> Result<Option<(Access, Access)>, Error> {
    if db.dialect != Dialect::Postgres {
        return Ok(None);
    }
    let name = [Mention {
        schema: Some(table.schema.clone()),
        name: table.table.clone(),
    }];
    let found = catalog::relations(host, db, (&name.into(), Lookup::SearchPath), &None)?;
    Ok(found.first().map(|own| (own.reads, own.deletes)))
}
