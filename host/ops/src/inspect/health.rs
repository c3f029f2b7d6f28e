//! The jobs' health, for summaries and lists.

use aedile_control::{HealthState, Heartbeats, JobHealth, Jobs, KnownFacts, LeaseStatus};
use aedile_log::{LogError, NodeRecord, Reader, health_rows};
use aedile_state::State;
use serde::Serialize;

use crate::connection::with_reader;
use crate::inspect::listing::{Listing, Subject};
use crate::inspect::overview::heartbeats;
use crate::{Cluster, Error};

impl Cluster {
    /// Each job's health as `aedile status` lists it, with failing and late jobs first. It needs no
    /// running node.
    ///
    /// # Errors
    /// The database fails or its log is unreadable.
    pub async fn job_health(&self) -> Result<Vec<JobHealth>, Error> {
        with_reader(self.reader(), async |reader| {
            let (nodes, leases, now) = heartbeats(reader).await?;
            let view = reader.view().await?;
            Ok(read(reader, &view.state, &nodes, &leases, now).await?)
        })
        .await
    }
}

/// The number of jobs in each state.
#[derive(Clone, Copy, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct HealthCounts {
    failing: usize,
    late: usize,
    ok: usize,
    new: usize,
    off: usize,
}

impl HealthCounts {
    /// Counts these jobs.
    pub fn of(jobs: &[JobHealth]) -> Self {
        let [failing, late, ok, new, off] = HealthState::ALL.map(|state| count(jobs, state));
        Self {
            failing,
            late,
            ok,
            new,
            off,
        }
    }
}

fn count(jobs: &[JobHealth], state: HealthState) -> usize {
    jobs.iter().filter(|job| job.state == state).count()
}

/// The counts in words, such as `1 failing, 12 ok`.
pub fn describe_counts(jobs: &[JobHealth]) -> String {
    let counts = HealthState::ALL
        .into_iter()
        .map(|state| (count(jobs, state), state.as_str()));
    let present = counts.filter(|(count, _)| *count > 0);
    present
        .map(|(count, state)| format!("{count} {state}"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Puts the failing jobs first and the late ones next, and leaves out the built-in plugins that a
/// standalone cluster has no use for.
pub fn listed_jobs(state: &State, jobs: &Jobs) -> Vec<JobHealth> {
    let listing = Listing::of(state).with_jobs(jobs.health());
    let listed = jobs
        .health()
        .filter(|job| listing.shows(Subject::Plugin(&job.plugin)));
    let mut jobs = Vec::from_iter(listed.cloned());
    jobs.sort_by_key(|job| {
        (
            job.state != HealthState::Failing,
            job.state != HealthState::Late,
        )
    });
    jobs
}

/// Reads the stored facts. A login without access to their table gets what the heartbeats show.
pub(crate) async fn stored_facts(reader: &Reader) -> Result<KnownFacts, LogError> {
    match health_rows(reader).await {
        Ok(rows) => Ok(KnownFacts::stored(rows)),
        Err(error) => {
            // An outage fails this too.
            reader.database_now().await?;
            tracing::warn!(%error, "cannot read aedile_health; the jobs' health is estimated");
            Ok(KnownFacts::stored(None))
        }
    }
}

/// The [listed](listed_jobs) jobs, given the heartbeats and leases at `now`.
pub(crate) async fn read(
    reader: &Reader,
    state: &State,
    nodes: &[NodeRecord],
    leases: &[LeaseStatus],
    now: i64,
) -> Result<Vec<JobHealth>, LogError> {
    let facts = stored_facts(reader).await?;
    let jobs = Jobs::join(state, &facts, Heartbeats::stored(nodes, leases, now), now);
    Ok(listed_jobs(state, &jobs))
}
