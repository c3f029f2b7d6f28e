//! Implements the `health` interface.

use std::sync::Arc;

use aedile_app_db::without_quotations;
use aedile_control::model::error::chain;
use aedile_control::model::lock;
use aedile_control::model::status::lease_statuses;
use aedile_control::revisions::rollback::last_automatic_rollback;
use aedile_control::status::job_health::freezes::{Freeze, ended_freezes, explain_lateness};
use aedile_control::{HealthState, Heartbeats, JobHealth, Jobs, LeaseStatus, terms};
use aedile_engine::wit;
use aedile_guard::backend::{Backend, BackendError};
use aedile_log::LogError;
use aedile_state::State;

use super::PluginHost;
use crate::tasks::health::HealthCache;

/// The records of the lease history that are searched for freezes.
const RECENT_TERM_RECORDS: u32 = 200;

impl<B: Backend> PluginHost<B> {
    /// A page of the jobs, by name. A dry run sees none.
    pub(crate) async fn job_health(
        &self,
        after: Option<String>,
        limit: u32,
    ) -> Result<Vec<wit::JobHealth>, BackendError> {
        let Some(cache) = &self.tasks.health else {
            if let Some(dry) = self.guards.backend.dry() {
                dry.note_answers(&self.plugin, |answers| answers.lacks_health = true);
            }
            return Ok(Vec::new());
        };
        let known = lock(&cache.last_answer).clone();
        let jobs = match known {
            Some((tick, jobs)) if tick == self.now => jobs,
            _ => Box::pin(read(cache)).await?,
        };
        *lock(&cache.last_answer) = Some((self.now, jobs.clone()));
        let page = jobs
            .iter()
            .filter(|job| Some(&job.plugin) > after.as_ref())
            .take(limit as usize);
        Ok(page.map(|job| convert(job, &self.view.state)).collect())
    }
}

async fn read(cache: &HealthCache) -> Result<Arc<[JobHealth]>, BackendError> {
    let (log, unavailable) = (cache.log(), |error: LogError| {
        BackendError::Unavailable(chain(&error))
    });
    let nodes = log.records().nodes().await.map_err(unavailable)?;
    let leases = lease_statuses(log).await.map_err(unavailable)?;
    if !cache.refresh().await {
        return Err(BackendError::Unavailable(
            "the table aedile_health cannot be read".to_owned(),
        ));
    }
    let now = cache.now();
    let heartbeats = Heartbeats::stored(&nodes, &leases, now);
    let joined = Jobs::join(&log.view().state, &cache.known(), heartbeats, now);
    let mut jobs = Vec::from_iter(joined.health().cloned());
    let freezes = recent_freezes(cache, &leases).await;
    for job in &mut jobs {
        if let (HealthState::Late, Some(since), Some(reason)) =
            (job.state, job.since, &mut job.reason)
        {
            *reason = explain_lateness(reason, since, now, &freezes);
        }
        let resolved = job.resolved.as_mut();
        if let Some(late) = resolved.filter(|incident| incident.state == HealthState::Late) {
            late.reason = explain_lateness(&late.reason, late.since, late.until, &freezes);
        }
    }
    Ok(jobs.into())
}

/// A freeze changes the epochs, so the history is read once in a term. Without it, all lateness counts.
async fn recent_freezes(cache: &HealthCache, leases: &[LeaseStatus]) -> Vec<Freeze> {
    let epochs: Vec<u64> = leases.iter().map(|lease| lease.epoch).collect();
    let (read_at, known) = lock(&cache.freezes).clone();
    if read_at == epochs {
        return known;
    }
    let Ok(records) = cache.log().records().terms(RECENT_TERM_RECORDS).await else {
        return known;
    };
    let freezes = ended_freezes(&terms(&records, leases), cache.now());
    *lock(&cache.freezes) = (epochs, freezes.clone());
    freezes
}

/// A reason is bound for a chat or a pager, so it must have no value from a row.
fn convert(job: &JobHealth, state: &State) -> wit::JobHealth {
    wit::JobHealth {
        name: job.plugin.clone(),
        condition: condition(job.state),
        since: job.since,
        reason: without_quotations(job.reason.as_deref().unwrap_or_default()),
        permanent: job.permanent,
        alerting: job.alerting,
        last_success: job.last_success,
        next_run: job.next_run,
        resolved: job.resolved.clone().map(|incident| wit::Incident {
            condition: condition(incident.state),
            since: incident.since,
            until: incident.until,
            reason: without_quotations(&incident.reason),
        }),
        rollback: last_automatic_rollback(state, &job.plugin).map(|rollback| wit::Rollback {
            revision: rollback.number - 1,
            at: rollback.record.at_ms,
            reason: without_quotations(&rollback.record.why),
        }),
    }
}

fn condition(state: HealthState) -> wit::Condition {
    match state {
        HealthState::Failing => wit::Condition::Failing,
        HealthState::Late => wit::Condition::Late,
        HealthState::Ok => wit::Condition::Ok,
        HealthState::New => wit::Condition::New,
        HealthState::Off => wit::Condition::Off,
    }
}
