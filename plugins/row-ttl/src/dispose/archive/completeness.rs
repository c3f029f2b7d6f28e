//! Refuses a job that would lose more than its archive takes, unless `children` says so.

use aedile_plugin::sql::Dialect;
use aedile_plugin::{Failure, Host};

use super::refusal;
use crate::db::Db;
use crate::dispose::lineage::Lineage;
use crate::dry_run::advice;
use crate::protect::hazards::Hazards;
use crate::table::catalog;
use crate::table::catalog::{Action, Event, Name};
use crate::table::references::Reach;
use crate::words;

/// The functions that delete a large object. The second is the trigger of the extension `lo`.
const UNLINKING: [&str; 2] = ["lo_unlink", "lo_manage"];

/// Fails if the other checks could miss a key or a trigger.
pub(super) fn check_visible(
    host: &impl Host,
    db: Db<'_>,
    source: &Name,
    archive: &Name,
) -> Result<(), Failure> {
    let parent = catalog::hidden_parent(host, db, archive)?;
    let mut schemas = vec![&source.schema, &archive.schema];
    schemas.extend(parent.iter().map(|parent| &parent.schema));
    schemas.dedup();
    for schema in schemas {
        if let Some(grant) = catalog::grant_to_see(host, db, schema)? {
            return Err(refusal(format!(
                "this login cannot see all foreign keys and triggers, which could delete rows that \
                 are not archived; run {grant}"
            )));
        }
    }
    Ok(())
}

/// A copy of a row has only the number of its large object. `sources` are the table's relatives.
pub(super) fn check_large_objects(
    host: &impl Host,
    db: Db<'_>,
    (source, sources): (&Name, &[Name]),
    reach: &Reach,
) -> Result<(), Failure> {
    if db.dialect != Dialect::Postgres {
        return Ok(());
    }
    let mut triggers = reach.triggers.clone();
    for relative in sources.iter().filter(|&relative| relative != source) {
        triggers.extend(catalog::triggers(host, db, Event::Delete, relative)?);
    }
    let text = triggers.join(" ").to_lowercase();
    match UNLINKING.iter().find(|&function| text.contains(function)) {
        Some(function) => Err(refusal(format!(
            "a delete from {source} fires a trigger with {function}, which would remove large \
             objects that the archive refers to; move that trigger to the archive"
        ))),
        None => Ok(()),
    }
}

pub(super) fn check_cascades(
    source: &Name,
    reach: &Reach,
    hazards: &Hazards,
) -> Result<(), Failure> {
    let lineage = Lineage {
        root: source,
        reach,
    };
    let unnamed = unnamed(lineage, &|table| hazards.is_archived(table));
    if unnamed.is_empty() {
        return Ok(());
    }
    let all = [reach.tables(Action::Listed), unnamed.clone()].concat();
    Err(refusal(format!(
        "a delete from {source} cascades to {}, and children are deleted, not archived; give each \
         table a job with an archive of its own, or delete its rows with {}",
        words::list(&unnamed),
        advice::setting(source, &all),
    )))
}

/// The tables that can lose rows although `children` does not name them. No delete gets past a
/// table that another job archives.
fn unnamed<'a>(lineage: Lineage<'a>, is_archived: &dyn Fn(&Name) -> bool) -> Vec<&'a Name> {
    let (mut reached, mut next) = (vec![lineage.root], 0);
    while let Some(&current) = reached.get(next) {
        next += 1;
        for (.., key) in lineage.keys().filter(|&(_, parent, _)| parent == current) {
            if key.action.deletes() && !is_archived(&key.child) && !reached.contains(&&key.child) {
                reached.push(&key.child);
            }
        }
    }
    let listed = lineage.reach.tables(Action::Listed);
    reached.retain(|table| *table != lineage.root && !listed.contains(table));
    reached
}

#[cfg(test)]
mod tests {
    use Action::{Cascade, Listed, Reset, Restrict};

    use super::*;
    use crate::table::references::tests::{name, reach};

    #[test]
    fn every_table_that_can_lose_a_row_must_be_named() {
        let reach = &reach(&[
            ("a", "b", Listed),
            ("a", "archived", Cascade),
            ("a", "c", Restrict),
            ("a", "d", Reset),
            ("archived", "e", Cascade),
            ("archived", "f", Cascade),
            ("b", "g", Cascade),
            ("g", "f", Cascade),
        ]);
        let root = &name("a");
        let found = unnamed(Lineage { root, reach }, &|table| table.table == "archived");
        assert_eq!(found, [&name("g"), &name("f")]);
    }
}
