//! Prepares the renames of a plan before their former jobs are removed, which would interrupt a tick.

use std::time::Duration;

use aedile_control::{RunStage, UnfinishedRun, inherit_cron_times, write_keys};
use aedile_log::Log;

use super::draft::JobStep;
use super::renames::obstacle_to_rename;
use super::write::Progress;
use super::{JobOutcome, JobsPlan};
use crate::change::rollout::CATCH_UP_TIMEOUT;
use crate::{Cluster, Error, Report};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl JobsPlan {
    /// Awaits the former jobs' attempts, and hands their due cron times to the new ones.
    pub(super) async fn hand_over(
        &self,
        cluster: &Cluster,
        log: &Log,
        on_progress: &mut impl FnMut(Progress<'_>),
    ) -> Result<(), Error> {
        let renames = self.renames();
        if renames.is_empty() {
            return Ok(());
        }
        let deadline = cluster.clock.boot() + self.removal_timeout;
        let mut awaited = None;
        let view = loop {
            let view = log.catch_up(CATCH_UP_TIMEOUT).await?;
            let is_busy = |former: &&str| UnfinishedRun::is_any_in_attempt(&view.state, former);
            let busy = renames.iter().map(|&(former, _)| former).find(is_busy);
            let Some(former) = busy.filter(|_| cluster.clock.boot() < deadline) else {
                break view;
            };
            if awaited.replace(former) != Some(former) {
                on_progress(Progress::AwaitsAttempt(former));
            }
            cluster.clock.sleep(POLL_INTERVAL).await;
        };
        let (state, mut commands) = (&view.state, Vec::new());
        for (former, new) in renames {
            if let Some(obstacle) = obstacle_to_rename(state, former, &[RunStage::Waiting]) {
                return Err(Error::Precondition(format!("{}: {obstacle}", new.plugin)));
            }
            commands.extend(inherit_cron_times(state, &new.plugin, &new.record, former));
        }
        if !commands.is_empty() {
            write_keys(log, commands).await?;
        }
        Ok(())
    }

    /// Each job that is removed in favour of a new one, with that one's change.
    fn renames(&self) -> Vec<(&str, &Report)> {
        let mut renames = Vec::new();
        for job in &self.jobs {
            if let JobStep::Deploy(_, report) = &job.step
                && job.outcome == JobOutcome::Valid
                && let Some(former) = &report.predecessor
                && self
                    .removals
                    .iter()
                    .any(|removal| removal.plugin == *former)
            {
                renames.push((former.as_str(), &**report));
            }
        }
        renames
    }
}
