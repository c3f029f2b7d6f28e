//! Finds out which expired rows must stay. A preview, a count and a batch all judge by the result.

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use crate::Setup;
use crate::db::{Db, tolerate};
use crate::delete::trigger_watch::TriggerWatch;
use crate::dispose::lineage::Lineage;
use crate::limits::selection::Standing;
use crate::protect::blind_spots;
use crate::protect::cascades::Cascades;
use crate::protect::guards::Guards;
use crate::protect::hazards::Hazards;
use crate::read::walk::Walker;
use crate::rules::config::HiddenRows;
use crate::rules::row_security;
use crate::table::catalog::Name;
use crate::table::references::Reach;
use crate::table::{catalog, history};

#[derive(Debug)]
pub(crate) struct Protection {
    pub(crate) reach: Reach,
    /// Those that its foreign keys reach.
    pub(crate) hazards: Hazards,
    pub(crate) guards: Guards,
    pub(crate) trigger_watch: Option<TriggerWatch>,
}

impl Protection {
    /// Fails if the login cannot tell whether a cascade would delete a row that must stay.
    pub(crate) fn read(
        host: &impl Host,
        walker: &Walker<'_>,
        setup: Setup<'_>,
    ) -> Result<Self, Failure> {
        let (db, root) = (walker.db, &walker.statements.target.name);
        if setup.standing != Standing::Settled
            && let Some(parent) = catalog::hidden_parent(host, db, root)?
        {
            return Err(Failure::Reject(format!(
                "`table`: deletes from {parent} cascade to {root}, and this login cannot see whether \
                 its own deletes come back that way to rows that must stay; run {}",
                grant_select(host, db, &parent)?
            )));
        }
        let (reach, hazards) = match setup.disposal {
            Some(disposal) => (disposal.reach.clone(), disposal.hazards.clone()),
            None => {
                let reach = Reach::explore(host, db, root)?;
                reach.check_complete(root)?;
                let lineage = Lineage {
                    root,
                    reach: &reach,
                };
                let hazards = Hazards::find(host, db, setup.config, setup.archivers, lineage)?;
                (reach, hazards)
            }
        };
        let mut guards = Guards::new(host, walker, &reach)?;
        let lineage = Lineage {
            root,
            reach: &reach,
        };
        history::check(host, db, lineage)?;
        blind_spots::check_triggers(host, db, lineage, &hazards)?;
        blind_spots::check_hidden_archives(host, db, setup, lineage)?;
        let trigger_watch = TriggerWatch::new(db.dialect, &reach, &hazards);
        let hazards = hazards.within(&reach);
        if let Some(cascades) = Cascades::new(lineage, &hazards)? {
            check_readable(host, walker, &cascades, setup.config.hidden_rows)?;
            let condition = guards.add_cascades(&walker.statements, &cascades, &hazards)?;
            check_condition(host, walker, &cascades, condition)?;
        }
        Ok(Self {
            reach,
            hazards,
            guards,
            trigger_watch,
        })
    }
}

fn refusal(root: &Name, problem: &str) -> Failure {
    Failure::Reject(format!(
        "`table`: a delete from {root} can cascade to rows that must stay, and {problem}"
    ))
}

/// A cascade ignores row security, and a batch on MySQL must be able to name its rows.
fn check_readable(
    host: &impl Host,
    Walker { db, statements }: &Walker<'_>,
    cascades: &Cascades<'_>,
    hidden_rows: HiddenRows,
) -> Result<(), Failure> {
    let root = &statements.target.name;
    if db.dialect == Dialect::Mysql && statements.target.key.is_none() {
        return Err(refusal(root, "it needs a primary key to avoid them"));
    }
    for &table in &cascades.tables {
        if hidden_rows == HiddenRows::Refuse && row_security::hides_rows(host, *db, table)? {
            let problem = format!(
                "row security may hide rows of {table}; give this login a policy FOR SELECT USING \
                 (true) on that table, or set row-security = \"accept\" if it sees every row that a \
                 cascade can reach"
            );
            return Err(refusal(root, &problem));
        }
    }
    Ok(())
}

/// Tries the condition, and names the privilege that it lacks.
fn check_condition(
    host: &impl Host,
    Walker { db, statements }: &Walker<'_>,
    cascades: &Cascades<'_>,
    condition: &str,
) -> Result<(), Failure> {
    let target = statements.target;
    let trial = format!("SELECT {condition} FROM {} LIMIT 0", target.table);
    let Err(error) = db.query(host, &trial, ()) else {
        return Ok(());
    };
    for &table in &cascades.tables {
        let query = format!("SELECT * FROM {} LIMIT 0", table.quote(db.dialect)?);
        if tolerate(db.query(host, &query, ()))?.is_none() {
            let grant = grant_select(host, *db, table)?;
            let problem = format!("this login cannot read {table} to avoid them; run {grant}");
            return Err(refusal(&target.name, &problem));
        }
    }
    Err(error.into())
}

fn grant_select(host: &impl Host, db: Db<'_>, table: &Name) -> Result<String, Error> {
    catalog::grant(host, db, "SELECT", &table.quote(db.dialect)?)
}
