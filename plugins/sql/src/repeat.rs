//! Repeats the statements in batches until one changes no row.

use std::time::Duration;

use aedile_plugin::{Failure, Host, Report, sql};
use aedile_turns::{SLEEP, Stopwatch, Turns};
use serde::{Deserialize, Serialize};

use crate::outcome::{may_be_migration, probe};
use crate::results::Count;
use crate::run::Run;
use crate::{Config, Failed, count, execute_all};

const PROGRESS_KEY: &str = "batches";

/// A tick starts no batch after this time, so that its progress is recorded.
const TICK_LENGTH: Duration = Duration::from_secs(10);

/// What a run's earlier ticks have done. Losing it only postpones the limit, and lowers the count.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Progress {
    run: String,
    /// Those that count for `max-batches`.
    batches: u64,
    #[serde(default)]
    rows: u64,
}

/// Why a tick starts no further batch.
enum End {
    Unchanged,
    OutOfTime,
    Limit,
    Failed(sql::Error),
}

/// The pauses in which the application can write to a SQLite file.
struct Rests<'a> {
    database: sql::Database<'a>,
    turns: Turns,
    /// Unknown until the first pause is due.
    is_sqlite: Option<bool>,
}

impl<'a> Rests<'a> {
    fn new(host: &impl Host, database: sql::Database<'a>) -> Self {
        Self {
            database,
            turns: Turns::start(host),
            is_sqlite: None,
        }
    }

    fn after_batch(&mut self, host: &mut impl Host, took: Duration) -> Result<(), sql::Error> {
        let rest = self.turns.rest_after(host, took);
        if !rest.is_zero() && self.is_sqlite(host)? {
            (self.database).autocommit(host, SLEEP, [rest.as_secs_f64()])?;
        }
        Ok(())
    }

    fn is_sqlite(&mut self, host: &mut impl Host) -> Result<bool, sql::Error> {
        if let Some(known) = self.is_sqlite {
            return Ok(known);
        }
        let is_sqlite = probe(host, self.database)? == sql::Dialect::Sqlite;
        Ok(*self.is_sqlite.insert(is_sqlite))
    }
}

pub(crate) fn until_unchanged(
    host: &mut impl Host,
    config: &Config,
    current: &Run,
) -> Result<Report, Failed> {
    let run = current.id.clone();
    let stored = host.get_json::<Progress>(PROGRESS_KEY).ok().flatten();
    let earlier = (stored.filter(|progress| progress.run == run)).unwrap_or_default();
    let totals = host.run_totals();
    // Every batch gets at least three quarters of the wall limit.
    let wall = host.wall_left();
    let reserve = wall - TICK_LENGTH.min(wall / 4);

    let database = sql::database(&config.database);
    let mut rests = Rests::new(host, database);
    let (mut batches, mut rows) = (0_u64, earlier.rows);
    let end = loop {
        let stopwatch = Stopwatch::start(host);
        let batch = database.transaction(host, |transaction| {
            execute_all(config, current, |text, values| {
                transaction.execute_returning(text, values)
            })
        });
        match batch {
            Err(error) => break End::Failed(error),
            Ok(0) => break End::Unchanged,
            Ok(changed) => (batches, rows) = (batches + 1, rows + changed),
        }
        if earlier.batches.saturating_add(batches) > config.max_batches() {
            break End::Limit;
        }
        let took = stopwatch.elapsed(host);
        if let Err(error) = rests.after_batch(host, took) {
            break End::Failed(error);
        }
        if host.should_stop() || host.wall_left() < reserve {
            break End::OutOfTime;
        }
    };

    let all_batches = totals.done.max(earlier.batches).saturating_add(batches);
    let summary = match Count::of(config).given(totals).describe(rows) {
        Some(rows) => format!(
            "changed {rows} in {}",
            count(all_batches, "batch", "batches")
        ),
        None if totals.at_least => {
            "found no row to change; an interrupted attempt may have changed some".to_owned()
        }
        None => {
            "ran 1 batch, and did not repeat it: the database reported no changed rows".to_owned()
        }
    };
    let more = match end {
        End::Unchanged => false,
        End::OutOfTime => true,
        // A tick that has made progress does not use up one of the run's attempts.
        End::Failed(error) if batches > 0 && (error.is_temporary() || may_be_migration(&error)) => {
            host.warn(&format!("a batch failed and will be repeated: {error}"));
            true
        }
        End::Failed(error) => return Err(error.into()),
        End::Limit => {
            // Without `attempts`, this run is tried again, and must not fail at once.
            host.set_json(
                PROGRESS_KEY,
                &Progress {
                    run,
                    batches: 0,
                    rows,
                },
            )?;
            return Err(Failure::Reject(format!(
                "the statements still change rows after {} batches; make sure that they skip the \
                 rows that are done, or raise `max-batches`",
                config.max_batches()
            ))
            .into());
        }
    };
    if more {
        let batches = earlier.batches.saturating_add(batches);
        host.set_json(PROGRESS_KEY, &Progress { run, batches, rows })?;
    }
    Ok(Report {
        summary,
        // The batch that changed nothing counts too, so that the run is recorded.
        done: batches + u64::from(!more),
        failed: 0,
        more,
    })
}
