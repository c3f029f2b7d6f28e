//! Refuses a job whose deletes could reach rows that must stay, in a way that no guard can follow.

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use crate::catalog::{self, Action, Name, Reference};
use crate::db::{Db, tolerate};
use crate::hazards::Hazards;
use crate::lineage::Lineage;
use crate::references::Reach;
use crate::triggers::{Bypass, find_bypass};
use crate::{Setup, cascades};

const SERVER: &str = "SELECT CONCAT_WS(' ', @@hostname, @@port, @@datadir)";

/// Nothing shows which rows a trigger will choose.
pub(crate) fn check_triggers(
    host: &impl Host,
    db: Db<'_>,
    Lineage { root, reach }: Lineage<'_>,
    hazards: &Hazards,
) -> Result<(), Failure> {
    if reach.triggers.is_empty() {
        return Ok(());
    }
    let guarded: Vec<_> = hazards.tables().cloned().collect();
    let Some(Bypass { origin, victim }) = find_bypass(host, db, (root, reach), None, &guarded)?
    else {
        return Ok(());
    };
    let risk = match hazards.archived.iter().find(|(table, _)| *table == victim) {
        Some((_, job)) => format!("before {job} has archived them"),
        None => "that have not expired".to_owned(),
    };
    Err(Failure::Reject(format!(
        "`table`: a trigger on {origin} may delete rows of {victim} {risk}; replace it with a \
         foreign key that cascades, which the job can follow"
    )))
}

/// MySQL may hide a cascade to a table that another job archives. That job's login sees every key.
pub(crate) fn check_hidden_archives(
    host: &impl Host,
    db: Db<'_>,
    setup: Setup<'_>,
    lineage: Lineage<'_>,
) -> Result<(), Failure> {
    let mut others: Vec<_> = setup.archivers.iter().collect();
    others.retain(|archiver| archiver.database != setup.config.database);
    if others.is_empty() || !catalog::may_hide_tables(host, db, &lineage.root.schema)? {
        return Ok(());
    }
    for archiver in others {
        // The node may not list that database for this job.
        let Some(other) = tolerate(Db::open(host, &archiver.database))? else {
            continue;
        };
        if !is_same_server(host, db, other)? {
            continue;
        }
        let job = &archiver.job;
        let tables = catalog::find_all(host, other, archiver.schema.as_deref(), &archiver.table)?;
        let hazards = Hazards {
            archived: Vec::from_iter(tables.into_iter().map(|table| (table, job.clone()))),
            ..Hazards::default()
        };
        if let Some(hidden) = hidden_step(host, other, lineage, &hazards)? {
            let grant = catalog::grant(host, db, "SELECT", &hidden.quote(db.dialect)?)?;
            return Err(Failure::Reject(format!(
                "`table`: a delete from {} can cascade to rows that {job} archives, and this login \
                 cannot see {hidden} to avoid them; run {grant}",
                lineage.root
            )));
        }
    }
    Ok(())
}

fn is_same_server(host: &impl Host, db: Db<'_>, other: Db<'_>) -> Result<bool, Error> {
    if other.dialect != Dialect::Mysql {
        return Ok(false);
    }
    let theirs = tolerate(other.value::<Vec<u8>>(host, SERVER, ()))?.flatten();
    Ok(theirs.is_some() && theirs == db.value(host, SERVER, ())?)
}

/// A table on a way to the hazards that the `other` login sees, and that `known` lacks.
fn hidden_step(
    host: &impl Host,
    other: Db<'_>,
    known: Lineage<'_>,
    hazards: &Hazards,
) -> Result<Option<Name>, Error> {
    let (root, listed) = (known.root, known.reach.tables(Action::Listed));
    let is_listed = |key: &Reference| Ok(listed.contains(&&key.child));
    let reach = &Reach::explore_with(host, other, root, &is_listed, None)?;
    let (losing, seen) = (reach.losing_tables(), known.reach.losing_tables());
    let mut on_the_way = cascades::leading_to(Lineage { root, reach }, hazards).into_iter();
    Ok(on_the_way
        .find(|table| losing.contains(table) && !seen.contains(table))
        .cloned())
}
