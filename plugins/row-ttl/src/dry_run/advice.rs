//! Finds the value of `children` that would release the rows which foreign keys protect.

use std::time::Duration;

use aedile_plugin::Host;
use aedile_plugin::sql::Error;

use crate::db::Db;
use crate::dispose::lineage::Lineage;
use crate::progress::deadline::Deadline;
use crate::rules::config::MAX_CHILDREN;
use crate::table::catalog;
use crate::table::catalog::{Action, Name, Reference};
use crate::table::references::Reach;
use crate::words;

/// How long it follows keys. MariaDB reads the definitions of all tables for each step.
const SEARCH_TIME: Duration = Duration::from_secs(3);

/// The clauses for a preview, or for a run that protected rows have failed.
pub(crate) fn clauses(
    host: &impl Host,
    db: Db<'_>,
    root: &Name,
    present: &Reach,
    archive: Option<&Name>,
) -> Result<Vec<String>, Error> {
    if present.tables(Action::Restrict).is_empty() {
        return Ok(Vec::new());
    }
    let listed = present.tables(Action::Listed);
    let is_wanted = |key: &Reference| {
        let is_obstacle = key.action == Action::Restrict && Some(&key.child) != archive;
        Ok(listed.contains(&&key.child) || (is_obstacle && suggests_ownership(host, db, key)?))
    };
    let deadline = Some(Deadline::after(host, SEARCH_TIME));
    let reach = &Reach::explore_with(host, db, root, &is_wanted, deadline)?;
    Ok(advise(Lineage { root, reach }, &listed))
}

/// A row that can exist without a parent, or is meant to protect it, may be worth more than that parent.
fn suggests_ownership(host: &impl Host, db: Db<'_>, key: &Reference) -> Result<bool, Error> {
    if key.forbids_expressly {
        return Ok(false);
    }
    let columns = catalog::describe(host, db, &key.child)?.columns;
    Ok(key.columns.iter().all(|(name, _)| {
        (columns.iter()).any(|column| column.name.eq_ignore_ascii_case(name) && !column.is_nullable)
    }))
}

/// `lineage` has every table that could be wanted, and `listed` those that the job has already.
fn advise(lineage: Lineage<'_>, listed: &[&Name]) -> Vec<String> {
    let (accepted, refused) = lineage.judge();
    let keeps_listed = listed.iter().all(|table| accepted.contains(table));
    if !lineage.reach.is_complete || accepted.len() > MAX_CHILDREN || !keeps_listed {
        return vec![
            "`children` can delete referring rows, but no setting was found for all".to_owned(),
        ];
    }
    let mut clauses = Vec::new();
    if accepted.len() > listed.len() {
        let setting = setting(lineage.root, &accepted);
        clauses.push(format!(
            "to delete the referring rows with their parents, set {setting}"
        ));
    }
    if !refused.is_empty() {
        let tables = words::list(&refused);
        clauses.push(format!(
            "`children` cannot list {tables}, whose keys are ambiguous or form a cycle"
        ));
    }
    clauses
}

/// A line of TOML. A string of JSON is one too.
pub(crate) fn setting(root: &Name, tables: &[&Name]) -> String {
    let literal = |name: &&Name| {
        let text = if name.schema == root.schema {
            name.table.clone()
        } else {
            name.to_string()
        };
        serde_json::Value::String(text).to_string()
    };
    let literals: Vec<_> = tables.iter().map(literal).collect();
    format!("children = [{}]", literals.join(", "))
}

#[cfg(test)]
mod tests {
    use Action::Listed;

    use super::*;
    use crate::table::references::tests::{name, reach};

    #[test]
    fn a_setting_has_only_what_would_be_accepted_and_drops_nothing() {
        let (root, odd) = (&name("a"), "b\"");
        let reach = &reach(&[
            ("a", odd, Listed),
            ("a", "c", Listed),
            (odd, "c", Listed),
            (odd, "d", Listed),
            ("c", "e", Listed),
        ]);
        let lineage = Lineage { root, reach };
        let clauses = advise(lineage, &[]);
        assert!(
            clauses[0].ends_with(r#"children = ["b\"", "d"]"#),
            "{clauses:?}"
        );
        assert!(clauses[1].contains("main.c, main.e"), "{clauses:?}");
        assert!(!advise(lineage, &[&name("c")]).concat().contains('='));
    }
}
