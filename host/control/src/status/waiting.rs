//! Says what a plugin's next run, or a requested one, waits for.

use serde::{Deserialize, Serialize};

use super::job_status::ClusterReport;
use crate::model::report::Problem;
use crate::model::status::{JobReport, JobState, LeaseStatus, WantedState};
use crate::model::timetable::ON_DEMAND;
use crate::model::wait::{Wait, WaitCause};
use crate::revisions::unproven::awaited_promotion;
use crate::{RequestedRun, RunState, SHARED_LEASE};

/// The kind of thing that a run waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum WaitKind {
    /// A node that holds the plugin's lease.
    Leader,
    /// The end of a freeze.
    Unfreeze,
    /// An operator who enables the plugin, or takes it off the stop file.
    Enable,
    /// A grant that the module needs.
    Grant,
    /// A version that the leader can run.
    Deploy,
    /// The leader, which is loading a revision.
    Load,
    /// The promotion of a canary, because no earlier version can run.
    Canary,
    /// The end of the delay after a failed tick.
    Retry,
    /// A request, because the plugin is on demand.
    Request,
    /// Earlier requests.
    Queue,
    /// An operator who resumes or cancels a request that a restore has suspended.
    Resume,
    /// One of the leader's connections to a database.
    Connection,
    /// The end of a transaction that locks the run's key.
    Key,
    /// The verification of the metadata against the store.
    Store,
    /// The end of a pause that the job has asked for.
    Pause,
}

/// What a run waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct WaitReason {
    /// Its kind.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub kind: WaitKind,
    /// The words that follow "waits for", with the remedy if there is one.
    pub text: String,
}

fn reason(kind: WaitKind, text: impl Into<String>) -> WaitReason {
    WaitReason {
        kind,
        text: text.into(),
    }
}

/// What a plugin's next run waits for, other than its scheduled time. `leads` says whether the node
/// that reported `status` and `problems` holds the plugin's lease.
pub(crate) fn of_job(
    status: &JobReport,
    problems: &[Problem],
    leads: bool,
    leases: &[LeaseStatus],
) -> Option<WaitReason> {
    if status.state == JobState::Disabled && status.is_from_file() {
        return Some(file_obstacle(status, problems));
    }
    if let Some(obstacle) = obstacle(status, leads, leases) {
        return Some(obstacle);
    }
    if let Some(Wait { cause, text }) = &status.wait {
        let kind = match cause {
            WaitCause::Connection => WaitKind::Connection,
            WaitCause::Key => WaitKind::Key,
            WaitCause::Store | WaitCause::Address => WaitKind::Store,
            WaitCause::Pause => WaitKind::Pause,
        };
        return Some(reason(kind, text));
    }
    match status.state {
        _ if status.schedule == ON_DEMAND => Some(reason(WaitKind::Request, "a request")),
        JobState::Backoff => Some(reason(WaitKind::Retry, "the end of its backoff")),
        JobState::Quarantined => Some(reason(WaitKind::Retry, "the end of its quarantine")),
        _ => None,
    }
}

/// What a request waits for. `first` is the id at the head of its queue.
pub(crate) fn of_request(
    request: &RequestedRun,
    first: Option<&str>,
    plugin: Option<&ClusterReport>,
    leases: &[LeaseStatus],
) -> Option<WaitReason> {
    if request.state == RunState::Running {
        let reason = plugin?.waits_for.clone();
        return reason.filter(|reason| reason.kind == WaitKind::Pause);
    }
    if request.suspended {
        let text = format!(
            "an operator, because it may have run before the restore: aedile runs resume {0}, or \
             aedile runs cancel {0}",
            request.id
        );
        return Some(reason(WaitKind::Resume, text));
    }
    let Some(ClusterReport {
        status, waits_for, ..
    }) = plugin
    else {
        let text = "a node that has the job; see `aedile status`";
        return Some(
            freeze(SHARED_LEASE, leases).unwrap_or_else(|| reason(WaitKind::Leader, text)),
        );
    };
    let holds_up_requests =
        |reason: &WaitReason| !matches!(reason.kind, WaitKind::Request | WaitKind::Retry);
    let obstacle = waits_for.clone().filter(holds_up_requests);
    if let Some(obstacle) = obstacle.or_else(|| loading(status)) {
        return Some(obstacle);
    }
    match first {
        Some(first) if first != request.id => {
            let text = format!("earlier requests, starting with {first}");
            Some(reason(WaitKind::Queue, text))
        }
        _ if request.state == RunState::Retrying => {
            Some(reason(WaitKind::Retry, "its next attempt"))
        }
        _ => None,
    }
}

/// What keeps a plugin from ticking at all.
fn obstacle(status: &JobReport, leads: bool, leases: &[LeaseStatus]) -> Option<WaitReason> {
    let name = &status.name;
    let lease = status.lease.as_deref().unwrap_or(SHARED_LEASE);
    match status.state {
        JobState::Absent => Some(rollout(status).unwrap_or_else(|| {
            let text = format!("a version that can run; see `aedile plugin show {name}`");
            reason(WaitKind::Deploy, text)
        })),
        // A version that exceeds the latest revision's grants is disabled too.
        JobState::Disabled => Some(rollout(status).unwrap_or_else(|| {
            let text = format!("the job to be enabled: aedile plugin enable {name}");
            reason(WaitKind::Enable, text)
        })),
        _ if !leads => Some(freeze(lease, leases).unwrap_or_else(|| leader(lease, leases))),
        JobState::Stopped => Some(reason(
            WaitKind::Enable,
            "the job's removal from the leader's stop file",
        )),
        _ => None,
    }
}

/// Why a plugin from a directory is disabled. A refused settings file does that only if it takes a
/// right away.
fn file_obstacle(status: &JobReport, problems: &[Problem]) -> WaitReason {
    let file = &status.origin;
    match problems.iter().find(|problem| problem.origin == *file) {
        Some(problem) => reason(
            WaitKind::Grant,
            format!("a missing grant: {}", problem.text),
        ),
        None => {
            let text = format!("the job to be enabled in the settings file of {file}");
            reason(WaitKind::Enable, text)
        }
    }
}

/// What keeps the latest revision from running.
fn rollout(status: &JobReport) -> Option<WaitReason> {
    let wanted = status.wanted.as_ref()?;
    let number = wanted.number;
    match &wanted.state {
        WantedState::NeedsApproval { command, .. } => Some(reason(
            WaitKind::Grant,
            format!("a missing grant: {command}"),
        )),
        WantedState::Refused { reason: cause } => {
            let text = format!("a version that can run, unlike revision {number}: {cause}");
            Some(reason(WaitKind::Deploy, text))
        }
        WantedState::Retrying { reason: cause, .. } => {
            let text = format!("the module of revision {number}: {cause}");
            Some(reason(WaitKind::Load, text))
        }
        WantedState::Canary {
            awaits_promotion: Some(cause),
            ..
        } if status.state == JobState::Absent => Some(reason(
            WaitKind::Canary,
            awaited_promotion(&status.name, cause),
        )),
        WantedState::Canary { done, of, .. } if status.state == JobState::Absent => {
            let progress = (status.error.clone()).unwrap_or_else(|| format!("{done} of {of} runs"));
            let text = format!("the promotion of revision {number}: {progress}");
            Some(reason(WaitKind::Canary, text))
        }
        _ => loading(status),
    }
}

/// A run that is requested after a change is meant for the changed plugin.
fn loading(status: &JobReport) -> Option<WaitReason> {
    let wanted = status.wanted.as_ref()?;
    if !matches!(wanted.state, WantedState::Fetching | WantedState::Compiling) {
        return None;
    }
    let text = format!("the leader to load revision {}", wanted.number);
    Some(reason(WaitKind::Load, text))
}

fn freeze(lease: &str, leases: &[LeaseStatus]) -> Option<WaitReason> {
    // A freeze of the shared lease stops every plugin.
    let mut rows = leases
        .iter()
        .filter(|row| row.name == lease || row.name == SHARED_LEASE);
    let who = rows.find_map(|row| row.frozen.as_ref())?;
    let text = format!("the end of the freeze by {who}: aedile lease unfreeze");
    Some(reason(WaitKind::Unfreeze, text))
}

fn leader(lease: &str, leases: &[LeaseStatus]) -> WaitReason {
    let held = leases
        .iter()
        .find(|row| row.name == lease && row.holder.is_some());
    let text = match held {
        Some(row) if row.native => {
            "a leader; PicoMQ holds the lease, so a node needs --take-over".to_owned()
        }
        Some(_) => format!("a leader of the lease `{lease}` that has the job; see `aedile status`"),
        None => format!("a leader of the lease `{lease}`; see `aedile status`"),
    };
    reason(WaitKind::Leader, text)
}
