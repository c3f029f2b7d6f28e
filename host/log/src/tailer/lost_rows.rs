//! Reloads a standalone log that has lost rows.

use std::sync::Arc;
use std::time::Duration;

use aedile_state::{Mode, STANDALONE_KEY};

use super::Tailer;
use crate::applier::Applier;
use crate::losses::{ERA_ENDED, Loss};
use crate::snapshot_reads::SnapshotReads;
use crate::view::LogHealth;
use crate::{LogError, LogErrorKind};

const RETRY_DELAY: Duration = Duration::from_millis(500);

impl Tailer {
    /// Voids everything that relies on the applied rows, and loads the log again. Returns `false` if
    /// the client must stop, which it does with the health `went_back`.
    pub(super) async fn outlive_loss(
        &mut self,
        applier: &mut Applier,
        went_back: LogHealth,
    ) -> bool {
        let noticed = self.clock.unix();
        let applied = applier.view.index;
        self.losses.end_era();
        self.pending.abandon();
        self.check.withdraw();
        tracing::warn!(applied, "{ERA_ENDED}; reloading the log");
        let loading = self.cancel.run_until_cancelled(self.load_survivor(applier));
        let mut fresh = match loading.await {
            Some(Some(fresh)) => fresh,
            Some(None) => {
                self.halt(went_back);
                return false;
            }
            None => return false,
        };
        let rows = applier.journal.replace_with(&fresh.journal);
        fresh.journal = applier.journal.clone();
        // A standby may have replayed the missing rows before it was promoted.
        let is_intact = rows
            .last()
            .is_some_and(|row| has_row(&fresh, applied, row) == Some(true));
        if !is_intact {
            let newest_first = (1..=applied).rev().zip(rows.iter().rev());
            let lost =
                newest_first.take_while(|(index, row)| has_row(&fresh, *index, row) == Some(false));
            self.losses.add(Loss {
                noticed,
                former: applier.view.clone(),
                lost_rows: lost.count(),
                rows,
            });
        }
        self.adopt(applier, fresh);
        tracing::info!(index = applier.view.index, "reloaded the log");
        true
    }

    /// Waits for the database. `None` if its log is unreadable or no longer this cluster's.
    async fn load_survivor(&self, former: &Applier) -> Option<Applier> {
        let since = self.clock.boot();
        let report = |progress: &str| {
            let error = format!("{ERA_ENDED}; {progress}");
            self.health
                .send_replace(LogHealth::Unreachable { since, error });
        };
        report("reloading the log");
        self.until_writes_end().await;
        let mut reads = Some(SnapshotReads::new(self.clock.clone(), &self.options));
        let fresh = loop {
            match self.load_primary(&mut reads).await {
                Ok(fresh) => break fresh,
                Err(error) if error.kind() == LogErrorKind::Content => return None,
                Err(LogError::WrongDialect { .. }) => return None,
                Err(error) => report(&error.to_string()),
            }
            self.clock.sleep(RETRY_DELAY).await;
        };
        let (before, after) = (&former.view.state, &fresh.view.state);
        let is_same_cluster = before.kv_get(STANDALONE_KEY) == after.kv_get(STANDALONE_KEY);
        (is_same_cluster && Mode::of(after).reloads_after_lost_rows()).then_some(fresh)
    }

    /// Waits for the append and the snapshot in progress. Their statements have timeouts.
    async fn until_writes_end(&self) {
        let mut is_sending = self.losses.is_sending.subscribe();
        while *is_sending.borrow_and_update() {
            is_sending.another().await;
        }
        let snapshot = self.snapshots.control.until_idle();
        let _ = self
            .clock
            .timeout(self.options.propose_timeout, snapshot)
            .await;
    }

    /// A read-only server is refused, because it may be a standby that only lags.
    async fn load_primary(&self, reads: &mut Option<SnapshotReads>) -> Result<Applier, LogError> {
        self.store.writable().await?;
        let mut fresh = Applier::new(self.clock.workers(), self.dialect);
        fresh.snapshot_reads = reads.take();
        let loaded = fresh.load(self.store.as_ref(), &self.options).await;
        *reads = fresh.snapshot_reads.take();
        loaded.map(|()| fresh)
    }
}

/// Whether a loaded log has this row. `None` if it no longer has any at that index to compare.
fn has_row(log: &Applier, index: u64, row: &Arc<[u8]>) -> Option<bool> {
    if index > log.view.index {
        return Some(false);
    }
    Some(log.journal.get(index, index)?.first() == Some(row))
}
