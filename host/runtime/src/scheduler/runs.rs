//! Writes the history of the runs that did work, failed or were requested.
//!
//! The ticks of one attempt under one leader and version share an entry. While they go on, it is
//! written every few seconds, each time in place of its earlier row, so that a crash loses little. A
//! long tick neither waits for the next nor delays those before it.

use std::pin::Pin;
use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_control::model::error::chain;
use aedile_control::model::not_exercised::NotExercised;
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::runs;
use aedile_control::model::runs::Run;
use aedile_control::model::totals::Totals;
use aedile_control::{
    Items, Reclaimed, RequestedRun, RunDetail, RunOutcome, RunTrigger, join_clauses,
};
use aedile_log::{
    Condition, Log, LogError, RowKind, RunHistory, RunRecord, delete_runs, record_runs,
};

use super::{Leader, TickResult};
use crate::host::notes::TickRecord;
use crate::source::{Canary, LoadedJob};

/// How long short ticks can stay unwritten.
const WRITE_INTERVAL: Duration = Duration::from_secs(5);
/// A tick of this length is written at once.
const LONG_TICK: Duration = Duration::from_secs(1);
/// How long a plugin waits for its record. After that, it is written in the background.
const WRITE_WAIT: Duration = Duration::from_secs(2);

/// The sums of an entry's ticks.
#[derive(Debug, Default)]
struct Sums {
    ticks: u64,
    items: Items,
    effects: u64,
    reclaimed: Reclaimed,
    cpu_ms: u64,
    requests: u64,
    noted: TickRecord,
    /// Who requested any of the ticks.
    asked: Vec<String>,
    peak_memory: usize,
    log_dropped: u64,
}

impl Sums {
    /// Saturates, because a plugin can report any count.
    fn add(&mut self, ticked: &TickResult) {
        let cpu_ms = u64::try_from(ticked.usage.cpu.as_millis()).unwrap_or(u64::MAX);
        for (sum, more) in [
            (&mut self.ticks, 1),
            (&mut self.log_dropped, ticked.usage.log_dropped),
            (&mut self.effects, ticked.effects),
            (&mut self.cpu_ms, cpu_ms),
            (&mut self.requests, ticked.usage.storage_operations),
        ] {
            *sum = sum.saturating_add(more);
        }
        self.items.add(ticked.items());
        self.peak_memory = self.peak_memory.max(ticked.usage.peak_memory);
        self.reclaimed += ticked.reclaimed;
        self.noted.add(&ticked.noted);
        let new: Vec<_> = ticked
            .context
            .asked
            .iter()
            .filter(|who| !self.asked.contains(who))
            .cloned()
            .collect();
        self.asked.extend(new);
    }
}

/// An entry that further ticks can join.
#[derive(Debug)]
struct OpenEntry {
    /// Its row, without the detail.
    record: RunRecord,
    sums: Sums,
    totals: Totals,
    trigger: Option<RunTrigger>,
    run: Option<RunIdentity>,
    /// The requests that all of the ticks served.
    request_ids: Vec<String>,
    revision: Option<u64>,
    /// Whether its last tick has asked for another, with or without a pause.
    is_interim: bool,
    /// When it got the first tick that the history lacks.
    unwritten_since: Option<BootInstant>,
    /// How many rows the history may have for it. It has several if a delete has failed.
    rows: usize,
    /// Whether its latest row says that the term has ended.
    is_last_of_term: bool,
}

impl OpenEntry {
    fn new(record: RunRecord, loaded: &LoadedJob, first: &TickResult) -> Self {
        Self {
            record: RunRecord {
                started: first.started,
                ..record
            },
            sums: Sums::default(),
            totals: Totals::default(),
            trigger: first.context.trigger,
            run: first.context.run.clone(),
            request_ids: first.context.requests.clone(),
            revision: loaded.revision,
            is_interim: true,
            unwritten_since: None,
            rows: 0,
            is_last_of_term: false,
        }
    }

    fn is_of_run(&self, run: Option<&RunIdentity>) -> bool {
        self.run.as_ref().map(|own| &own.id) == run.map(|other| &other.id)
    }

    fn takes(&self, loaded: &LoadedJob, ticked: &TickResult) -> bool {
        self.is_of_run(ticked.context.run.as_ref())
            && self.request_ids == ticked.context.requests
            && self.revision == loaded.revision
            && self.record.digest == loaded.plugin.digest()
    }

    fn row(&self) -> RunRecord {
        let sums = &self.sums;
        let detail = RunDetail {
            scheduled_at: self.run.as_ref().and_then(|run| run.scheduled_at),
            run_id: self.run.as_ref().map(|run| run.id.clone()),
            totals: Some(self.totals),
            is_interim: self.is_interim,
            is_last_of_term: self.is_last_of_term,
            ticks: sums.ticks,
            trigger: self.trigger,
            done: sums.items.done,
            failed: sums.items.failed,
            effects: sums.effects,
            reclaimed: Some(sums.reclaimed),
            cpu_ms: sums.cpu_ms,
            storage_requests: sums.requests,
            peak_memory: sums.peak_memory as u64,
            log_dropped: sums.log_dropped,
            requests: if sums.asked.is_empty() {
                None
            } else {
                Some(self.request_ids.clone())
            },
            asked_by: sums.asked.clone(),
            revision: self.revision,
            ..sums.noted.clone().into_detail()
        };
        RunRecord {
            detail: serde_json::json!(detail),
            ..self.record.clone()
        }
    }
}

/// Writes the runs of one plugin.
#[derive(Debug)]
pub(super) struct RunRecorder {
    leader: Leader,
    entry: Option<OpenEntry>,
}

impl RunRecorder {
    pub(super) fn new(leader: &Leader) -> Self {
        Self {
            leader: leader.clone(),
            entry: None,
        }
    }

    /// Adds a tick, after which its run has these totals. Returns its entry if that is written now.
    pub(super) async fn note(
        &mut self,
        loaded: &LoadedJob,
        ticked: &TickResult,
        totals: Totals,
    ) -> Option<Run> {
        let mut continues_entry = false;
        if let Some(entry) = &self.entry {
            continues_entry = entry.is_of_run(ticked.context.run.as_ref());
            if !entry.takes(loaded, ticked) {
                self.flush().await;
                self.entry = None;
            }
        }
        if !continues_entry && !ticked.should_record() && !totals.has_work() {
            return None;
        }
        let (now, ended) = (self.clock().boot(), self.clock().unix());
        let entry = match self.entry.take() {
            Some(entry) => entry,
            None => OpenEntry::new(self.record(loaded), loaded, ticked),
        };
        let entry = self.entry.insert(entry);
        entry.sums.add(ticked);
        entry.totals = totals;
        entry.run.clone_from(&ticked.context.run);
        entry.record.ended = ended;
        entry.record.outcome = ticked.end.outcome.to_string();
        entry.record.summary.clone_from(&ticked.end.text);
        entry.is_interim = ticked.continues_run();
        let unwritten = now.since(*entry.unwritten_since.get_or_insert(now));
        let is_due = ticked.took >= LONG_TICK || unwritten >= WRITE_INTERVAL;
        if ticked.status().is_under_way() && !is_due {
            return None;
        }
        self.flush().await
    }

    /// Adds a tick that has only waited to its run's entry, if that is open. It is no reason to write.
    pub(super) async fn note_wait(
        &mut self,
        loaded: &LoadedJob,
        ticked: &TickResult,
    ) -> Option<Run> {
        if let Some(entry) = (self.entry.as_mut()).filter(|entry| entry.takes(loaded, ticked)) {
            entry.sums.add(ticked);
        }
        self.flush().await
    }

    /// Ends the open entry, if it has served this request.
    pub(super) async fn cancelled(&mut self, request: &RequestedRun) {
        let now = self.clock().boot();
        let Some(entry) = &mut self.entry else { return };
        if !entry.request_ids.contains(&request.id) {
            return;
        }
        let reason = request.reason.as_deref().unwrap_or_default();
        entry.record.outcome = RunOutcome::Cancelled.to_string();
        entry.record.summary = join_clauses(&entry.record.summary, reason);
        (entry.is_interim, entry.unwritten_since) = (false, Some(now));
        self.flush().await;
    }

    /// The open entry, if the history lacks its last tick.
    pub(super) fn unwritten(&self) -> Option<Run> {
        let entry = self.entry.as_ref()?;
        entry.unwritten_since?;
        Some(Run {
            totals: Some(entry.totals),
            ..Run::new(&entry.record)
        })
    }

    /// Whether the last tick has made progress on this run, and had this revision.
    pub(super) fn is_under_way(&self, run: &RunIdentity, revision: u64) -> bool {
        self.entry.as_ref().is_some_and(|entry| {
            entry.is_of_run(Some(run))
                && entry.revision == Some(revision)
                && RunOutcome::parse(&entry.record.outcome) == RunOutcome::More
        })
    }

    /// Awaits a tick. If it turns out to be long, the ticks before it are written meanwhile.
    pub(super) async fn during<T>(&mut self, mut tick: Pin<&mut impl Future<Output = T>>) -> T {
        if (self.entry.as_ref()).is_none_or(|entry| entry.unwritten_since.is_none()) {
            return tick.await;
        }
        match self.clock().timeout(LONG_TICK, &mut tick).await {
            Ok(ticked) => ticked,
            Err(_) => tokio::join!(tick, self.write_entry(false)).0,
        }
    }

    /// Writes and returns the open entry, unless the history is up to date. No tick may be running.
    pub(super) async fn flush(&mut self) -> Option<Run> {
        self.entry.as_ref()?;
        let leader = &self.leader;
        let has_term_ended = leader.stop.is_cancelled() || leader.tasks.guards.authority().is_err();
        self.write_entry(has_term_ended).await
    }

    async fn write_entry(&mut self, is_last_of_term: bool) -> Option<Run> {
        let entry = self.entry.as_mut()?;
        if entry.unwritten_since.take().is_none() && entry.is_last_of_term == is_last_of_term {
            return None;
        }
        entry.is_last_of_term = is_last_of_term;
        let (row, replaced) = (entry.row(), entry.rows);
        entry.rows += 1;
        self.entry.take_if(|entry| !entry.is_interim);
        let run = Run::new(&row);
        if self.write(row, replaced).await
            && let Some(entry) = &mut self.entry
        {
            entry.rows = 1;
        }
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
        loaded: &LoadedJob,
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
        loaded: &LoadedJob,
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
        self.write(record, 0).await;
    }

    fn record(&self, loaded: &LoadedJob) -> RunRecord {
        let now = self.clock().unix();
        RunRecord {
            id: 0,
            plugin: loaded.name().to_owned(),
            version: loaded.manifest().version.to_string(),
            digest: loaded.plugin.digest().to_owned(),
            node: self.leader.identity.node.clone(),
            epoch: self.leader.identity.epoch,
            started: now,
            ended: now,
            outcome: String::new(),
            summary: String::new(),
            detail: serde_json::Value::Null,
        }
    }

    fn clock(&self) -> &SharedClock {
        &self.leader.tasks.guards.backend.clock
    }

    /// Adds a row in place of up to so many `replaced` ones. Returns whether that is done.
    async fn write(&self, record: RunRecord, replaced: usize) -> bool {
        let log = &self.leader.tasks.guards.backend.log;
        self.leader.stats.record_run(record.clone(), replaced > 0);
        let write = async {
            record_runs(log, vec![record.clone()]).await?;
            if replaced > 0 {
                Box::pin(delete_replaced(log, &record, replaced)).await?;
            }
            Ok::<_, LogError>(())
        };
        let written = self.clock().timeout(WRITE_WAIT, write).await;
        if let Ok(Err(error)) = &written {
            let plugin = &record.plugin;
            tracing::warn!(plugin, error = %chain(error), "failed to record a run");
        }
        matches!(written, Ok(Ok(())))
    }
}

/// Deletes up to `count` earlier rows of an entry that has just been written.
async fn delete_replaced(log: &Log, record: &RunRecord, count: usize) -> Result<(), LogError> {
    let started = [Condition::StartedAt(record.started)];
    let query = RowKind::Runs(Some(&record.plugin)).matching(&started);
    let rows = RunHistory::Records(&log.records())
        .newest_where(query, count + 1, |row| runs::is_same_entry(row, record))
        .await?;
    let replaced = rows.iter().skip(1).filter(|row| runs::is_interim(row));
    delete_runs(log, &Vec::from_iter(replaced.map(|row| row.id))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_remembers_who_requested_its_first_tick() {
        let mut sums = Sums::default();
        let mut requested = TickResult::for_test("", None, false);
        requested.context.asked.push("ci".to_owned());
        sums.add(&requested);
        sums.add(&TickResult::for_test("", None, false));
        assert_eq!(sums.asked, ["ci"]);
    }

    #[test]
    fn sums_saturate() {
        let mut sums = Sums::default();
        let mut ticked = TickResult::for_test("", None, false);
        ticked.done = u64::MAX;
        ticked.failed = u64::MAX;
        ticked.effects = 1;
        for _ in 0..2 {
            sums.add(&ticked);
        }
        assert_eq!((sums.items.done, sums.items.failed), (u64::MAX, u64::MAX));
        assert_eq!((sums.ticks, sums.effects), (2, 2));
    }
}
