//! Notices on PostgreSQL that a trigger has deleted rows that must stay.
//!
//! A trigger's source does not show what its functions, views or dynamic statements delete. The
//! server's count of a transaction's deletes does, so a batch reads it before it commits.

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};

use crate::db::Db;
use crate::delete::obstacle::Setback;
use crate::protect::hazards::Hazards;
use crate::table::catalog;
use crate::table::catalog::Name;
use crate::table::references::Reach;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TriggerWatch {
    tables: Vec<Name>,
    /// Whether the batch's own rows are among theirs.
    has_own_table: bool,
}

impl TriggerWatch {
    /// `None` if no trigger could reach one of the hazards unseen.
    pub(crate) fn new(dialect: Dialect, reach: &Reach, hazards: &Hazards) -> Option<Self> {
        if dialect != Dialect::Postgres || reach.triggers.is_empty() {
            return None;
        }
        // A cascade within the table deletes expired rows, whose number a batch does not know.
        let losing = reach.losing_tables();
        let has_own_table = !hazards.own.iter().any(|table| losing.contains(&table));
        let mut tables = Vec::from_iter(hazards.archived.iter().map(|(table, _)| table.clone()));
        tables.retain(|table| !hazards.own.contains(table));
        if has_own_table {
            tables.extend(hazards.own.iter().cloned());
        }
        (!tables.is_empty()).then_some(Self {
            tables,
            has_own_table,
        })
    }

    /// The count that a batch reads before its delete.
    pub(crate) fn read(&self, host: &impl Host, db: Db<'_>) -> Result<u64, Error> {
        catalog::deleted_rows(host, db, &self.tables)
    }

    /// Fails if more has been deleted since that count than the batch's own `rows`.
    pub(crate) fn check(
        &self,
        host: &impl Host,
        db: Db<'_>,
        earlier: u64,
        rows: u64,
    ) -> Result<(), Setback> {
        let expected = if self.has_own_table { rows } else { 0 };
        if self.read(host, db)? <= earlier + expected {
            return Ok(());
        }
        Err(Setback::Fatal(Failure::Reject(
            "`table`: a batch was rolled back, because a trigger deleted further rows of the table, \
             or rows that another job archives; replace it with a foreign key that cascades, which \
             the job can follow"
                .to_owned(),
        )))
    }
}
