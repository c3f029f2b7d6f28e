//! The [`HistoryStore`] implementation shared by all SQL backends.

mod index;
mod statements;

use async_trait::async_trait;
use sqlx::{AssertSqlSafe, ColumnIndex, Database, Decode, Encode, Executor, Row as _, Type};

use self::statements::Sql;
use super::common::{Dialect, change, encode_statement, fetch_rows};
use super::pool::{run_idempotent, run_once};
use super::rows;
use super::statement::Value;
use crate::history::HistoryStore;
use crate::history::index::IndexState;
use crate::history::query::HistoryQuery;
use crate::{LogError, RunRecord};

#[async_trait]
impl<S> HistoryStore for S
where
    S: Dialect,
    for<'c> &'c mut <S::Driver as Database>::Connection: Executor<'c, Database = S::Driver>,
    usize: ColumnIndex<<S::Driver as Database>::Row>,
    &'static str: ColumnIndex<<S::Driver as Database>::Row>,
    for<'v> i64: Encode<'v, S::Driver> + Decode<'v, S::Driver> + Type<S::Driver>,
    for<'v> String: Encode<'v, S::Driver> + Decode<'v, S::Driver> + Type<S::Driver>,
    for<'v> Vec<u8>: Encode<'v, S::Driver> + Type<S::Driver>,
{
    async fn insert(&self, records: &[&RunRecord]) -> Result<(), LogError> {
        let sql = Sql::insert(S::BACKEND, records);
        self.fits("recording a run", sql.bytes()).await?;
        change!(
            self.history_client,
            small,
            "recording a run",
            &sql.text,
            &sql.values
        );
        Ok(())
    }

    async fn select(
        &self,
        query: HistoryQuery<'_>,
        limit: usize,
    ) -> Result<Vec<RunRecord>, LogError> {
        let sql = Sql::select(S::BACKEND, query, limit);
        let found = if query.is_search() {
            fetch_rows!(self, snapshot, &sql.text, &sql.values)
        } else {
            fetch_rows!(self, small, &sql.text, &sql.values)
        };
        found
            .and_then(|found| found.iter().map(rows::run).collect())
            .map_err(self.client().fail("accessing the run history"))
    }

    async fn surplus(&self, name: &str) -> Result<Vec<i64>, LogError> {
        let sql = Sql::surplus(S::BACKEND, name);
        fetch_rows!(self, fetch, &sql.text, &sql.values)
            .and_then(|found| found.iter().map(|row| row.try_get(0)).collect())
            .map_err(self.client().fail("accessing the run history"))
    }

    async fn delete(&self, ids: &[i64]) -> Result<u64, LogError> {
        let sql = Sql::delete(S::BACKEND, ids);
        Ok(change!(
            self.history_client,
            small,
            "pruning runs",
            &sql.text,
            &sql.values
        ))
    }

    async fn index_state(&self) -> Result<IndexState, LogError> {
        fetch_rows!(self, small, &index::findings(S::BACKEND), &[])
            .and_then(|found| found.iter().map(|row| row.try_get(0)).collect())
            .map(|findings: Vec<String>| index::state(&findings))
            .map_err(self.client().fail("reading the schema"))
    }

    async fn build_index(&self) -> Result<(), LogError> {
        const WHAT: &str = "indexing the run history";
        let client = self.client();
        let pool = &client.pool;
        // The build may take long and changes its session, so the pool gives the connection up.
        let mut connection = pool.checkout().await?.detach();
        let built = async {
            if pool.settings().is_none() {
                let claim = connection.fetch_all(AssertSqlSafe(index::claim(S::BACKEND)));
                let claimed = pool.with_timeout(client.timeouts.small, claim).await;
                if claimed.map_err(client.fail(WHAT))?.is_empty() {
                    return Ok(());
                }
            }
            for statement in self.index_state().await?.remedy(S::BACKEND) {
                let step = connection.execute(AssertSqlSafe(statement));
                let done = pool.with_timeout(index::BUILD_TIMEOUT, step).await;
                done.map_err(client.fail(WHAT))?;
            }
            Ok(())
        };
        let built = built.await;
        pool.close_connection(connection).await;
        built
    }
}
