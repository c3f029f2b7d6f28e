//! Finds the triggers that would delete rows that must stay during a batch.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error};

use crate::db::Db;
use crate::table::catalog;
use crate::table::catalog::{Action, Event, Name};
use crate::table::references::Reach;

/// A trigger's delete that leads to a guarded table.
pub(crate) struct Bypass {
    /// The trigger's table.
    pub(crate) origin: Name,
    pub(crate) victim: Name,
}

/// Follows the writes of a batch through triggers and foreign keys, as far as the login sees them.
///
/// PostgreSQL's functions can hide a write, or contain one that never runs. So only the first step
/// is followed there, and a batch with an archive counts its deletes.
pub(crate) fn find_bypass(
    host: &impl Host,
    db: Db<'_>,
    (source, reach): (&Name, &Reach),
    archive: Option<&Name>,
    guarded: &[Name],
) -> Result<Option<Bypass>, Error> {
    let mut writes = effects(source, reach);
    writes.extend(archive.map(|archive| (Event::Insert, archive.clone())));
    let mut next = 0;
    while let Some((event, origin)) = writes.get(next).cloned() {
        next += 1;
        for write in catalog::triggered_writes(host, db, event, &origin)? {
            let is_followed = db.dialect != Dialect::Postgres && !writes.contains(&write);
            let caused = match &write {
                (Event::Delete, table) if is_followed => {
                    effects(table, &Reach::explore(host, db, table)?)
                }
                _ => vec![write],
            };
            for (event, table) in caused {
                if event == Event::Delete && guarded.contains(&table) {
                    let victim = table;
                    return Ok(Some(Bypass { origin, victim }));
                }
                let write = (event, table);
                if is_followed && !writes.contains(&write) {
                    writes.push(write);
                }
            }
        }
    }
    Ok(None)
}

/// A delete from a table, and what its foreign keys do.
fn effects(table: &Name, reach: &Reach) -> Vec<(Event, Name)> {
    let others = reach.keys().filter_map(|key| match key.action {
        Action::Cascade | Action::Listed | Action::Unknown => Some((Event::Delete, &key.child)),
        Action::Reset => Some((Event::Update, &key.child)),
        Action::Restrict => None,
    });
    let all = std::iter::once((Event::Delete, table)).chain(others);
    all.map(|(event, table)| (event, table.clone())).collect()
}
