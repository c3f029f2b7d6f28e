//! Makes a query of `information_schema` wait for locked tables, as any other query does.
//!
//! MariaDB leaves out a table that a migration has locked, and only warns of it. The answer could
//! then lack that table, or its foreign keys and triggers.

use std::time::Duration;

use sqlx::Executor as _;

use super::errors::convert;
use super::{Author, Mysql, Transaction, warnings};
use crate::{Error, ErrorKind, Rows, Statement};

const POLL: Duration = Duration::from_millis(100);

pub(super) fn is_read_by(statement: &Statement) -> bool {
    (statement.text.to_ascii_lowercase()).contains("information_schema")
}

impl Mysql {
    /// Repeats a query that has given these rows, until they are known to be complete. They are once
    /// each table has been read by one of several queries with the same answer.
    pub(super) async fn complete_catalog(
        &mut self,
        statement: &Statement,
        mut rows: Rows,
        limit: usize,
    ) -> Result<Rows, Error> {
        let started = self.clock.boot();
        let mut unseen = self.skipped_tables().await?;
        while !unseen.is_empty() {
            // In another transaction, the query may have written.
            if self.transaction != Some(Transaction::ReadOnly)
                || self.clock.boot().since(started) >= self.lock_timeout
            {
                let message =
                    "information_schema has left out a table that is locked, as by a migration";
                return Err(Error::of_sqlstate("HY000", message).with_kind(ErrorKind::Conflict));
            }
            self.clock.sleep(POLL).await;
            let again = self.execute(statement, Author::Plugin, limit).await?;
            let mut skipped = self.skipped_tables().await?;
            if again == rows {
                skipped.retain(|table| unseen.contains(table));
            }
            (rows, unseen) = (again, skipped);
        }
        Ok(rows)
    }

    async fn skipped_tables(&mut self) -> Result<Vec<String>, Error> {
        self.is_ready = false;
        let listed = self.connection.fetch_all(warnings::LIST).await;
        let listed = self.settle(listed.map_err(convert))?;
        Ok(warnings::skipped_tables(&listed))
    }
}
