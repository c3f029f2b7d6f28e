//! Writes the heartbeat row, which shows that this node is alive and what it runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, doubled};
use aedile_control as control;
use aedile_control::model::activity::Activity;
use aedile_control::model::error::chain;
use aedile_control::model::wait::WaitCause;
use aedile_control::node::listings::Listings;
use aedile_control::{Heartbeat, JobState, Role, Status, StopFile, WantedState, zone_rules};
use aedile_log::NodeRecord;
use aedile_state::Mode;
use tokio_util::sync::CancellationToken;

use crate::node::activity_row::{ActivityReport, ActivityRow};
use crate::node::context::NodeContext;
use crate::node::row_name::RowName;
use crate::node::status::{StatusBuilder, build_interval};

/// The usual minimum time between heartbeats.
const MIN_INTERVAL: Duration = Duration::from_secs(2);
/// How many changes of the [`Summary`] are reported without that pause, so that an operator who
/// waits for a rollout does not wait for the heartbeat too.
const BURST: u32 = 8;
/// Changes within this time share a heartbeat.
const COALESCE: Duration = Duration::from_millis(50);
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes a heartbeat periodically, and soon after the role, the plugins or their activity change.
#[derive(Debug)]
pub(crate) struct HeartbeatWriter {
    context: Arc<NodeContext>,
    row: RowName,
    last: Option<BootInstant>,
    activity_row: ActivityRow,
    /// When the early heartbeats so far would have ended at one per [`MIN_INTERVAL`].
    paced_until: BootInstant,
    written: Option<Summary>,
    reported: BTreeMap<String, Activity>,
    reported_at: BootInstant,
    /// Consecutive failed writes.
    failures: u32,
}

/// The parts of the status whose change triggers an early heartbeat.
#[derive(Debug, PartialEq)]
struct Summary {
    role: Role,
    ineligible_reason: Option<String>,
    epoch: u64,
    /// A database that has lost rows may have lost the last heartbeat too.
    reloads: u64,
    named_leases: Vec<(String, Role, u64)>,
    plugins: Vec<JobSummary>,
    /// A command waits for a heartbeat after a removal, even of a plugin that the node never had.
    revisions: usize,
    problems: usize,
    stop_file: Option<StopFile>,
    store_suspect: Option<String>,
    backup_fails: bool,
    truncation_fails: bool,
    may_have_copy: bool,
    listings: Listings,
}

#[derive(Debug, PartialEq)]
struct JobSummary {
    name: String,
    digest: String,
    healthy: bool,
    quarantined: bool,
    has_ticked: bool,
    has_next_run: bool,
    disabled: bool,
    /// A canary's runs, and whether it waits for its promotion.
    canary: (u32, bool),
    wait: Option<WaitCause>,
    revision: Option<u64>,
    desired: Option<(u64, &'static str)>,
}

impl HeartbeatWriter {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self {
            context,
            row: RowName::default(),
            last: None,
            activity_row: ActivityRow::default(),
            reported_at: BootInstant::default(),
            paced_until: BootInstant::default(),
            written: None,
            reported: BTreeMap::new(),
            failures: 0,
        }
    }

    /// Writes heartbeats until `stop`, then a final one. Runs as a separate task, so that a
    /// hung database cannot block the supervisor.
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut changes = self.context.plugins.stats.changes();
        let mut leadership = self.context.leases.leadership.clone();
        while !stop.is_cancelled() {
            self.write_lease_history().await;
            self.beat_if_due().await;
            let clock = &self.context.deps.clock;
            let next_build = clock.boot() + build_interval(&self.context, Duration::ZERO);
            let plugins_changed = async {
                changes.another().await;
                clock.sleep_until(next_build).await;
            };
            let changed = async {
                tokio::select! {
                    biased;
                    () = plugins_changed => {}
                    () = leadership.another() => {}
                }
                clock.sleep(COALESCE).await;
            };
            // A change that had to wait is reported as soon as the pause has ended.
            let pause = (self.reported_at + MIN_INTERVAL).since(clock.boot());
            let pause = if pause.is_zero() { MIN_INTERVAL } else { pause };
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                () = changed => {}
                () = clock.sleep(pause) => {}
            }
        }
        self.write_lease_history().await;
        self.last().await;
    }

    async fn write_lease_history(&self) {
        let context = &self.context;
        context
            .leases
            .history
            .write(&context.deps.log, &context.deps.clock)
            .await;
    }

    fn since_last(&self) -> Duration {
        let now = self.context.deps.clock.boot();
        self.last.map_or(Duration::MAX, |last| now.since(last))
    }

    async fn beat_if_due(&mut self) {
        let since = self.since_last();
        let now = self.context.deps.clock.boot();
        let is_early = since < MIN_INTERVAL;
        if is_early && self.paced_until.since(now) >= MIN_INTERVAL * BURST {
            return;
        }
        let status = StatusBuilder::new(&self.context).build();
        let due = since >= due_after(self.failures, self.context.deps.options.heartbeat);
        let changed = self.written.as_ref() != Some(&summarize(&self.context, &status));
        if (due && !is_early) || (self.failures == 0 && changed) {
            // Only early heartbeats use up the burst, so steady activity does not.
            if is_early {
                self.paced_until = self.paced_until.max(now) + MIN_INTERVAL;
            }
        } else if self.failures > 0 || self.report_activity().await == ActivityReport::Done {
            return;
        }
        self.beat(status).await;
        self.check_clock().await;
    }

    /// Reports new activity, at most once per [`MIN_INTERVAL`].
    async fn report_activity(&mut self) -> ActivityReport {
        let now = self.context.deps.clock.boot();
        if now.since(self.reported_at) < MIN_INTERVAL {
            return ActivityReport::Done;
        }
        let current = self.context.plugins.stats.activities.report();
        if !self.is_new(&current) {
            return ActivityReport::Done;
        }
        (self.reported, self.reported_at) = (current, now);
        self.activity_row.write(&self.context, &self.reported).await
    }

    /// Whether a run is in progress or has just ended, or a plugin has logged.
    fn is_new(&self, current: &BTreeMap<String, Activity>) -> bool {
        let mut all = current.values().chain(self.reported.values());
        all.any(|activity| activity.running.is_some())
            || current.iter().any(|(plugin, activity)| {
                self.reported.get(plugin).map(|old| old.log.end) != Some(activity.log.end)
            })
    }

    /// Followers read the database clock too, so that one that takes over after a
    /// jump knows the time from before it.
    async fn check_clock(&self) {
        let clock = &self.context.deps.clock;
        let log = &self.context.deps.log;
        if self.failures == 0 {
            let view = log.view();
            let guard = &self.context.clock_guard;
            let check = guard.check(clock, &view.state, log.database_now());
            // The next heartbeat tries again.
            let _ = clock.timeout(WRITE_TIMEOUT, check).await;
        }
    }

    /// Reports that this node has stopped.
    async fn last(&mut self) {
        let mut status = StatusBuilder::new(&self.context).build();
        status.role = Role::Stopped;
        status.detail.clear();
        status.authority_ms = None;
        self.beat(status).await;
    }

    async fn beat(&mut self, mut status: Status) {
        let clock = self.context.deps.clock.clone();
        // The write reports a failure of the database.
        let _ = clock
            .timeout(WRITE_TIMEOUT, self.row.check(&self.context, &status))
            .await;
        self.reported_at = *self.last.insert(clock.boot());
        let Some(row) = self.row.name(&status) else {
            return;
        };
        self.written = Some(summarize(&self.context, &status));
        status.node.clone_from(&row);
        let heartbeat = compose(&self.context, status);
        let text = match heartbeat.to_row() {
            Ok(text) => text,
            Err(error) => {
                tracing::warn!(%error, "failed to serialize the heartbeat");
                return;
            }
        };
        self.reported = heartbeat.activity;
        let mut record = NodeRecord {
            node: row,
            started: self.context.started,
            // The database fills in its own time.
            seen: self.context.deps.clock.unix(),
            version: self.context.deps.options.version.clone(),
            applied_index: heartbeat.status.applied_index,
            status: text,
        };
        self.activity_row
            .attach(&mut record, heartbeat.status.plugins.len());
        let records = self.context.deps.log.records();
        let error = match self
            .context
            .deps
            .clock
            .timeout(WRITE_TIMEOUT, records.heartbeat(&record))
            .await
        {
            Ok(Ok(())) => {
                self.failures = 0;
                self.row.written(clock.boot());
                return;
            }
            Ok(Err(error)) => chain(&error),
            Err(elapsed) => elapsed.to_string(),
        };
        self.failures = self.failures.saturating_add(1);
        tracing::warn!(%error, "failed to write the heartbeat");
    }
}

/// The node's heartbeat with this status.
pub(super) fn compose(context: &NodeContext, status: Status) -> Heartbeat {
    let deps = &context.deps;
    Heartbeat {
        truncation_problem: super::truncation::problem(context),
        archive: super::archive_health::of(context, &status),
        status,
        config: deps.services.node_config(&deps.options).report(),
        activity: context.plugins.stats.activities.report(),
        may_have_copy: context.admission.may_have_copy(&deps.log),
        zone_rules: zone_rules().to_owned(),
        standalone: Mode::of(&deps.log.view().state).is_reported_as_standalone(),
        refusal: context.admission.refusal(&deps.log),
        presence: context.admission.report(),
        stores_health: context.job_health.is_stored(),
    }
}

/// The delay until the next heartbeat. Failures are retried early, with exponential
/// backoff.
fn due_after(failures: u32, heartbeat: Duration) -> Duration {
    match failures {
        0 => heartbeat,
        failures => doubled(MIN_INTERVAL, failures - 1).min(heartbeat),
    }
}

fn summarize(context: &NodeContext, status: &Status) -> Summary {
    let plugins = status.plugins.iter().map(|plugin| JobSummary {
        name: plugin.name.clone(),
        digest: plugin.digest.clone(),
        healthy: plugin.error.is_none(),
        quarantined: plugin.state == JobState::Quarantined,
        has_ticked: plugin.last.is_some(),
        has_next_run: plugin.next.is_some(),
        disabled: plugin.state == JobState::Disabled,
        canary: match plugin.wanted.as_ref().map(|wanted| &wanted.state) {
            Some(WantedState::Canary {
                done,
                awaits_promotion,
                ..
            }) => (*done, awaits_promotion.is_some()),
            _ => (0, false),
        },
        wait: plugin.wait.as_ref().map(|wait| wait.cause),
        revision: plugin.revision,
        desired: plugin
            .wanted
            .as_ref()
            .map(|wanted| (wanted.number, wanted.state.as_str())),
    });
    let named = status.named_leases.iter();
    let named = named.map(|lease| (lease.name.clone(), lease.role, lease.epoch));
    Summary {
        may_have_copy: context.admission.may_have_copy(&context.deps.log),
        role: status.role,
        ineligible_reason: if status.role == Role::Ineligible {
            Some(status.detail.clone())
        } else {
            None
        },
        epoch: status.epoch,
        reloads: aedile_log::reloads(&context.deps.log),
        named_leases: named.collect(),
        plugins: plugins.collect(),
        revisions: (context.deps.log.view().state.kv_scan(control::PREFIX, None)).count(),
        problems: status.problems.len(),
        listings: context.deps.services.listings(),
        stop_file: status.stop_file.clone(),
        store_suspect: status.store_suspect.clone(),
        truncation_fails: super::truncation::problem(context).is_some(),
        backup_fails: super::archive_health::of(context, status)
            .is_some_and(|health| health.problem.is_some()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_heartbeats_back_off() {
        let regular = Duration::from_secs(30);
        let waits: Vec<u64> = (0..8)
            .map(|failures| due_after(failures, regular).as_secs())
            .collect();
        assert_eq!(waits, [30, 2, 4, 8, 16, 30, 30, 30]);
        assert_eq!(due_after(u32::MAX, regular), regular);
        let short = Duration::from_secs(1);
        assert_eq!(due_after(3, short), short);
    }
}
