//! The task that keeps a [`HealthCache`] and the table `aedile_health` in step.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::mem::take;
use std::time::Duration;

use aedile_control::model::error::chain;
use aedile_control::status::job_health::facts::{Event, RECENT_RUNS, Urgency};
use aedile_log::{HealthRow, HealthRows, HealthTable, LogError, RowKind, RunHistory};

use super::entry::CachedFacts;
use super::{HealthCache, MAX_FAILURES};

/// The time between periodic writes.
const PERIOD: Duration = Duration::from_secs(50);
/// The pause after a round. Changes within it share a statement.
const PAUSE: Duration = Duration::from_millis(20);
/// The pause after a failed round grows by this much with each failure, up to a limit.
const RETRY_STEP: Duration = Duration::from_millis(500);
const MAX_PAUSE: Duration = Duration::from_secs(10);
/// How long one round reads the history of jobs that have no row.
const HISTORY_TIME: Duration = Duration::from_secs(1);

impl HealthCache {
    /// Reads and writes the table for as long as the future is polled.
    pub(crate) async fn sync(&self) -> Infallible {
        let mut table = HealthTable::new(self.log.clone());
        let mut awaited = self.awaited.subscribe();
        let mut period_ends = self.clock.boot() + PERIOD;
        loop {
            if period_ends <= self.clock.boot() {
                period_ends = self.clock.boot() + PERIOD;
                self.end_period(&table).await;
            }
            let (round, pause) = Box::pin(self.round(&mut table)).await;
            let woken = async {
                self.clock.sleep(pause).await;
                self.wake.notified().await;
            };
            tokio::select! {
                biased;
                _ = async { awaited.wait_for(|awaited| *awaited > round).await.is_ok() } => {}
                () = woken => {}
                () = self.clock.sleep_until(period_ends) => {}
            }
        }
    }

    /// Returns the round's number, and the pause before the next.
    async fn round(&self, table: &mut HealthTable) -> (u64, Duration) {
        let (round, reads, flushes) = {
            let mut inner = self.inner();
            inner.rounds += 1;
            (
                inner.rounds,
                take(&mut inner.wants_read),
                take(&mut inner.wants_flush),
            )
        };
        let result = async {
            if reads {
                self.read(table, round).await?;
                self.end_takeovers(round).await;
            }
            let urgency = if flushes {
                Urgency::Periodic
            } else {
                Urgency::Immediate
            };
            self.write(table, urgency).await
        };
        let result = result.await;
        let mut inner = self.inner();
        match result {
            Ok(()) => inner.failures = 0,
            Err(error) => {
                inner.failures = inner.failures.saturating_add(1);
                inner.wants_read |= reads;
                inner.wants_flush |= flushes;
                self.wake.notify_one();
                if inner.failures == MAX_FAILURES {
                    tracing::warn!(
                        error = chain(&error),
                        "cannot use the table aedile_health; retrying"
                    );
                }
            }
        }
        self.ended.send_replace(round);
        let pause = RETRY_STEP.saturating_mul(inner.failures);
        (round, pause.clamp(PAUSE, MAX_PAUSE))
    }

    /// Downloads the rows that have changed.
    async fn read(&self, table: &mut HealthTable, round: u64) -> Result<(), LogError> {
        let mut rows = table.read(HealthRows::ChangedFrom(i64::MAX)).await?;
        let is_news = |row: &&HealthRow| {
            (self.inner().entries.get(&row.plugin)).is_none_or(|entry| entry.is_news(row.serial))
        };
        if let Some(from) = rows.iter().filter(is_news).map(|row| row.serial).min() {
            rows = table.read(HealthRows::ChangedFrom(from)).await?;
        }
        let (view, mut inner) = (self.log.view(), self.inner());
        for row in rows.iter().filter(|row| !row.facts.is_empty()) {
            let entry = inner.entries.entry(row.plugin.clone()).or_default();
            if entry.is_news(row.serial) {
                entry.merge(&view.state, row);
            }
        }
        let listed = BTreeSet::from_iter(rows.iter().map(|row| &row.plugin));
        inner.entries.retain(|job, entry| {
            if !listed.contains(job) && entry.stored.take().is_some() && entry.is_led() {
                entry.unsaved = Urgency::Immediate;
            }
            listed.contains(job) || entry.owner.is_some() || entry.unsaved != Urgency::None
        });
        inner.last_read = round;
        Ok(())
    }

    /// Ends the takeovers that this round has read for.
    async fn end_takeovers(&self, round: u64) {
        let is_read = |entry: &CachedFacts| {
            entry
                .takeover
                .as_ref()
                .is_some_and(|takeover| takeover.round <= round)
        };
        let mut with_gap = Vec::new();
        for (job, entry) in self
            .inner()
            .entries
            .iter_mut()
            .filter(|(_, entry)| is_read(entry))
        {
            if entry
                .takeover
                .take_if(|takeover| !takeover.base.have_gap(takeover.completed))
                .is_none()
            {
                with_gap.push(job.clone());
            }
        }
        let (records, deadline) = (self.log.records(), self.clock.boot() + HISTORY_TIME);
        for job in with_gap {
            if deadline <= self.clock.boot() {
                self.inner().wants_read = true;
                return self.wake.notify_one();
            }
            let query =
                RunHistory::Records(&records).newest(RowKind::Runs(Some(&job)).all(), RECENT_RUNS);
            // A node also works without access to the history.
            let runs = query.await.unwrap_or_default();
            if let Some(entry) = self
                .inner()
                .entries
                .get_mut(&job)
                .filter(|entry| is_read(entry))
            {
                entry.fill_gap(&self.log.view().state, &job, runs, self.now());
            }
        }
    }

    async fn write(&self, table: &mut HealthTable, urgency: Urgency) -> Result<(), LogError> {
        let mut rows = Vec::new();
        for (job, entry) in &mut self.inner().entries {
            if let Some(row) = entry.row(job, urgency) {
                entry.unsaved = Urgency::None;
                rows.push(row);
            }
        }
        let written = table.write(&rows).await;
        let mut inner = self.inner();
        for row in rows {
            match (inner.entries.get_mut(&row.plugin), &written) {
                (Some(entry), Ok(())) => entry.stored = Some(row.serial),
                (Some(entry), Err(_)) => entry.unsaved = Urgency::Immediate,
                (None, _) => {}
            }
        }
        written
    }

    /// Makes all changes due, notes the ticks in progress, and deletes the rows of removed jobs.
    async fn end_period(&self, table: &HealthTable) {
        let mut garbage = Vec::new();
        {
            let (view, mut inner) = (self.log.view(), self.inner());
            inner.wants_flush = true;
            // A follower's view can be far behind.
            let leads = inner.entries.values().any(CachedFacts::is_led);
            inner.entries.retain(|job, entry| {
                if entry.is_ticking() {
                    self.apply(job, entry, Event::Active);
                }
                let is_garbage = leads && entry.is_garbage(&view.state, job);
                garbage.extend(
                    entry
                        .stored
                        .filter(|_| is_garbage)
                        .map(|serial| (job.clone(), serial)),
                );
                !is_garbage
            });
        }
        for (job, serial) in garbage {
            if let Err(error) = table.delete(&job, serial).await {
                // The next read brings the remaining rows back.
                return tracing::debug!(job, %error, "failed to delete a removed job's health");
            }
        }
    }
}
