//! Converts instants between UTC and the session's time zone.

use super::Mysql;
use crate::driver::OWN_RESULT_BYTES;
use crate::foresight::reads_diagnostics;
use crate::value::sql_date_time;
use crate::{Error, Rows, Statement, Value};

/// The arguments of `CONVERT_TZ` for parameters.
const FROM_UTC: &str = "'+00:00', @@time_zone";
/// The same for results.
const TO_UTC: &str = "@@time_zone, '+00:00'";
/// How many instants one query converts.
const CONVERSION_BATCH: usize = 500;

impl Mysql {
    pub(super) async fn convert_parameters(&mut self, values: &mut [Value]) -> Result<(), Error> {
        self.convert_zone(instants(values), FROM_UTC).await
    }

    pub(super) async fn convert_result(&mut self, result: &mut Rows) -> Result<(), Error> {
        self.convert_zone(instants(result.rows.iter_mut().flatten()), TO_UTC)
            .await
    }

    /// Converts instants on the server, which alone knows the rules of the session's time zone.
    async fn convert_zone(
        &mut self,
        mut instants: Vec<&mut String>,
        zones: &str,
    ) -> Result<(), Error> {
        for batch in instants.chunks_mut(CONVERSION_BATCH) {
            self.read_warnings().await?;
            // The texts are canonical, so they need no escaping.
            let calls: Vec<_> = (batch.iter())
                .map(|time| {
                    format!(
                        "CAST(CONVERT_TZ('{}', {zones}) AS CHAR) t",
                        sql_date_time(time)
                    )
                })
                .collect();
            let query = format!("SELECT {}", calls.join(", "));
            let converted = self.fetch(&query, None, OWN_RESULT_BYTES).await?;
            for (column, time) in batch.iter_mut().enumerate() {
                let text = converted.text(column).unwrap_or_default();
                let parsed: jiff::civil::DateTime = (text.parse()).map_err(|_| {
                    Error::of_sqlstate("22008", "a time is out of the server's range")
                })?;
                **time = format!("{parsed}Z");
            }
        }
        Ok(())
    }
}

/// Refuses a statement that would take the conversion of its parameters for the previous statement.
pub(super) fn check_parameters(statement: &Statement) -> Result<(), Error> {
    let is_instant = |value: &Value| matches!(value, Value::Instant(_));
    if statement.parameters.iter().any(is_instant) && reads_diagnostics(&statement.text) {
        return Err(Error::unsupported(
            "a statement with a time as its parameter cannot read the previous statement's \
             count; keep that first, as in SET @count = ROW_COUNT()",
        ));
    }
    Ok(())
}

fn instants<'a>(values: impl IntoIterator<Item = &'a mut Value>) -> Vec<&'a mut String> {
    let instants = values.into_iter().filter_map(|value| match value {
        Value::Instant(text) => Some(text),
        _ => None,
    });
    instants.collect()
}
