//! An application that updates rows across the table on a fixed schedule.

use std::f64::consts::GOLDEN_RATIO;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, UnixMillis};
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use tokio::sync::watch;

use super::table::{NAME, Table};
use super::{Setup, Span};
use crate::Samples;

const PERIOD_MILLIS: u32 = 10;
const PERIOD: Duration = Duration::from_millis(PERIOD_MILLIS as u64);

struct Update {
    due: UnixMillis,
    latency: Duration,
}

/// The latencies, in milliseconds, of the updates that are due during the span that `work` returns.
pub(super) async fn latencies_during(
    setup: &Setup<'_>,
    table: Table,
    work: impl Future<Output = anyhow::Result<Span>>,
) -> anyhow::Result<Samples> {
    let clock = &setup.context.clock;
    let mut writer = Writer {
        connection: PgConnection::connect(&setup.server.url()).await?,
        clock: clock.clone(),
        rows: table.rows,
    };
    // This prepares the statement.
    writer.update(0).await?;
    let (end, ended) = watch::channel(None);
    // A task of its own keeps to the schedule while `work` blocks.
    let writing = tokio::spawn(writer.run((clock.boot(), clock.unix()), ended));
    let span = work.await;
    end.send_replace(Some(clock.boot()));
    let (span, updates) = (span?, writing.await??);

    // The update just before the start can be in flight, and gives the shortest span a sample.
    let window = UnixMillis(span.started.0 - i64::from(PERIOD_MILLIS))..=span.ended;
    let during = updates.iter().filter(|update| window.contains(&update.due));
    Ok(during
        .map(|update| update.latency.as_secs_f64() * 1e3)
        .collect())
}

struct Writer {
    connection: PgConnection,
    clock: SharedClock,
    rows: usize,
}

impl Writer {
    /// Sends every update that is due before the end, however late it is.
    async fn run(
        mut self,
        (start, unix_start): (BootInstant, UnixMillis),
        end: watch::Receiver<Option<BootInstant>>,
    ) -> anyhow::Result<Vec<Update>> {
        let mut updates = Vec::new();
        for number in 0.. {
            let due = start + PERIOD * number;
            if end.borrow().is_some_and(|end| end < due) {
                break;
            }
            self.clock.sleep_until(due).await;
            self.update(number).await?;
            updates.push(Update {
                due: UnixMillis(unix_start.0 + i64::from(number * PERIOD_MILLIS)),
                latency: self.clock.boot().since(due),
            });
        }
        self.connection.close().await?;
        Ok(updates)
    }

    /// Leaves the row's time alone, so that the same rows expire as without a writer.
    async fn update(&mut self, number: u32) -> sqlx::Result<()> {
        // The fractional parts of these multiples are spread evenly, however few there are.
        let key = (f64::from(number) * GOLDEN_RATIO).fract() * self.rows as f64;
        let update = format!("UPDATE {NAME} SET hits = hits + 1 WHERE id = $1");
        let update = sqlx::query(AssertSqlSafe(update)).bind(key as i64);
        update.execute(&mut self.connection).await.map(drop)
    }
}
