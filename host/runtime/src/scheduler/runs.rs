//! The run history: ticks that did something or failed.
//!
//! A backlog drains in many ticks without a pause; they are one run, written
//! when the streak ends or has lasted a while.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock, UnixMillis};
use aedile_log::{Log, RunRecord};

use super::{Book, LeaderIdentity, TickResult};
use crate::host::notes::Noted;
use crate::model::error::chain;
use crate::source::{LoadedPlugin, Trial};

/// Longest streak that one record stands for.
const STREAK: Duration = Duration::from_secs(5);
/// How long a record may take to be written; it is dropped then.
const WRITE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Streak {
    began: BootInstant,
    started: UnixMillis,
    ticks: u64,
    done: u64,
    failed: u64,
    effects: u64,
    cpu_ms: u64,
    requests: u64,
    noted: Noted,
}

impl Streak {
    /// Figures of a plugin's own may be any.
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
        self.noted.add(&ticked.noted);
    }
}

/// Writes the runs of one plugin.
#[derive(Debug)]
pub(crate) struct Runs {
    log: Log,
    clock: SharedClock,
    identity: Arc<LeaderIdentity>,
    book: Arc<Book>,
    streak: Option<Streak>,
}

impl Runs {
    pub(crate) fn new(
        log: Log,
        clock: SharedClock,
        identity: Arc<LeaderIdentity>,
        book: Arc<Book>,
    ) -> Self {
        Self {
            log,
            clock,
            identity,
            book,
            streak: None,
        }
    }

    /// Take note of a tick; write what is complete.
    pub(crate) async fn note(&mut self, loaded: &LoadedPlugin, ticked: &TickResult) {
        if self.streak.is_none() && !ticked.worth_a_record() {
            return;
        }
        let streak = self.streak.get_or_insert(Streak {
            began: self.clock.boot(),
            started: ticked.started,
            ticks: 0,
            done: 0,
            failed: 0,
            effects: 0,
            cpu_ms: 0,
            requests: 0,
            noted: Noted::default(),
        });
        streak.add(ticked);
        let long = self.clock.boot().since(streak.began) >= STREAK;
        if ticked.should_continue() && !long {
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
            "cpu_ms": streak.cpu_ms,
            "storage_requests": streak.requests,
            "peak_memory": ticked.peak_memory,
            "log_dropped": ticked.log_dropped,
        });
        streak.noted.tell(&mut detail);
        if !ticked.asked.is_empty() {
            detail["asked_by"] = ticked.asked.clone().into();
        }
        if let Some(revision) = loaded.revision {
            detail["revision"] = revision.into();
        }
        let record = RunRecord {
            started: streak.started,
            outcome: ticked.end.outcome.to_owned(),
            summary: ticked.end.text.clone(),
            detail,
            ..self.record(loaded)
        };
        self.write(loaded, record).await;
    }

    /// Note what a revision on trial would have done else, or how it ended.
    pub(crate) async fn trial(&self, trial: &Trial, outcome: &str, summary: String) {
        let loaded = &trial.loaded;
        let record = RunRecord {
            outcome: outcome.to_owned(),
            summary,
            detail: serde_json::json!({ "revision": trial.revision }),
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
        self.book.ran(record.clone());
        let records = self.log.records();
        match self.clock.timeout(WRITE, records.run(&record)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(plugin = loaded.name(), error = %chain(&error), "a run was not recorded");
            }
            Err(elapsed) => {
                tracing::warn!(plugin = loaded.name(), error = %elapsed, "a run was not recorded");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_that_nobody_can_add_up_stay_at_the_most() {
        let mut streak = Streak::default();
        let mut ticked = TickResult::so("", None, false);
        (ticked.done, ticked.failed) = (u64::MAX, u64::MAX);
        ticked.effects = 1;
        for _ in 0..2 {
            streak.add(&ticked);
        }
        assert_eq!((streak.done, streak.failed), (u64::MAX, u64::MAX));
        assert_eq!((streak.ticks, streak.effects), (2, 2));
    }
}
