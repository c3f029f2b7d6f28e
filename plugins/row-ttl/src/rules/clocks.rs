//! Decides the time from which a run measures age.
//!
//! The host cannot tell a clock that was set forward while no node ran from downtime. The table's
//! database has a clock of its own, so a row expires only when it is old by both.

use aedile_plugin::sql::Dialect;
use aedile_plugin::{Failure, Host, TimestampMs};

use crate::db::Db;

/// The largest difference that causes no warning.
const TOLERATED_LAG_SECONDS: i64 = 300;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Clocks {
    cluster: TimestampMs,
    database: TimestampMs,
}

impl Clocks {
    pub(crate) fn read(host: &impl Host, db: Db<'_>) -> Result<Self, Failure> {
        Ok(Self {
            cluster: host.now(),
            database: database_time(host, db)?,
        })
    }

    pub(crate) fn earlier(self) -> TimestampMs {
        self.cluster.min(self.database)
    }

    /// How far the database is behind, if that delays expiry noticeably.
    fn notable_lag_seconds(self) -> Option<i64> {
        let lag = self.cluster.saturating_sub(self.database) / 1000;
        (lag > TOLERATED_LAG_SECONDS).then_some(lag)
    }

    pub(crate) fn warn_of_lag(self, host: &impl Host) {
        if let Some(lag) = self.notable_lag_seconds() {
            host.warn(&format!(
                "the clock of the table's database is {lag} s behind the cluster's, so rows expire \
                 by the database's clock; correct the one that is wrong"
            ));
        }
    }
}

/// The time in whole seconds, like the cutoff. No query depends on the session's zone.
fn database_time(host: &impl Host, db: Db<'_>) -> Result<TimestampMs, Failure> {
    let query = match db.dialect {
        Dialect::Postgres => "SELECT floor(extract(epoch FROM current_timestamp))::bigint",
        Dialect::Mysql => "SELECT UNIX_TIMESTAMP()",
        _ => "SELECT unixepoch()",
    };
    let rows = db.query(host, query, ())?;
    let no_row = || Failure::Reject("the database did not return its time".to_owned());
    let seconds: i64 = rows.first().ok_or_else(no_row)?.get_at(0)?;
    Ok(seconds.saturating_mul(1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earlier_clock_counts_and_only_a_long_lag_is_reported() {
        let cluster = 1_000_000;
        for (database, earlier, lag) in [
            (9_000_000, cluster, None),
            (cluster, cluster, None),
            (700_000, 700_000, None),
            (699_000, 699_000, Some(301)),
        ] {
            let clocks = Clocks { cluster, database };
            assert_eq!(clocks.earlier(), earlier);
            assert_eq!(clocks.notable_lag_seconds(), lag);
        }
    }
}
