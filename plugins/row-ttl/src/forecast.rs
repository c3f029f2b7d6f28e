//! A dry run: what a run would delete, and what else that would change.

use std::time::Duration;

use aedile_plugin::sql::{Error, ErrorKind};
use aedile_plugin::{Failure, Host, Report};

use crate::catalog::{self, Name};
use crate::db::Db;
use crate::deadline::Deadline;
use crate::pace::MAX_SPAN;
use crate::references::Reach;
use crate::report::{Count, Kept};
use crate::statements::Statements;
use crate::target::Target;
use crate::walk::Walker;

/// How long it counts, while an operator waits.
const COUNTING_TIME: Duration = Duration::from_secs(3);
/// A window starts small, in case `where` is slow.
const FIRST_SPAN: u64 = 1000;

pub(crate) fn make(
    host: &mut impl Host,
    db: Db<'_>,
    statements: &Statements<'_>,
) -> Result<Report, Failure> {
    let target = statements.target;
    check_condition(host, db, target)?;
    let reach = Reach::explore(host, db, &target.name)?;
    let mut guarded = statements.clone();
    for reference in reach.guards(host, db, statements)? {
        // A run can delete a row together with those of its own table that refer to it.
        if reference.child != target.name {
            guarded.guard(reference)?;
        }
    }
    let walker = Walker {
        db,
        statements: guarded,
    };
    let (expired, kept) = count(host, &walker)?;
    let mut warnings = warnings(target, &reach);
    if catalog::may_hide_references(host, db, &target.name)? {
        warnings.push("deletes may cascade to tables that this login cannot see".to_owned());
    }
    // This comes last, because the host excuses failures that follow an invented answer.
    db.write(host, &statements.delete_nothing())?;

    let deletion = format!("would delete {expired} from {}", target.name);
    host.info(&deletion);
    let mut clauses = vec![deletion];
    for warning in warnings {
        host.warn(&warning);
        clauses.push(warning);
    }
    clauses.extend(kept.publish(host, &target.name));
    Ok(Report {
        summary: clauses.join("; "),
        ..Report::idle()
    })
}

/// Tries `where` alone, so that its error can name it.
fn check_condition(host: &impl Host, db: Db<'_>, target: &Target) -> Result<(), Error> {
    let Some(condition) = &target.condition else {
        return Ok(());
    };
    let query = format!("SELECT 1 FROM {} WHERE ({condition}) LIMIT 0", target.table);
    db.query(host, &query, ()).map(drop).map_err(|mut error| {
        if error.kind == ErrorKind::Statement {
            error.message.insert_str(0, "`where`: ");
        }
        error
    })
}

fn count(host: &impl Host, walker: &Walker<'_>) -> Result<(Count, Kept), Failure> {
    let deadline = Deadline::after(host, COUNTING_TIME);
    let (mut expired, mut kept) = (Count::default(), Kept::default());
    let (mut route, mut span) = (walker.route(host)?, FIRST_SPAN);
    while let Some(range) = route.next() {
        let end = walker.position(host, &walker.statements.position_after(range, span))?;
        if let Some(window) = walker.window(host, &mut route, end)? {
            let census = walker.census(host, &window.range)?;
            expired += Count::exactly(census.expired);
            kept.protected += Count::exactly(census.protected);
            kept.unreadable += Count::exactly(census.unreadable);
            route.pass(window);
        }
        span = (span * 2).min(MAX_SPAN);
        if route.next().is_some() && deadline.has_passed(host) {
            expired = expired.or_more();
            kept.protected = kept.protected.or_more();
            kept.unreadable = kept.unreadable.or_more();
            break;
        }
    }
    kept.unreadable += walker.unreadable_elsewhere(host, &route)?;
    Ok((expired, kept))
}

fn warnings(target: &Target, reach: &Reach) -> Vec<String> {
    let mut warnings = Vec::new();
    for (effect, tables) in [
        ("deletes cascade to", &reach.cascades),
        (
            "deletes set references to null or their default in",
            &reach.resets,
        ),
        (
            "this login cannot see whether deletes cascade to",
            &reach.unknown,
        ),
    ] {
        if !tables.is_empty() {
            let tables = Vec::from_iter(tables.iter().map(Name::to_string)).join(", ");
            warnings.push(format!("{effect} {tables}"));
        }
    }
    if target.time_index.is_none() {
        warnings.push(format!(
            "no usable index starts with `{}`, so every run reads the whole table",
            target.column.name
        ));
    }
    warnings
}
