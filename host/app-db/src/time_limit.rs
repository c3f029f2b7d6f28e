//! A statement's own time limit, for the databases that cannot set one for a transaction.

use std::time::Duration;

use aedile_clock::SharedClock;

use crate::driver::Connection;
use crate::limits::unless_zero;
use crate::rules::Kind;
use crate::{Error, Rows, Statement};

/// The limit of a statement that ends with a comment such as `/* time limit 3000 ms */`.
pub(crate) fn time_limit(text: &str) -> Option<Duration> {
    let (_, number) = text.strip_suffix(" ms */")?.rsplit_once("/* time limit ")?;
    unless_zero(number.parse().ok()?)
}

/// Runs a statement, and interrupts it at its limit. It still waits for the database's answer, so
/// the session remains usable, and the outcome is known.
pub(crate) async fn run(
    connection: &mut dyn Connection,
    (statement, kind): (&Statement, Kind),
    result_bytes: usize,
    clock: &SharedClock,
) -> Result<Rows, Error> {
    let limit = time_limit(&statement.text).and_then(|time| Some((time, connection.interrupt()?)));
    let mut running = connection.run(statement, kind, result_bytes);
    if let Some((time, interrupt)) = limit {
        match clock.timeout(time, &mut running).await {
            Ok(result) => return result,
            Err(_) => interrupt.await,
        }
    }
    running.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_final_comment_sets_a_limit() {
        let limit = time_limit("DELETE FROM t /* time limit 1500 ms */");
        assert_eq!(limit, Some(Duration::from_millis(1500)));
        for text in [
            "SELECT '/* time limit 1 ms */'",
            "SELECT '/* time limit 1' /* ms */",
            "SELECT 1 /* time limit -1 ms */",
        ] {
            assert_eq!(time_limit(text), None, "{text}");
        }
    }
}
