//! An overview of the cluster's nodes and plugins, for text, JSON and the dashboard.

use aedile_backup::admission::Refusal;
use aedile_control as control;
use aedile_control::{
    ClusterReport, Heartbeat, Heartbeats, Jobs, LeaseStatus, Record, Revision, Role, RunLimits,
    SHARED_LEASE, Status, Versions, WantedState, configured_run_limits, why_unproven,
};
use aedile_log::{LogError, NodeRecord, Reader, View};
use aedile_state::State;
use serde::Serialize;

use crate::Cluster;
use crate::change::difference::{Difference, differences};
use crate::inspect::health::stored_facts;
use crate::inspect::listing::Listing;
use crate::standalone::admission::report::known_refusal;

/// What the database says about the nodes and their plugins.
#[derive(Debug)]
pub struct Overview {
    /// The database's time in Unix milliseconds.
    pub now: i64,
    /// The replicated state.
    pub view: View,
    /// The heartbeats.
    pub nodes: Vec<NodeRecord>,
    /// Each job's status.
    pub jobs: Jobs,
    /// Why a standalone database runs no job.
    pub refusal: Option<Refusal>,
}

impl Overview {
    /// Reads it. The cluster's store is asked only briefly, and only about a standalone database.
    ///
    /// # Errors
    /// The database fails or its log is unreadable.
    pub async fn read(reader: &Reader, cluster: &Cluster) -> Result<Self, LogError> {
        let (nodes, leases, now) = heartbeats(reader).await?;
        let facts = stored_facts(reader).await?;
        // Read last, so that it has every revision that a heartbeat mentions.
        let view = reader.view().await?;
        let heartbeats = Heartbeats::stored(&nodes, &leases, now);
        let jobs = Jobs::join(&view.state, &facts, heartbeats, now);
        let refusal =
            known_refusal(reader, &view.state, (&nodes, &leases, now), Some(cluster)).await;
        Ok(Self {
            now,
            view,
            nodes,
            jobs,
            refusal,
        })
    }

    /// The run limits of a running plugin. Nodes do not report those of a plugin file.
    pub fn run_limits(&self, plugin: &ClusterReport) -> RunLimits {
        let (state, name) = (&self.view.state, &plugin.status.name);
        match plugin.status.revision {
            Some(number) if !control::uses_local_settings(state, name, number) => {
                let revision = control::revision(state, name, number).and_then(Result::ok);
                revision
                    .map(|revision| revision.record.spec.run_limits)
                    .unwrap_or_default()
            }
            _ => {
                let node = self.nodes.iter().find(|node| node.node == plugin.node);
                node.map(|node| configured_run_limits(&Heartbeat::of(node), name))
                    .unwrap_or_default()
            }
        }
    }

    /// What a summary for people shows.
    pub fn listing(&self) -> Listing {
        Listing::of(&self.view.state)
            .with_nodes(&self.nodes)
            .with_jobs(self.jobs.health())
    }

    /// A plugin's versions. `builtin` has the local settings of a built-in plugin.
    pub fn versions(&self, name: &str, builtin: Option<&Record>) -> JobVersions {
        let report = self.jobs.get(name).report.as_ref();
        JobVersions::of(&self.view.state, name, builtin, report)
    }
}

/// The heartbeats, the leases and the database's time. The leases are read later, so that they
/// reveal an outdated role.
pub(crate) async fn heartbeats(
    reader: &Reader,
) -> Result<(Vec<NodeRecord>, Vec<LeaseStatus>, i64), LogError> {
    let nodes = reader.nodes().await?;
    let now = reader.database_now().await?.0;
    let rows = reader.lease_rows().await?.into_iter();
    Ok((
        nodes,
        rows.map(|row| LeaseStatus::new(row, now)).collect(),
        now,
    ))
}

/// A node's role, as far as the leases and the age of its heartbeat confirm it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "kebab-case")]
pub enum NodeRole {
    /// It has not read the lease yet.
    Starting,
    /// It does not contend for the lease.
    Ineligible,
    /// It contends for the lease.
    Follower,
    /// It holds the lease.
    Holder,
    /// It held the lease when it last reported, and has lost it since.
    FormerHolder,
    /// It cannot reach the database.
    Unreachable,
    /// Its database refuses writes.
    WrongRole,
    /// It has stopped.
    Stopped,
    /// It has stopped reporting.
    Gone,
    /// Another version wrote its status in an unknown format.
    Unknown,
}

impl NodeRole {
    /// The role of a node that last reported `status`. Takes out of that status the leases that
    /// the node no longer holds, because a crashed node cannot.
    pub(crate) fn settle(status: Option<&mut Status>, gone: bool, leases: &[LeaseStatus]) -> Self {
        let Some(status) = status else {
            return if gone { Self::Gone } else { Self::Unknown };
        };
        for named in &mut status.named_leases {
            if has_lost(named.role, &named.name, &named.holder, leases) {
                (named.role, named.authority_ms) = (Role::Follower, None);
            }
        }
        let is_former = has_lost(status.role, SHARED_LEASE, &status.holder, leases);
        if is_former {
            (status.role, status.authority_ms) = (Role::Follower, None);
        }
        match status.role {
            Role::Stopped => Self::Stopped,
            _ if gone => Self::Gone,
            _ if is_former => Self::FormerHolder,
            Role::Starting => Self::Starting,
            Role::Ineligible => Self::Ineligible,
            Role::Follower => Self::Follower,
            Role::Holder => Self::Holder,
            Role::Unreachable => Self::Unreachable,
            Role::WrongRole => Self::WrongRole,
        }
    }
}

/// Whether a node that has reported this role no longer holds the lease.
fn has_lost(role: Role, lease: &str, holder: &str, leases: &[LeaseStatus]) -> bool {
    role == Role::Holder && !leases.iter().any(|row| row.is_held_by(lease, holder))
}

/// A job's live version, and the candidate that is to replace it.
#[derive(Clone, Debug)]
pub struct JobVersions {
    /// The version that ticks; `None` for a removed plugin or a plugin file.
    pub live: Option<Version>,
    /// The candidate, if there is one.
    pub candidate: Option<Candidate>,
}

/// A module with its settings.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Version {
    /// Its revision; 0 for a built-in plugin that follows each node's configuration.
    pub revision: u64,
    /// Its settings, without what has been revoked since.
    pub record: Record,
    /// Its `attempts`, `deadline` and `idempotent`.
    pub run_limits: RunLimits,
}

/// A version that is not live yet.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Candidate {
    /// Its revision.
    pub revision: u64,
    /// Its settings.
    pub record: Record,
    /// Its `attempts`, `deadline` and `idempotent`.
    pub run_limits: RunLimits,
    /// Its progress; null if it is no canary, but waits for a grant.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub canary: Option<CanaryProgress>,
    /// Why it does not advance, if the leader says.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub obstacle: Option<String>,
    /// What it would change for the live version.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub differences: Vec<Difference>,
}

/// The runs of a canary under the current leader.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct CanaryProgress {
    /// Those that are done.
    pub done: u32,
    /// Those that it needs.
    pub of: u32,
    /// Those whose result differed from the live version's.
    pub differing: u32,
    /// How the last of those differed.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub last: Option<String>,
    /// Why it waits for `promote`, under any leader; null while it can be promoted automatically.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub awaits_promotion: Option<String>,
}

impl JobVersions {
    /// `builtin` has the local settings of a built-in plugin, and `reported` its leader's status.
    pub fn of(
        state: &State,
        name: &str,
        builtin: Option<&Record>,
        reported: Option<&ClusterReport>,
    ) -> Self {
        let Versions {
            live, candidate, ..
        } = Versions::of(state, name, builtin);
        let candidate = candidate.map(|Revision { number, record }| {
            let live = live.as_ref().map(|live| &live.record);
            Candidate::new(
                number,
                record,
                live,
                reported,
                why_unproven(state, name, number),
            )
        });
        let live = live.map(|Revision { number, record }| Version {
            revision: number,
            run_limits: record.spec.run_limits,
            record,
        });
        Self { live, candidate }
    }
}

impl Candidate {
    fn new(
        number: u64,
        record: Record,
        live: Option<&Record>,
        reported: Option<&ClusterReport>,
        awaits_promotion: Option<String>,
    ) -> Self {
        let mut progress = CanaryProgress {
            of: record.canary,
            awaits_promotion,
            ..CanaryProgress::default()
        };
        let wanted = reported.and_then(|plugin| plugin.status.wanted.as_ref());
        let obstacle = match wanted
            .filter(|wanted| wanted.number == number)
            .map(|wanted| wanted.state.clone())
        {
            Some(WantedState::Canary {
                done,
                differing,
                last,
                ..
            }) => {
                (progress.done, progress.differing, progress.last) = (done, differing, last);
                reported.and_then(|plugin| plugin.status.canary_error.clone())
            }
            Some(WantedState::NeedsApproval { command, .. }) => {
                Some(format!("it needs approval: {command}"))
            }
            Some(WantedState::Refused { reason } | WantedState::Retrying { reason, .. }) => {
                Some(reason)
            }
            _ => None,
        };
        Self {
            revision: number,
            canary: if record.canary > 0 {
                Some(progress)
            } else {
                None
            },
            obstacle,
            differences: differences(live, Some(&record.promoted())),
            run_limits: record.spec.run_limits,
            record,
        }
    }
}
