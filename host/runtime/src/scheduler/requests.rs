//! Serves one plugin's [requested runs](aedile_control::runs::requested), in their order.
//!
//! A request gets its outcome only after its last tick, so a crash cannot lose it. The next leader
//! continues the run, perhaps repeating a tick, which commands are designed to tolerate.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, Mutant, SharedClock, UnixMillis, doubled, mutant};
use aedile_control as control;
use aedile_control::model::elapsed;
use aedile_control::model::run_id::RunIdentity;
use aedile_control::model::runs::Run;
use aedile_control::runs::requested::finish::{KeyWriter, decide};
use aedile_control::runs::requested::queue;
use aedile_control::runs::requested::queue::{Claim, Pending};
use aedile_control::runs::run_mark::RunMark;
use aedile_control::{
    ControlError, RequestedRun, RunState, RunTrigger, SHARED_LEASE, Tables, WantedState,
    run_in_doubt,
};
use aedile_engine::Grant;
use aedile_guard::Guards;
use aedile_guard::backend::{Backend as _, Live};
use aedile_log::{Answer, Log};
use aedile_state::{Command, State};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::TickResult;
use super::catch_up::{CatchUp, last_loss};
use super::policy::attempts::Ending;
use super::policy::{Queue, Trigger, request_attempts};
use super::request_sweep::FILE_REMOVED;
use super::status::Settlement;
use super::tick::RunContext;
use crate::host::run::IdUse;
use crate::source::{JobSet, LoadedJob};

/// Maximum number of requests that one tick serves.
const MAX_COMBINED: usize = 100;
/// The first delay after a tick that could not start, and the delay before repeating a query.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How often the delay doubles while ticks cannot start.
const MAX_OUTAGE_DOUBLINGS: u32 = 3;

/// How long a failing write is repeated.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a term that has ended tries to report its interrupted requests.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The requests that one plugin's task is running.
#[derive(Debug)]
pub(super) struct Requests {
    owner: QueueOwner,
    plugin: String,
    /// One retry or request with an input, or any number of others.
    serving: Vec<Pending>,
    /// The last retry time that was waited for, by the database's clock and by this node's.
    backoff: Option<(i64, BootInstant)>,
    /// The ticks in a row that could not start.
    not_started: u32,
    /// Whether the current attempt has had a tick that did work and asked for another.
    is_mid_attempt: bool,
    /// The last request that was refused, has used all its attempts, or has failed but may have
    /// committed, until that is reported.
    pub(super) given_up: Option<RequestedRun>,
    /// The request whose cancellation has ended the current run, until that is reported.
    pub(super) cancelled: Option<RequestedRun>,
}

/// The term of a node or of a single pass, as far as the queues need it.
#[derive(Clone, Debug)]
pub(super) struct QueueOwner {
    pub(super) guards: Arc<Guards<Live>>,
    pub(super) clock: SharedClock,
    /// The named lease; `None` for the shared lease.
    pub(super) lease: Option<String>,
    pub(super) epoch: u64,
    /// Cancelled when the term is to end.
    pub(super) stop: CancellationToken,
}

impl QueueOwner {
    pub(super) fn lease_name(&self) -> &str {
        self.lease.as_deref().unwrap_or(SHARED_LEASE)
    }

    /// Repeats a write until it is confirmed. Returns false if the term ends first. A term that cannot
    /// write must end, because that alone frees its claims.
    pub(super) async fn persist(&self, plugin: &str, commands: Vec<Command>) -> bool {
        let deadline = self.clock.boot() + WRITE_TIMEOUT;
        while self.write(commands.clone()).await.is_err() {
            if self.clock.boot() >= deadline {
                self.guards.backend.stop.cancel();
            }
            tokio::select! {
                biased;
                () = self.stop.cancelled() => return false,
                () = self.guards.backend.over() => return false,
                () = self.clock.sleep(RETRY_DELAY) => {}
            }
            tracing::warn!(
                plugin,
                "failed to update a claim or a requested run; retrying"
            );
        }
        true
    }
}

#[async_trait]
impl KeyWriter for QueueOwner {
    fn log(&self) -> &Log {
        &self.guards.backend.log
    }

    async fn append(&self, commands: Vec<Command>) -> Result<Vec<Answer>, ControlError> {
        let answers = self.guards.propose("aedile", commands).await;
        answers.map_err(|_| ControlError::Request)
    }
}

impl Requests {
    pub(super) fn new(owner: QueueOwner, plugin: String) -> Self {
        Self {
            owner,
            plugin,
            serving: Vec::new(),
            backoff: None,
            not_started: 0,
            is_mid_attempt: false,
            given_up: None,
            cancelled: None,
        }
    }

    /// Whether a requested run is in progress.
    pub(super) fn is_serving(&self) -> bool {
        !self.serving.is_empty()
    }

    /// The current run's input.
    pub(super) fn input(&self) -> Option<String> {
        let request = self.serving.first()?;
        if mutant(Mutant::DropsInput) && request.progress.items.done > 0 {
            return None;
        }
        request.stored.input.clone()
    }

    /// The identity of the current run, if there is one. It is the one that a tick has read, or else
    /// that of the `scheduled` run for which it can stand in, or else that of its oldest request.
    pub(super) fn identity(&self, scheduled: Option<&RunIdentity>) -> Option<RunIdentity> {
        let oldest = self.serving.first()?;
        let read = self
            .serving
            .iter()
            .find_map(|request| request.progress.run.as_ref());
        let known = read.or(scheduled.filter(|_| oldest.is_plain())).cloned();
        Some(known.unwrap_or_else(|| RunIdentity::of_request(&oldest.key)))
    }

    /// How old the run that the current request retries was when that was requested.
    pub(super) fn retry_age(&self) -> Option<Duration> {
        let stored = &self.serving.first()?.stored;
        Some(elapsed(stored.retry.as_ref()?.began?, stored.at_ms))
    }

    /// The earliest revision that the current run can have had, if a tick has read its id.
    pub(super) fn begun_with(&self) -> Option<u64> {
        let begun = (self.serving.iter()).filter(|request| request.progress.run.is_some());
        let revision = |Pending { stored, .. }: &Pending| match &stored.retry {
            Some(run) => run.revision,
            None => stored.revision.unwrap_or(0),
        };
        begun.map(revision).min()
    }

    /// The requests that the current run serves.
    pub(super) fn serving(&self) -> &[Pending] {
        &self.serving
    }

    /// The writes after which the current run's requests keep this identity.
    pub(super) fn pin(&self, identity: &RunIdentity) -> impl Iterator<Item = Command> {
        let lacking = (self.serving.iter())
            .filter(move |request| request.progress.run.as_ref() != Some(identity));
        lacking.cloned().map(|mut request| {
            request.progress.run = Some(identity.clone());
            request.save_progress()
        })
    }

    /// The context of a tick of `run`, with the requests that it serves and their authors.
    pub(super) fn context(
        &self,
        trigger: RunTrigger,
        run: RunIdentity,
        id_use: IdUse,
    ) -> RunContext {
        let served = self.serving.iter();
        RunContext {
            trigger: Some(trigger),
            run: Some(run),
            id_use,
            asked: served
                .clone()
                .map(|request| request.stored.who.clone())
                .collect(),
            requests: served.clone().map(|request| request.id.clone()).collect(),
            had_input: self.input().is_some(),
            is_retry: served.clone().any(|request| request.stored.retry.is_some()),
        }
    }

    /// The state of the first request.
    pub(super) async fn queue(&mut self, loaded: &LoadedJob, set: &JobSet) -> Queue {
        if let Some(request) = self.serving.first() {
            return Queue::Running(trigger(request));
        }
        let next = self.next(loaded, set);
        let Some(first) = next.first() else {
            return Queue::Empty;
        };
        match self.pause(loaded, &next).await {
            Some(until) => Queue::Delayed(until),
            None => Queue::Ready(trigger(first)),
        }
    }

    /// Claims the requests that are ready, and ends those that cannot go on. Returns the trigger of
    /// the remaining ones.
    pub(super) async fn claim(&mut self, loaded: &LoadedJob, set: &JobSet) -> Option<Trigger> {
        let mut next = self.next(loaded, set);
        if self.serving.is_empty() && self.pause(loaded, &next).await.is_some() {
            return None;
        }
        self.is_mid_attempt &= self.is_serving();
        if !loaded.is_idempotent() {
            let state = &self.owner.log().view().state;
            for Pending { progress, .. } in &mut next {
                progress.note_abandoned_claim(state, &self.plugin, loaded.can_commit());
            }
        }
        self.end_exhausted(loaded, &mut next).await;
        let mut merged = self.serving.iter().chain(&next);
        let run = merged.find_map(|request| request.progress.run.clone());
        for request in &mut next {
            request.progress.run.clone_from(&run);
            request.progress.begin_attempt(self.own_claim());
        }
        let is_claimed = self.save(&next).await;
        self.serving.append(&mut next);
        if !is_claimed {
            return None;
        }
        // This view includes the claims, so it has every cancellation that did not see them.
        let (view, now) = (self.owner.log().view(), self.owner.clock.unix());
        let mut outcomes = Vec::new();
        self.serving
            .retain(|request| request.is_queued(&view.state));
        self.serving.retain_mut(|request| {
            let outcome = if let Some(reason) = cancellation(request, &view.state, set) {
                request.record(RunState::Cancelled, Some(reason))
            } else if may_have_run_unrecorded(request, loaded, &view.state, now) {
                request.progress.may_have_committed = true;
                let reason = Ending::Unrecorded.reason().to_owned();
                request.record(RunState::Failed, Some(reason))
            } else if let Some(reason) = refusal(request, loaded, &view.state) {
                request.record(RunState::Failed, Some(reason))
            } else {
                return true;
            };
            outcomes.push((request.key.clone(), outcome));
            false
        });
        let mut ended = outcomes.iter().map(|(_, outcome)| outcome);
        if let Some(refused) = ended.rfind(|outcome| outcome.state == RunState::Failed) {
            self.given_up = Some(refused.clone());
        }
        let mut ended = outcomes.iter().map(|(_, outcome)| outcome);
        let cancelled = ended.rfind(|outcome| outcome.state == RunState::Cancelled);
        self.cancelled = cancelled.filter(|_| self.serving.is_empty()).cloned();
        self.decide(outcomes).await;
        self.serving.first().map(trigger)
    }

    /// The waiting requests that can start a run, or join the current one.
    fn next(&self, loaded: &LoadedJob, set: &JobSet) -> Vec<Pending> {
        let state = &self.owner.log().view().state;
        let mut next: Vec<Pending> = Vec::new();
        for request in queue::active(state, &self.plugin) {
            // Nobody else ends a request that an earlier task of this term has claimed.
            let is_cancelled = request.progress.claim != Some(self.own_claim())
                && cancellation(&request, state, set).is_some();
            if is_cancelled || self.serving.iter().any(|served| served.key == request.key) {
                continue;
            }
            let first = self.serving.first().or(next.first());
            let combines = first.is_none_or(|first| first.is_plain() && request.is_plain());
            if !combines || self.serving.len() + next.len() >= MAX_COMBINED {
                break;
            }
            next.push(request);
        }
        if !next.is_empty() && is_being_replaced(loaded, set, state) {
            next.clear();
        }
        next
    }

    /// Until when these requests must wait, for their backoff or for the holder of the plugin's
    /// previous lease.
    async fn pause(&mut self, loaded: &LoadedJob, next: &[Pending]) -> Option<BootInstant> {
        let clock = &self.owner.clock;
        let own = self.own_claim().lease;
        let mut claims = next
            .iter()
            .filter_map(|request| request.progress.claim.as_ref());
        if claims.any(|claim| claim.lease != own) {
            let leases = Tables::Log(self.owner.log()).leases_for(next).await;
            if !leases.is_ok_and(|leases| next.iter().all(|request| !request.is_running(&leases))) {
                return Some(clock.boot() + RETRY_DELAY);
            }
        }
        // `None` is the minimum: a new request does not wait for one that it is combined with.
        let retry_at = next
            .iter()
            .map(|request| request.progress.retry_at)
            .min()??;
        if self.backoff.is_none_or(|(known, _)| known != retry_at) {
            let left = elapsed(self.now().await.0, retry_at);
            self.backoff = Some((
                retry_at,
                clock.boot() + left.min(request_attempts::max_delay(loaded)),
            ));
        }
        self.backoff
            .map(|(_, until)| until)
            .filter(|until| *until > clock.boot())
    }

    /// Applies a tick to the current run, and returns the requests that have ended. `run` is the
    /// history entry that the tick completed.
    pub(super) async fn settle(
        &mut self,
        loaded: &LoadedJob,
        ticked: &TickResult,
        run: Option<Run>,
    ) -> Vec<RequestedRun> {
        let settlement = ticked.status().settlement();
        // The next leader needs the attempts, and whether any item was done or has failed.
        let mut has_news = run.is_some() || ticked.failed > 0;
        for Pending { progress, .. } in &mut self.serving {
            has_news |= progress.unsuccessful > 0 || (progress.items.done == 0 && ticked.done > 0);
            progress.items.add(ticked.items());
            let may_have_committed = ticked.noted.may_have_committed();
            has_news |= may_have_committed && !progress.may_have_committed;
            progress.may_have_committed |= may_have_committed;
            progress.may_have_committed &= !loaded.is_idempotent();
            let ends = matches!(settlement, Settlement::Complete | Settlement::Fail);
            if ticked.context.id_use == IdUse::Read || ends {
                progress.run.clone_from(&ticked.context.run);
            }
        }
        self.note_result(run);
        self.not_started = match settlement {
            Settlement::Postpone => self.not_started.saturating_add(1),
            _ => 0,
        };
        self.is_mid_attempt |= settlement == Settlement::Continue;
        match settlement {
            _ if self.serving.is_empty() => {}
            Settlement::Continue if has_news => {
                for request in &mut self.serving {
                    request.progress.unsuccessful = 0;
                }
                self.save(&self.serving).await;
            }
            Settlement::Continue => {}
            Settlement::Complete => return self.end(completed).await,
            Settlement::Fail => {
                let failed = |request: &Pending| request.record(RunState::Failed, None);
                return self.end(failed).await;
            }
            Settlement::Retry(after) => self.retry(loaded, after).await,
            Settlement::Postpone => {
                let delay = doubled(
                    RETRY_DELAY,
                    (self.not_started - 1).min(MAX_OUTAGE_DOUBLINGS),
                );
                let retry_at = self.now().await.0 + delay.as_millis() as i64;
                for request in &mut self.serving {
                    request.progress.retry_at = Some(retry_at);
                }
                self.release().await;
            }
            // No other run may come between the ticks of an attempt.
            Settlement::Wait if self.is_mid_attempt => {}
            Settlement::Wait => {
                for Pending { progress, .. } in &mut self.serving {
                    progress.attempts = progress.attempts.saturating_sub(1);
                }
                self.release().await;
            }
            Settlement::Requeue => self.release().await,
        }
        Vec::new()
    }

    /// Notes the current run's latest entry, which is its result if it is cancelled.
    pub(super) fn note_result(&mut self, run: Option<Run>) {
        if run.is_some() {
            for request in &mut self.serving {
                request.progress.last_run.clone_from(&run);
            }
        }
    }

    /// Ends the current run.
    async fn end(&mut self, outcome: impl Fn(&Pending) -> RequestedRun) -> Vec<RequestedRun> {
        let served = std::mem::take(&mut self.serving);
        let outcomes: Vec<_> = served.iter().map(outcome).collect();
        self.given_up = outcomes.iter().find(|run| run.may_have_committed).cloned();
        let keys = served.iter().map(|request| request.key.clone());
        if !self.decide(keys.zip(outcomes.clone()).collect()).await {
            self.report_interruption(&served).await;
        }
        outcomes
    }

    /// Takes out the requests that have no attempt left, and fails them.
    async fn end_exhausted(&mut self, loaded: &LoadedJob, requests: &mut Vec<Pending>) {
        let limit = request_attempts::limit(loaded);
        let exhausted = requests.extract_if(.., |request| request.progress.unsuccessful >= limit);
        let outcomes: Vec<_> = exhausted
            .map(|request| (request.key.clone(), give_up(&request)))
            .collect();
        self.given_up = outcomes.last().map(|(_, outcome)| outcome.clone());
        self.decide(outcomes).await;
    }

    /// Ends the current attempt. The next one, if any is left, waits at least `after`.
    async fn retry(&mut self, loaded: &LoadedJob, after: Duration) {
        let mut served = std::mem::take(&mut self.serving);
        self.end_exhausted(loaded, &mut served).await;
        let now = self.now().await;
        for request in &mut served {
            let delay = request_attempts::delay(loaded, request.progress.unsuccessful, after, now);
            request.progress.retry_at = Some(now.0 + delay.as_millis() as i64);
            request.progress.claim = None;
        }
        self.save(&served).await;
    }

    /// Returns the current run to the queue, for another version or leader to continue. It keeps
    /// its attempts.
    pub(super) async fn release(&mut self) {
        let mut served = std::mem::take(&mut self.serving);
        for request in &mut served {
            request.progress.refund_attempt();
            request.progress.claim = None;
        }
        if !self.save(&served).await {
            self.report_interruption(&served).await;
        }
    }

    /// Tells the next leader that the claims of this term, which can no longer write under its
    /// fence, were not left by a crash.
    async fn report_interruption(&self, requests: &[Pending]) {
        let log = self.owner.log();
        let view = log.view();
        let reports = requests
            .iter()
            .map(|request| request.report_interruption(&view.state, self.own_claim()));
        let write = log.write(reports.collect());
        let written = self.owner.clock.timeout(REPORT_TIMEOUT, write).await;
        if !matches!(written, Ok(Ok(()))) {
            let plugin = &self.plugin;
            tracing::warn!(
                plugin,
                "failed to release a requested run; it loses an attempt"
            );
        }
    }

    fn own_claim(&self) -> Claim {
        Claim {
            lease: self.owner.lease_name().to_owned(),
            epoch: self.owner.epoch,
        }
    }

    /// The database's time or, failing that, this node's.
    async fn now(&self) -> UnixMillis {
        let time = self.owner.guards.backend.time().await;
        time.map_or_else(|_| self.owner.clock.unix(), |time| time.now)
    }

    /// Gives the request at each key its outcome.
    async fn decide(&self, outcomes: Vec<(String, RequestedRun)>) -> bool {
        if outcomes.is_empty() {
            return true;
        }
        let now = self.now().await;
        let view = self.owner.log().view();
        let mut commands = Vec::new();
        for (key, outcome) in outcomes {
            commands.extend(decide(&view.state, outcome, now));
            // Every look at the queue would pass an ended request until the next sweep.
            if view.state.kv_get(&key).is_some() {
                commands.push(Command::DeleteKv { key });
            }
        }
        self.owner.persist(&self.plugin, commands).await
    }

    async fn save(&self, requests: &[Pending]) -> bool {
        self.owner
            .persist(
                &self.plugin,
                requests.iter().map(Pending::save_progress).collect(),
            )
            .await
    }
}

fn trigger(request: &Pending) -> Trigger {
    if request.is_plain() {
        Trigger::Request
    } else {
        Trigger::RequestWithInput
    }
}

/// The outcome of a request whose last tick ended normally.
fn completed(request: &Pending) -> RequestedRun {
    match request.progress.items.failure() {
        Some(reason) if !mutant(Mutant::HidesFailedItems) => {
            request.record(RunState::Failed, Some(reason))
        }
        _ => request.record(RunState::Succeeded, None),
    }
}

/// Why a tick would not do what the request asks, or could do it twice.
fn refusal(request: &Pending, loaded: &LoadedJob, state: &State) -> Option<String> {
    if request.is_damaged {
        return Some("its record cannot be read, so its input is unknown".to_owned());
    }
    // It was queued before that run had failed.
    if request.progress.run.is_none()
        && !loaded.is_idempotent()
        && let Some(failed) = run_in_doubt(state, loaded.name())
        && failed.input == request.stored.input
    {
        return Some(failed.refusal(loaded.name(), "--force"));
    }
    if request.stored.input.is_some() && !reads_input(loaded) {
        let version = &loaded.manifest().version;
        return Some(format!(
            "version {version} would ignore the input: it does not request run.input"
        ));
    }
    None
}

/// Whether the metadata may have lost what a request has done without a key. An operator who resumes
/// it vouches for its start, but not for the point at which a part of it ended.
fn may_have_run_unrecorded(
    request: &Pending,
    loaded: &LoadedJob,
    state: &State,
    now: UnixMillis,
) -> bool {
    if request.is_damaged || CatchUp::of(loaded, state, now).is_replayable {
        return false;
    }
    let loss = last_loss(state, now);
    let may_be_lost = |time| Some(UnixMillis(time)) <= loss;
    if !may_be_lost(request.stored.at_ms) {
        return false;
    }
    let run = request.progress.run.as_ref();
    match run.and_then(|run| RunMark::find(state, loaded.name(), &run.id)) {
        Some(mark) if !may_be_lost(mark.at) => false,
        Some(mark) if mark.has_effect => true,
        _ => !request.progress.restored,
    }
}

fn give_up(request: &Pending) -> RequestedRun {
    let reason = match request.progress.unsuccessful {
        1 => "gave up after its only attempt".to_owned(),
        attempts => format!("gave up after {attempts} attempts without a successful tick"),
    };
    request.record(RunState::Failed, Some(reason))
}

fn cancellation(request: &Pending, state: &State, set: &JobSet) -> Option<String> {
    match request.cancellation(state) {
        None if set.orphaned_requests.contains(&request.key) => Some(FILE_REMOVED.to_owned()),
        reason => reason,
    }
}

/// Whether an input has any effect. The host itself reads the approval of an orphan sweep.
fn reads_input(loaded: &LoadedJob) -> bool {
    let manifest = loaded.manifest();
    manifest.grants.contains(&Grant::RUN_INPUT) || manifest.grants.contains(&Grant::FIND_ORPHANS)
}

/// Whether this node has yet to try the latest revision. A run that is requested after a change
/// is meant for the changed plugin.
pub(super) fn is_being_replaced(loaded: &LoadedJob, set: &JobSet, state: &State) -> bool {
    let Some(Ok(latest)) = control::latest(state, loaded.name()) else {
        return false;
    };
    if latest.record.removed {
        return loaded.revision.is_some();
    }
    set.deployed.get(loaded.name()).is_none_or(|deployed| {
        deployed.wanted.number < latest.number
            || matches!(
                deployed.wanted.state,
                WantedState::Fetching | WantedState::Compiling
            )
    })
}
