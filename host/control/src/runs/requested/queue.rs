//! The requests that have not ended.

use std::collections::BTreeSet;

use aedile_clock::{Mutant, UnixMillis, mutant};
use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

use super::{RequestedRun, RunState};
use crate::keys::key_subject::{Topic, subject};
use crate::model::run_id::RunIdentity;
use crate::model::runs::Run;
use crate::model::status::LeaseStatus;
use crate::model::trigger::Items;
use crate::revisions::read::read;
use crate::runs::run_mark::{RunMark, may_have_acted};
use crate::runs::unsettled::retry_advice;
use crate::{Action, ChangeError, PREFIX, revision_key};

pub(super) const PROGRESS: &str = "aedile/plugin-run/progress/";
/// Key prefix of cancellations, by request id.
pub const CANCEL: &str = "aedile/plugin-run/cancel/";
/// Key prefix of outcomes, by request id.
pub const OUTCOME: &str = "aedile/plugin-run/outcome/";
const INTERRUPTED: &str = "aedile/plugin-run/interrupted/";
pub(crate) const SUSPENDED: &str = "aedile/plugin-run/suspended/";
/// The prefix of retries. A plugin's retries and its other requests form one queue.
pub(crate) const RETRIES: &str = "aedile/plugin-retry/";
/// The prefixes of the keys that end in a request's id.
pub(crate) const BY_ID: [&str; 5] = [PROGRESS, CANCEL, OUTCOME, INTERRUPTED, SUSPENDED];

/// The interrupted terms that are remembered for a request. The latest may not have got its claim.
const MAX_INTERRUPTIONS: usize = 4;

/// The size of one plugin's queue. Every snapshot contains it.
const MAX_REQUESTS: usize = 1000;
const MAX_BYTES: usize = 1 << 20;

/// The value of a request's key.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StoredRequest {
    pub(crate) v: u64,
    /// Its author.
    pub who: String,
    /// When it was made, in Unix milliseconds by the database clock.
    pub at_ms: i64,
    /// The input for the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<String>,
    /// The plugin's latest revision that the author saw. Earlier releases did not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The earlier run that it runs again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<RetriedRun>,
}

/// The run that a retry repeats. Times are Unix milliseconds by the database clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetriedRun {
    /// The id that its ticks can read.
    pub id: String,
    /// Its scheduled time.
    pub scheduled_at: Option<i64>,
    /// It has no key from before this time. `None` if it has never started.
    pub began: Option<i64>,
    /// Whether it may have committed.
    pub may_have_committed: bool,
    /// The earliest revision that it can have had; zero if that is unknown.
    #[serde(default)]
    pub revision: u64,
    /// Whether all that it may have committed had a key.
    #[serde(default)]
    pub is_keyed: bool,
    /// Whether it had succeeded before the metadata lost commits.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
    /// What the operator has declared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub declared: Option<Declared>,
}

/// What an operator has found out about a statement or request whose outcome was unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Declared {
    /// It has taken effect, so the run continues after it.
    Done,
    /// It has not, so the run does it again.
    NotDone,
}

impl RetriedRun {
    /// A run that has never started.
    pub fn new(id: String, scheduled_at: Option<i64>) -> Self {
        Self {
            id,
            scheduled_at,
            began: None,
            may_have_committed: false,
            revision: 0,
            is_keyed: false,
            is_lost: false,
            declared: None,
        }
    }

    /// Whether it may have done more than its `mark` shows, because the metadata lost records at `loss`.
    pub fn may_exceed(&self, mark: Option<&RunMark>, loss: Option<UnixMillis>) -> bool {
        let precedes_loss = |time: i64| Some(UnixMillis(time)) <= loss;
        match mark {
            Some(mark) => precedes_loss(mark.at),
            None => {
                let due = self.scheduled_at.filter(|_| self.may_have_committed);
                self.is_lost || self.began.or(due).is_some_and(precedes_loss)
            }
        }
    }
}

/// The term that is running a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The lease of the term that serves the request.
    pub lease: String,
    /// That term's epoch.
    pub epoch: u64,
}

/// A term that ended without a crash while it was running a request.
#[derive(Debug, Serialize, Deserialize)]
struct Interruption {
    #[serde(flatten)]
    claim: Claim,
    /// The request's items by then, which that term could no longer save.
    items: Items,
}

/// What leaders have done with a request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestProgress {
    /// The attempts that have begun.
    pub attempts: u32,
    /// The attempts since a tick last succeeded, including the current one.
    pub unsuccessful: u32,
    /// The term that serves it.
    pub claim: Option<Claim>,
    /// When its next attempt is due, in Unix milliseconds by the database clock.
    pub retry_at: Option<i64>,
    /// Its last entry in the run history.
    pub last_run: Option<Run>,
    /// The items that its ticks have reported.
    pub items: Items,
    /// The run that serves it, once a tick has read that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<RunIdentity>,
    /// Whether any of its ticks may have committed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_have_committed: bool,
    /// Whether every attempt had a leader that knows the marks of runs. An earlier release drops it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) knows_marks: bool,
    /// Whether a restore has suspended it. This outlasts the suspension.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restored: bool,
}

impl RequestProgress {
    fn read(state: &State, id: &str) -> Self {
        let value = state.kv_get(&format!("{PROGRESS}{id}"));
        value
            .and_then(|value| serde_json::from_slice(value).ok())
            .unwrap_or_default()
    }

    /// The attempt counts from now, because a crash leaves no other trace.
    pub fn begin_attempt(&mut self, claim: Claim) {
        self.knows_marks |= self.attempts == 0;
        self.attempts = self.attempts.saturating_add(1);
        self.unsuccessful = self.unsuccessful.saturating_add(1);
        self.retry_at = None;
        self.claim = Some(claim);
    }

    /// A term that has left its claim could not record how its tick ended.
    pub fn note_abandoned_claim(&mut self, state: &State, plugin: &str, can_commit: bool) {
        let run_id = self.run.as_ref().map(|run| run.id.as_str());
        self.may_have_committed |=
            self.claim.is_some() && may_have_acted(state, plugin, run_id, can_commit);
    }

    /// Takes back the current attempt, which was interrupted.
    pub fn refund_attempt(&mut self) {
        if !mutant(Mutant::HandoverSpendsAttempt) {
            self.unsuccessful = self.unsuccessful.saturating_sub(1);
        }
    }
}

/// A request without an outcome.
#[derive(Clone, Debug)]
pub struct Pending {
    /// Its key in the log.
    pub key: String,
    /// Its id.
    pub id: String,
    /// The job's name.
    pub plugin: String,
    /// What the operator has written.
    pub stored: StoredRequest,
    /// What the leaders have added.
    pub progress: RequestProgress,
    /// Whether its value cannot be read. It must not run, because it may have had an input.
    pub is_damaged: bool,
    /// Whether it waits for an operator after a restore.
    pub(crate) is_suspended: bool,
}

pub(crate) fn prefix(plugin: &str) -> String {
    format!("{PREFIX}{plugin}/run/")
}

pub(crate) fn retry_prefix(plugin: &str) -> String {
    format!("{RETRIES}{plugin}/")
}

/// A request's id. It is the FNV-1a hash of the key, so requests of earlier releases have one too.
pub(crate) fn id(plugin: &str, key: &str) -> String {
    let hash = key.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    format!("{plugin}-{hash:016x}")
}

pub(super) fn has_outcome(state: &State, id: &str) -> bool {
    state.kv_get(&format!("{OUTCOME}{id}")).is_some()
}

fn is_suspended(state: &State, id: &str) -> bool {
    state.kv_get(&format!("{SUSPENDED}{id}")).is_some()
}

/// Whether a request comes from a backup, so that the history may have an earlier outcome for it.
/// A restore by Aedile 0.1.3 records only the suspension.
pub(super) fn was_restored(state: &State, id: &str) -> bool {
    RequestProgress::read(state, id).restored || is_suspended(state, id)
}

/// The plugins that have any key of a request.
pub fn plugins(state: &State) -> BTreeSet<&str> {
    let entries = BY_ID
        .into_iter()
        .chain([PREFIX, RETRIES])
        .flat_map(|prefix| state.kv_scan(prefix, None));
    entries.filter_map(|(key, _)| job_of_key(key)).collect()
}

/// The plugin of a request, given any of that request's keys.
pub fn job_of_key(key: &str) -> Option<&str> {
    match subject(key)? {
        (plugin, Topic::Requests) => Some(plugin),
        _ => None,
    }
}

/// A plugin's queue, oldest first.
pub fn pending<'a>(state: &'a State, plugin: &'a str) -> impl Iterator<Item = Pending> + 'a {
    keys(state, plugin).filter_map(move |key| Pending::read(state, plugin, &key))
}

/// The part of a plugin's queue that a leader serves.
pub fn active<'a>(state: &'a State, plugin: &'a str) -> impl Iterator<Item = Pending> + 'a {
    pending(state, plugin).filter(|request| !request.is_suspended || mutant(Mutant::RunsSuspended))
}

/// The keys of a plugin's requests, oldest first.
pub fn keys<'a>(state: &'a State, plugin: &str) -> impl Iterator<Item = String> + use<'a> {
    let mut requests = keys_below(state, prefix(plugin)).peekable();
    let mut retries = keys_below(state, retry_prefix(plugin)).peekable();
    std::iter::from_fn(move || {
        let request = requests.peek();
        let retry = retries.next_if(|retry| request.is_none_or(|next| is_before(retry, next)));
        retry.or_else(|| requests.next())
    })
}

fn keys_below(state: &State, prefix: String) -> impl Iterator<Item = String> {
    let first = key_after(state, &prefix, None);
    std::iter::successors(first, move |key| key_after(state, &prefix, Some(key)))
}

fn key_after(state: &State, prefix: &str, after: Option<&str>) -> Option<String> {
    let (key, _) = state.kv_scan(prefix, after).next()?;
    Some(key.to_owned())
}

/// Compares two requests' keys by their last parts, which begin with the time.
fn is_before(one: &str, other: &str) -> bool {
    one.rsplit('/').next() < other.rsplit('/').next()
}

/// The key of the request with this id, while that is in its queue.
fn key_of(state: &State, wanted: &str) -> Option<String> {
    let plugin = super::job_of(wanted)?;
    keys(state, plugin).find(|key| id(plugin, key) == wanted)
}

/// The pending request with this id.
pub(crate) fn find(state: &State, id: &str) -> Option<Pending> {
    Pending::read(state, super::job_of(id)?, &key_of(state, id)?)
}

/// The number of a plugin's requests that have yet to run.
pub fn waiting_runs(state: &State, plugin: &str) -> usize {
    pending(state, plugin)
        .filter(|request| request.cancellation(state).is_none())
        .count()
}

/// The number of those that are not suspended.
pub fn runnable_runs(state: &State, plugin: &str) -> usize {
    active(state, plugin)
        .filter(|request| request.cancellation(state).is_none())
        .count()
}

/// Fails if a plugin's queue is full.
pub(crate) fn check_room(state: &State, plugin: &str) -> Result<(), ChangeError> {
    let sizes: Vec<usize> = keys(state, plugin)
        .filter_map(|key| Some(state.kv_get(&key)?.len()))
        .collect();
    if sizes.len() < MAX_REQUESTS && sizes.iter().sum::<usize>() < MAX_BYTES {
        return Ok(());
    }
    Err(ChangeError::Refused(format!(
        "the queue of `{plugin}` is full: {} requested runs are waiting, and the limit is \
         {MAX_REQUESTS} or 1 MiB. Wait, or cancel some; see `aedile runs requested --plugin {plugin}`",
        sizes.len()
    )))
}

impl Pending {
    pub(crate) fn read(state: &State, plugin: &str, key: &str) -> Option<Self> {
        let id = id(plugin, key);
        if has_outcome(state, &id) {
            return None;
        }
        let stored = serde_json::from_slice(state.kv_get(key)?);
        let mut request = Self {
            is_damaged: stored.is_err(),
            ..Self::with_id(id, plugin, key.to_owned(), stored.unwrap_or_default())
        };
        let initial = std::mem::replace(
            &mut request.progress,
            RequestProgress::read(state, &request.id),
        );
        request.progress.run = initial.run.or(request.progress.run);
        request.progress.may_have_committed |= initial.may_have_committed;
        request.is_suspended = is_suspended(state, &request.id);
        let mut interruptions = request.interruptions(state).into_iter();
        let claim = request.progress.claim.as_ref();
        if let Some(interruption) =
            interruptions.find(|interruption| Some(&interruption.claim) == claim)
        {
            request.progress.refund_attempt();
            request.progress.items = interruption.items;
        }
        Some(request)
    }

    pub(crate) fn new(plugin: &str, key: String, stored: StoredRequest) -> Self {
        Self::with_id(id(plugin, &key), plugin, key, stored)
    }

    fn with_id(id: String, plugin: &str, key: String, stored: StoredRequest) -> Self {
        let retry = stored.retry.as_ref();
        let progress = RequestProgress {
            run: retry.map(|run| RunIdentity {
                id: run.id.clone(),
                scheduled_at: run.scheduled_at,
            }),
            may_have_committed: retry.is_some_and(|run| run.may_have_committed),
            ..RequestProgress::default()
        };
        Self {
            id,
            key,
            plugin: plugin.to_owned(),
            stored,
            progress,
            is_damaged: false,
            is_suspended: false,
        }
    }

    /// Whether it is known to be no more than a new run without an input.
    pub fn is_plain(&self) -> bool {
        self.stored.input.is_none() && self.stored.retry.is_none() && !self.is_damaged
    }

    /// Whether its run may have had a tick before the current attempt.
    pub fn has_begun(&self) -> bool {
        let is_repeated = (self.stored.retry.as_ref()).is_some_and(|run| run.began.is_some());
        is_repeated || self.progress.attempts > 1 || self.progress.last_run.is_some()
    }

    /// Its id and the run that it retries, unless an earlier release may have used up that permission.
    pub fn retried(&self) -> Option<(String, RetriedRun)> {
        if !self.progress.knows_marks {
            return None;
        }
        Some((self.id.clone(), self.stored.retry.clone()?))
    }

    /// Whether its run may have taken effect without a mark. The job may have `changed` since it began.
    pub fn has_unmarked_effects(&self, has_changed: bool) -> bool {
        let progress = &self.progress;
        let is_earlier_release = progress.run.is_some() && !progress.knows_marks;
        is_earlier_release
            || match &self.stored.retry {
                Some(run) => run.began.is_some() && !run.is_keyed,
                None => has_changed && progress.may_have_committed,
            }
    }

    /// Its interruptions, latest first.
    fn interruptions(&self, state: &State) -> Vec<Interruption> {
        let value = state.kv_get(&format!("{INTERRUPTED}{}", self.id));
        value
            .and_then(|value| serde_json::from_slice(value).ok())
            .unwrap_or_default()
    }

    /// The command that adds a term to the interruptions. It needs no fence, because it only concerns
    /// that term's own claim.
    pub fn report_interruption(&self, state: &State, claim: Claim) -> Command {
        let items = self.progress.items;
        let mut interruptions = self.interruptions(state);
        interruptions.insert(0, Interruption { claim, items });
        interruptions.truncate(MAX_INTERRUPTIONS);
        Command::PutKv {
            key: format!("{INTERRUPTED}{}", self.id),
            value: serde_json::to_vec(&interruptions).unwrap_or_default(),
        }
    }

    /// Whether it still has no outcome.
    pub fn is_queued(&self, state: &State) -> bool {
        state.kv_get(&self.key).is_some() && !has_outcome(state, &self.id)
    }

    /// Whether the term that claimed it still lasts. Read `leases` after the request.
    pub fn is_running(&self, leases: &[LeaseStatus]) -> bool {
        let Some(claim) = &self.progress.claim else {
            return false;
        };
        leases.iter().any(|lease| {
            lease.name == claim.lease && lease.epoch == claim.epoch && lease.left_ms > 0
        })
    }

    /// Why it must not run any more. A removal cancels it by itself, so that neither a crash nor a
    /// race can leave it for a later deploy.
    pub fn cancellation(&self, state: &State) -> Option<String> {
        if let Some(reason) = state.kv_get(&format!("{CANCEL}{}", self.id)) {
            return Some(String::from_utf8_lossy(reason).into_owned());
        }
        let seen = revision_key(&self.plugin, self.stored.revision.unwrap_or(0));
        let removal = state
            .kv_scan(&format!("{PREFIX}{}/rev/", self.plugin), Some(&seen))
            .filter_map(|(key, value)| read(state, &self.plugin, key, value).ok())
            .filter(|later| {
                self.stored.revision.is_some() || later.record.at_ms >= self.stored.at_ms
            })
            .find(|later| later.record.action == Action::Remove)?;
        Some(format!(
            "{} removed the job in revision {}",
            removal.record.who, removal.number
        ))
    }

    pub(crate) fn enqueue(&self) -> Command {
        Command::PutKvIfAbsent {
            key: self.key.clone(),
            value: serde_json::to_vec(&self.stored).unwrap_or_default(),
        }
    }

    /// The command that stores its progress.
    pub fn save_progress(&self) -> Command {
        Command::PutKv {
            key: format!("{PROGRESS}{}", self.id),
            value: serde_json::to_vec(&self.progress).unwrap_or_default(),
        }
    }

    /// The command that cancels it, unless that has been done.
    pub fn cancel(&self, reason: &str) -> Command {
        Command::PutKvIfAbsent {
            key: format!("{CANCEL}{}", self.id),
            value: reason.into(),
        }
    }

    /// Its record in this state.
    pub fn record(&self, state: RunState, reason: Option<String>) -> RequestedRun {
        let may_have_committed = self.progress.may_have_committed && state != RunState::Succeeded;
        let has_ticked = state.is_final() && self.progress.attempts > 0;
        let run = match &self.progress.run {
            None if has_ticked => Some(RunIdentity::of_request(&self.key)),
            run => run.clone(),
        };
        let unsettled = run
            .as_ref()
            .filter(|_| may_have_committed && state.is_final());
        let reason = match (unsettled.map(|run| retry_advice(&run.id)), reason) {
            (Some(advice), Some(reason)) => Some(format!("{reason}; {advice}")),
            (advice, reason) => advice.or(reason),
        };
        RequestedRun {
            scheduled_at: run.as_ref().and_then(|run| run.scheduled_at),
            run_id: run.map(|run| run.id),
            retry: self.stored.retry.is_some(),
            may_have_committed,
            id: self.id.clone(),
            plugin: self.plugin.clone(),
            who: self.stored.who.clone(),
            at: self.stored.at_ms,
            input: self.stored.input.clone(),
            state,
            attempts: self.progress.attempts,
            retry_at: if state == RunState::Retrying {
                self.progress.retry_at
            } else {
                None
            },
            ended: None,
            reason,
            last_run: self.progress.last_run.clone(),
            done_items: self.progress.items.done,
            failed_items: self.progress.items.failed,
            suspended: self.is_suspended && !state.is_final(),
            waits_for: None,
        }
    }
}
