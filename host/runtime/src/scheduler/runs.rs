//! Writes the run history: ticks that did work or failed.
//!
//! Back-to-back ticks that drain a backlog are merged into one run, which is written when
//! the streak ends or reaches a time limit.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, UnixMillis};
use aedile_log::{Log, RunRecord};

use super::{LeaderIdentity, PluginHealthRegistry, TickResult};
use crate::host::notes::TickRecord;
use crate::model::error::chain;
use crate::model::reclaimed::Reclaimed;
use crate::source::{Canary, LoadedPlugin};

/// Longest streak that one record covers.
const MAX_STREAK: Duration = Duration::from_secs(5);
/// A record that takes longer to write is dropped.
const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Streak {
    began: BootInstant,
    started: UnixMillis,
    ticks: u64,
    done: u64,
    failed: u64,
    effects: u64,
    reclaimed: Reclaimed,
    cpu_ms: u64,
    requests: u64,
    noted: TickRecord,
    /// The last tick's text, unless it was idle and had none.
    summary: String,
    /// Who requested any of the ticks.
    asked: Vec<String>,
}

impl Streak {
    /// Saturates, because a plugin can report any count.
    fn add(&mut self, ticked: &TickResult) {
        let cpu_ms = u64::try_from(ticked.cpu.as_millis()).unwrap_or(u64::MAX);
        for (sum, more) in [
            (&mut self.ticks, 1),
            (&mut self.done, ticked.done),
            (&mut self.failed, ticked.failed),
            (&mut self.effects, ticked.effects),
            (&mut self.cpu_ms, cpu_ms),
            (&mut self.requests, ticked.usage.storage_operations),
        ] {
            *sum = sum.saturating_add(more);
        }
        if ticked.should_record() || !ticked.end.text.is_empty() {
            self.summary.clone_from(&ticked.end.text);
        }
        self.reclaimed += ticked.reclaimed;
        self.noted.add(&ticked.noted);
        let new = Vec::from_iter(
            ticked
                .asked
                .iter()
                .filter(|who| !self.asked.contains(who))
                .cloned(),
        );
        self.asked.extend(new);
    }
}

/// Writes the runs of one plugin.
#[derive(Debug)]
pub(crate) struct RunRecorder {
    log: Log,
    clock: SharedClock,
    identity: Arc<LeaderIdentity>,
    health: Arc<PluginHealthRegistry>,
    streak: Option<Streak>,
}

impl RunRecorder {
    pub(crate) fn new(
        log: Log,
        clock: SharedClock,
        identity: Arc<LeaderIdentity>,
        health: Arc<PluginHealthRegistry>,
    ) -> Self {
        Self {
            log,
            clock,
            identity,
            health,
            streak: None,
        }
    }

    /// Adds a tick to the streak, and writes the run if it is complete.
    pub(crate) async fn note(&mut self, loaded: &LoadedPlugin, ticked: &TickResult) {
        if self.streak.is_none() && !ticked.should_record() {
            return;
        }
        let streak = self.streak.get_or_insert(Streak {
            began: self.clock.boot(),
            started: ticked.started,
            ..Streak::default()
        });
        streak.add(ticked);
        let long = self.clock.boot().since(streak.began) >= MAX_STREAK;
        if ticked.is_under_way() && !long {
            return;
        }
        let Some(streak) = self.streak.take() else {
            return;
        };
        let mut detail = serde_json::json!({
            "ticks": streak.ticks,
            "done": streak.done,
            "failed": streak.failed,
            "effects": streak.effects,
            "reclaimed": streak.reclaimed,
            "cpu_ms": streak.cpu_ms,
            "storage_requests": streak.requests,
            "peak_memory": ticked.peak_memory,
            "log_dropped": ticked.usage.log_dropped,
        });
        streak.noted.write_detail(&mut detail);
        if !streak.asked.is_empty() {
            detail["asked_by"] = streak.asked.into();
        }
        if let Some(revision) = loaded.revision {
            detail["revision"] = revision.into();
        }
        let record = RunRecord {
            started: streak.started,
            outcome: ticked.end.outcome.to_owned(),
            summary: streak.summary,
            detail,
            ..self.record(loaded)
        };
        self.write(loaded, record).await;
    }

    /// Records a canary's differences or its final result.
    pub(crate) async fn canary(&self, canary: &Canary, outcome: &str, summary: String) {
        let loaded = &canary.loaded;
        let record = RunRecord {
            outcome: outcome.to_owned(),
            summary,
            detail: serde_json::json!({ "revision": canary.revision }),
            ..self.record(loaded)
        };
        self.write(loaded, record).await;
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

    async fn write(&self, loaded: &LoadedPlugin, record: RunRecord) {
        self.health.record_run(record.clone());
        let records = self.log.records();
        let error = match self
            .clock
            .timeout(WRITE_TIMEOUT, records.run(&record))
            .await
        {
            Ok(Ok(())) => return,
            Ok(Err(error)) => chain(&error),
            Err(elapsed) => elapsed.to_string(),
        };
        tracing::warn!(plugin = loaded.name(), %error, "failed to record a run");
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
        (ticked.done, ticked.failed) = (u64::MAX, u64::MAX);
        ticked.effects = 1;
        for _ in 0..2 {
            streak.add(&ticked);
        }
        assert_eq!((streak.done, streak.failed), (u64::MAX, u64::MAX));
        assert_eq!((streak.ticks, streak.effects), (2, 2));
    }

    #[test]
    fn an_idle_last_tick_keeps_the_summary_of_the_work_before_it() {
        let mut streak = Streak::default();
        for summary in ["copied 100", "copied 7", ""] {
            streak.add(&TickResult::for_test(summary, None, false));
        }
        assert_eq!((streak.ticks, streak.summary.as_str()), (3, "copied 7"));
    }
}
