//! Refuses a job whose deletes could reach rows that must stay, in a way that no guard can follow.

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use crate::Setup;
use crate::db::{Db, tolerate};
use crate::dispose::lineage::Lineage;
use crate::protect::cascades;
use crate::protect::hazards::{Archiver, Hazards};
use crate::protect::triggers::{Bypass, find_bypass};
use crate::table::catalog;
use crate::table::catalog::{Action, Name, Reference};
use crate::table::references::Reach;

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

/// MySQL may hide a cascade or a trigger that reaches a table which another job archives.
pub(crate) fn check_hidden_archives(
    host: &impl Host,
    db: Db<'_>,
    setup: Setup<'_>,
    lineage: Lineage<'_>,
) -> Result<(), Failure> {
    let own_name = &setup.config.database;
    let mut others: Vec<_> = setup.archivers.iter().collect();
    others.retain(|archiver| archiver.database != *own_name);
    if others.is_empty() || db.dialect != Dialect::Mysql {
        return Ok(());
    }
    let root = lineage.root;
    let Some(grant) = catalog::grant_to_see(host, db, &root.schema)? else {
        return Ok(());
    };
    for archiver in others {
        if archiver.aliases.contains(own_name) {
            return Err(Failure::Reject(format!(
                "`table`: {} archives a table of this database, and this login cannot see whether \
                 a delete from {root} reaches it; run {grant}",
                archiver.job
            )));
        }
        // The node may not list that database for this job.
        if let Some(other) = tolerate(Db::open(host, &archiver.database))?
            && is_same_server(host, db, other)?
        {
            check_as_archiver(host, (db, other), archiver, lineage)?;
        }
    }
    Ok(())
}

/// Follows the job's deletes with the archiver's login, which sees every key and trigger.
fn check_as_archiver(
    host: &impl Host,
    (db, other): (Db<'_>, Db<'_>),
    archiver: &Archiver,
    known: Lineage<'_>,
) -> Result<(), Failure> {
    let Archiver {
        job, schema, table, ..
    } = archiver;
    let tables = catalog::find_all(host, other, schema.as_deref(), table)?;
    let hazards = Hazards {
        archived: Vec::from_iter(tables.into_iter().map(|table| (table, job.clone()))),
        ..Hazards::default()
    };
    let (root, listed) = (known.root, known.reach.tables(Action::Listed));
    let is_listed = |key: &Reference| Ok(listed.contains(&&key.child));
    let reach = &Reach::explore_with(host, other, root, &is_listed, None)?;
    let whole = Lineage { root, reach };
    check_triggers(host, other, whole, &hazards)?;
    let Some(hidden) = hidden_step(known, whole, &hazards) else {
        return Ok(());
    };
    let grant = catalog::grant(host, db, "SELECT", &hidden.quote(db.dialect)?)?;
    Err(Failure::Reject(format!(
        "`table`: a delete from {root} can cascade to rows that {job} archives, and this login \
         cannot see {hidden} to avoid them; run {grant}"
    )))
}

fn is_same_server(host: &impl Host, db: Db<'_>, other: Db<'_>) -> Result<bool, Error> {
    if other.dialect != Dialect::Mysql {
        return Ok(false);
    }
    let theirs = tolerate(other.value::<Vec<u8>>(host, SERVER, ()))?.flatten();
    Ok(theirs.is_some() && theirs == db.value(host, SERVER, ())?)
}

/// A table on a way to the hazards that `known` lacks.
fn hidden_step<'a>(
    known: Lineage<'_>,
    whole: Lineage<'a>,
    hazards: &'a Hazards,
) -> Option<&'a Name> {
    let (losing, seen) = (whole.reach.losing_tables(), known.reach.losing_tables());
    let mut on_the_way = cascades::leading_to(whole, hazards).into_iter();
    on_the_way.find(|table| losing.contains(table) && !seen.contains(table))
}
