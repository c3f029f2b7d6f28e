//! Writes the run history: ticks that did work or failed.
//!
//! Short back-to-back ticks that drain a backlog are merged into one run, which is written when
//! the streak ends, is interrupted or reaches a time limit. A long tick neither waits for the next
//! nor delays those before it.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, UnixMillis};
use aedile_log::internal::record_runs;
use aedile_log::{Log, RunRecord};

use super::{LeaderIdentity, PluginStats, TickResult};
use crate::host::notes::TickRecord;
use crate::model::error::chain;
use crate::model::not_exercised::NotExercised;
use crate::model::outcome::RunOutcome;
use crate::model::reclaimed::Reclaimed;
use crate::model::run_detail::RunDetail;
use crate::model::run_id::RunIdentity;
use crate::model::runs::Run;
use crate::model::trigger::{Items, RunTrigger};
use crate::source::{Canary, LoadedPlugin};

/// Longest streak that one record covers.
const MAX_STREAK: Duration = Duration::from_secs(5);
/// A tick of this length is a run by itself.
const LONG_TICK: Duration = Duration::from_secs(1);
/// How long a plugin waits for its record. After that, it is written in the background.
const WRITE_WAIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Streak {
    began: BootInstant,
    started: UnixMillis,
    ticks: u64,
    items: Items,
    effects: u64,
    reclaimed: Reclaimed,
    cpu_ms: u64,
    requests: u64,
    noted: TickRecord,
    /// The last tick's text, unless it was idle and had none.
    summary: String,
    trigger: Option<RunTrigger>,
    run: Option<RunIdentity>,
    /// Who requested any of the ticks.
    asked: Vec<String>,
    /// The requests that all of the ticks served.
    request_ids: Vec<String>,
    revision: Option<u64>,
    peak_memory: usize,
    log_dropped: u64,
}

impl Streak {
    /// Saturates, because a plugin can report any count.
    fn add(&mut self, ticked: &TickResult) {
        let cpu_ms = u64::try_from(ticked.cpu.as_millis()).unwrap_or(u64::MAX);
        for (sum, more) in [
            (&mut self.ticks, 1),
            (&mut self.log_dropped, ticked.usage.log_dropped),
            (&mut self.effects, ticked.effects),
            (&mut self.cpu_ms, cpu_ms),
            (&mut self.requests, ticked.usage.storage_operations),
        ] {
            *sum = sum.saturating_add(more);
        }
        if ticked.end.failure.is_some() || !ticked.end.text.is_empty() {
            self.summary.clone_from(&ticked.end.text);
        }
        self.items.add(ticked.items());
        self.peak_memory = self.peak_memory.max(ticked.peak_memory);
        self.reclaimed += ticked.reclaimed;
        self.noted.add(&ticked.noted);
        let new: Vec<_> = ticked
            .asked
            .iter()
            .filter(|who| !self.asked.contains(who))
            .cloned()
            .collect();
        self.asked.extend(new);
    }
}

/// Writes the runs of one plugin.
#[derive(Debug)]
pub(super) struct RunRecorder {
    log: Log,
    clock: SharedClock,
    identity: Arc<LeaderIdentity>,
    stats: Arc<PluginStats>,
    /// The unwritten ticks, and the record of the last of them.
    streak: Option<(Streak, RunRecord)>,
}

impl RunRecorder {
    pub(crate) fn new(
        log: Log,
        clock: SharedClock,
        identity: Arc<LeaderIdentity>,
        stats: Arc<PluginStats>,
    ) -> Self {
        Self {
            log,
            clock,
            identity,
            stats,
            streak: None,
        }
    }

    /// Adds a tick to the streak. If that completes a run, writes and returns it.
    pub(crate) async fn note(&mut self, loaded: &LoadedPlugin, ticked: &TickResult) -> Option<Run> {
        if self.streak.as_ref().is_some_and(|(streak, _)| {
            streak.request_ids != ticked.requests || streak.run != ticked.run
        }) {
            self.flush().await;
        }
        if self.streak.is_none() && !ticked.should_record() {
            return None;
        }
        let mut streak = match self.streak.take() {
            Some((streak, _)) => streak,
            None => Streak {
                began: self.clock.boot(),
                started: ticked.started,
                revision: loaded.revision,
                trigger: ticked.trigger,
                run: ticked.run.clone(),
                request_ids: ticked.requests.clone(),
                ..Streak::default()
            },
        };
        streak.add(ticked);
        let is_long =
            ticked.took >= LONG_TICK || self.clock.boot().since(streak.began) >= MAX_STREAK;
        let record = RunRecord {
            outcome: ticked.end.outcome.to_string(),
            ..self.record(loaded)
        };
        self.streak = Some((streak, record));
        if ticked.status().is_under_way() && !is_long {
            return None;
        }
        self.flush().await
    }

    /// Whether the last tick has made progress on this run, which is not yet in the history.
    pub(super) fn is_under_way(&self, run: &RunIdentity) -> bool {
        let unwritten = self.streak.as_ref();
        let current = unwritten.and_then(|(streak, _)| streak.run.as_ref());
        current.is_some_and(|current| current.id == run.id)
    }

    /// Awaits a tick. If it turns out to be long, the ticks before it are written meanwhile.
    pub(super) async fn during<T>(&mut self, mut tick: Pin<&mut impl Future<Output = T>>) -> T {
        if self.streak.is_none() {
            return tick.await;
        }
        match self.clock.timeout(LONG_TICK, &mut tick).await {
            Ok(ticked) => ticked,
            Err(_) => tokio::join!(tick, self.flush()).0,
        }
    }

    /// Writes and returns the streak, if there is one.
    pub(super) async fn flush(&mut self) -> Option<Run> {
        let (streak, record) = self.streak.take()?;
        let detail = RunDetail {
            scheduled_at: streak.run.as_ref().and_then(|run| run.scheduled_at),
            run_id: streak.run.map(|run| run.id),
            ticks: streak.ticks,
            trigger: streak.trigger,
            done: streak.items.done,
            failed: streak.items.failed,
            effects: streak.effects,
            reclaimed: Some(streak.reclaimed),
            cpu_ms: streak.cpu_ms,
            storage_requests: streak.requests,
            peak_memory: streak.peak_memory as u64,
            log_dropped: streak.log_dropped,
            requests: (!streak.asked.is_empty()).then_some(streak.request_ids),
            asked_by: streak.asked,
            revision: streak.revision,
            ..streak.noted.into_detail()
        };
        let record = RunRecord {
            started: streak.started,
            summary: streak.summary,
            detail: serde_json::json!(detail),
            ..record
        };
        let run = Run::new(&record);
        self.write(record).await;
        Some(run)
    }

    /// Records a canary's differences or its final result.
    pub(crate) async fn canary(
        &self,
        canary: &Canary,
        outcome: RunOutcome,
        summary: String,
        not_exercised: &[NotExercised],
    ) {
        let loaded = &canary.loaded;
        let detail = RunDetail {
            revision: Some(canary.revision),
            trigger: Some(RunTrigger::Canary),
            not_exercised: not_exercised.to_vec(),
            ..RunDetail::default()
        };
        self.write_event(loaded, outcome, summary, &detail).await;
    }

    /// Records the [end](RunDetail::of_end) of a run that has not succeeded.
    pub(super) async fn given_up(
        &self,
        loaded: &LoadedPlugin,
        outcome: RunOutcome,
        summary: String,
        mut detail: RunDetail,
    ) {
        detail.revision = loaded.revision;
        self.write_event(loaded, outcome, summary, &detail).await;
    }

    /// Writes an entry that has no live ticks.
    async fn write_event(
        &self,
        loaded: &LoadedPlugin,
        outcome: RunOutcome,
        summary: String,
        detail: &RunDetail,
    ) {
        let record = RunRecord {
            outcome: outcome.to_string(),
            summary,
            detail: serde_json::json!(detail),
            ..self.record(loaded)
        };
        self.write(record).await;
    }

    fn record(&self, loaded: &LoadedPlugin) -> RunRecord {
        let now = self.clock.unix();
        RunRecord {
            id: 0,
            plugin: loaded.name().to_owned(),
            version: loaded.manifest().version.to_string(),
            digest: loaded.plugin.digest().to_owned(),
            node: self.identity.node.clone(),
            epoch: self.identity.epoch,
            started: now,
            ended: now,
            outcome: String::new(),
            summary: String::new(),
            detail: serde_json::Value::Null,
        }
    }

    async fn write(&self, record: RunRecord) {
        self.stats.record_run(record.clone());
        let plugin = record.plugin.clone();
        let write = record_runs(&self.log, vec![record]);
        if let Ok(Err(error)) = self.clock.timeout(WRITE_WAIT, write).await {
            tracing::warn!(plugin, error = %chain(&error), "failed to record a run");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_streak_remembers_who_requested_its_first_tick() {
        let mut streak = Streak::default();
        let mut requested = TickResult::for_test("", None, false);
        requested.asked.push("ci".to_owned());
        streak.add(&requested);
        streak.add(&TickResult::for_test("", None, false));
        assert_eq!(streak.asked, ["ci"]);
    }

    #[test]
    fn streak_totals_saturate() {
        let mut streak = Streak::default();
        let mut ticked = TickResult::for_test("", None, false);
        ticked.done = u64::MAX;
        ticked.failed = u64::MAX;
        ticked.effects = 1;
        for _ in 0..2 {
            streak.add(&ticked);
        }
        assert_eq!(
            (streak.items.done, streak.items.failed),
            (u64::MAX, u64::MAX)
        );
        assert_eq!((streak.ticks, streak.effects), (2, 2));
    }

    #[test]
    fn an_idle_last_tick_keeps_the_summary_of_the_work_before_it() {
        let mut streak = Streak::default();
        for summary in ["copied 100", "copied 7", ""] {
            let mut ticked = TickResult::for_test(summary, None, false);
            // Even the idle tick belongs in the history, as a poller's does.
            ticked.asked.push("operator".to_owned());
            streak.add(&ticked);
        }
        assert_eq!((streak.ticks, streak.summary.as_str()), (3, "copied 7"));
    }
}
