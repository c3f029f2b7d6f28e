//! The [`HealthStore`] implementation shared by all SQL backends.

use async_trait::async_trait;
use sqlx::{ColumnIndex, Database, Decode, Encode, Executor, Row as _, Type};

use super::common::{Dialect, change, encode_statement, fetch_rows};
use super::pool::{run_idempotent, run_once};
use super::statement::Value;
use crate::health::{HealthRow, HealthRows, HealthStore};
use crate::{Backend, LogError};

#[async_trait]
impl<S> HealthStore for S
where
    S: Dialect,
    for<'c> &'c mut <S::Driver as Database>::Connection: Executor<'c, Database = S::Driver>,
    usize: ColumnIndex<<S::Driver as Database>::Row>,
    for<'v> i64: Encode<'v, S::Driver> + Decode<'v, S::Driver> + Type<S::Driver>,
    for<'v> String: Encode<'v, S::Driver> + Decode<'v, S::Driver> + Type<S::Driver>,
    for<'v> Vec<u8>: Encode<'v, S::Driver> + Type<S::Driver>,
{
    async fn rows(&self, selection: HealthRows<'_>) -> Result<Vec<HealthRow>, LogError> {
        let (sql, value) = match selection {
            HealthRows::ChangedFrom(serial) => (
                "SELECT plugin, serial, CASE WHEN serial >= $1 THEN facts ELSE '' END FROM aedile_health",
                serial.into(),
            ),
            HealthRows::Of(plugin) => (
                "SELECT plugin, serial, facts FROM aedile_health WHERE plugin = $1",
                Value::Text(plugin.to_owned()),
            ),
        };
        let decode = |row: &<S::Driver as Database>::Row| {
            Ok(HealthRow::new(
                row.try_get(0)?,
                row.try_get(1)?,
                row.try_get(2)?,
            ))
        };
        fetch_rows!(self, fetch, sql, &[value])
            .and_then(|found| found.iter().map(decode).collect())
            .map_err(self.client().fail("reading the jobs' health"))
    }

    async fn put(&self, rows: &[HealthRow]) -> Result<(), LogError> {
        let values: Vec<_> = rows
            .iter()
            .cloned()
            .flat_map(|row| {
                [
                    Value::Text(row.plugin),
                    row.serial.into(),
                    Value::Text(row.facts),
                ]
            })
            .collect();
        let sql = upsert(S::BACKEND, rows.len());
        change!(
            self.history_client,
            small,
            "storing the jobs' health",
            &sql,
            &values
        );
        Ok(())
    }

    async fn remove(&self, plugin: &str, serial: i64) -> Result<(), LogError> {
        const SQL: &str = "DELETE FROM aedile_health WHERE plugin = $1 AND serial = $2";
        let values = [Value::Text(plugin.to_owned()), serial.into()];
        change!(
            self.history_client,
            small,
            "deleting a job's health",
            SQL,
            &values
        );
        Ok(())
    }
}

fn upsert(backend: Backend, rows: usize) -> String {
    let tuple = |first: usize| format!("(${first}, ${}, ${})", first + 1, first + 2);
    let tuples = (1..)
        .step_by(3)
        .take(rows)
        .map(tuple)
        .collect::<Vec<_>>()
        .join(", ");
    let if_newer = match backend {
        Backend::Sqlite | Backend::Postgres => {
            "ON CONFLICT (plugin) DO UPDATE SET serial = excluded.serial, facts = excluded.facts \
             WHERE excluded.serial > aedile_health.serial"
        }
        // An assignment sees those before it, so `serial` comes last.
        Backend::Mariadb => {
            "ON DUPLICATE KEY UPDATE facts = IF(VALUES(serial) > serial, VALUES(facts), facts), \
             serial = GREATEST(serial, VALUES(serial))"
        }
    };
    format!("INSERT INTO aedile_health (plugin, serial, facts) VALUES {tuples} {if_newer}")
}
