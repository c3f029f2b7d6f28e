//! A writer that keeps a log busy the way a PicoMQ node does.

use std::time::Duration;

use aedile_state::codec;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{clock, put};
use crate::databases::Raw;

/// Inserts rows after the last one it knows, and reads the last index after a conflict.
#[derive(Debug)]
pub struct BusyWriter {
    stop: CancellationToken,
    task: AbortOnDropHandle<Result<usize, sqlx::Error>>,
}

impl BusyWriter {
    /// Starts writing one row per `interval`, catching up after delays. With `snapshot_every`,
    /// it stores a snapshot after that many of its rows and truncates the whole log.
    pub fn start(mut raw: Raw, interval: Duration, snapshot_every: Option<usize>) -> Self {
        let stop = CancellationToken::new();
        let stopped = stop.clone();
        let task = tokio::spawn(async move {
            let clock = clock();
            let (mut last, mut written, mut due) = (raw.last().await?, 0_usize, clock.boot());
            while !stopped.is_cancelled() {
                let row = codec::encode_batch(&[put("/busy", &written.to_string())]);
                while !raw
                    .append(last + 1, &row)
                    .await
                    .or_else(deadlock_as_conflict)?
                {
                    last = raw.last().await?;
                }
                (last, written, due) = (last + 1, written + 1, due + interval);
                if snapshot_every.is_some_and(|every| written.is_multiple_of(every)) {
                    let log = raw.read().await?;
                    assert_eq!(log.hole(), None, "a gap was visible");
                    last = log.last();
                    raw.store_snapshot(last, &log.state().0.encode_snapshot())
                        .await?;
                    raw.truncate(last).await?;
                }
                if clock.boot() < due {
                    clock.sleep_until(due).await;
                }
            }
            Ok(written)
        });
        Self {
            stop,
            task: AbortOnDropHandle::new(task),
        }
    }

    /// Stops the writer and returns the number of rows that it wrote.
    ///
    /// # Errors
    /// One of its statements failed.
    ///
    /// # Panics
    /// It found a gap in the log.
    pub async fn stop(self) -> Result<usize, sqlx::Error> {
        self.stop.cancel();
        self.task.await.expect("the writer panicked")
    }
}

/// InnoDB aborts one of two inserts that waited for a row that was then withdrawn.
pub fn deadlock_as_conflict(error: sqlx::Error) -> Result<bool, sqlx::Error> {
    let code = error.as_database_error().and_then(|error| error.code());
    if code.as_deref() == Some("40001") {
        Ok(false)
    } else {
        Err(error)
    }
}
