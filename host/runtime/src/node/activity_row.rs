//! Reports progress and log lines without rewriting a large heartbeat.

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::model::activity::Activity;
use aedile_control::model::error::chain;
use aedile_log::{ActivityLink, LogError, LogErrorKind, NodeRecord};

use super::context::NodeContext;
use super::heartbeat::WRITE_TIMEOUT;

/// A heartbeat with up to this many plugins is small enough to rewrite. The commands of earlier
/// releases read nothing else.
const MAX_REWRITTEN_PLUGINS: usize = 32;
/// How long the table is not tried again after it could not be written.
const RETRY_DELAY: Duration = Duration::from_secs(600);

/// What remains to be done about a node's activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ActivityReport {
    /// It is reported, or no report is due.
    Done,
    /// A whole heartbeat must report it.
    NeedsHeartbeat,
}

/// This node's row in the optional activity table.
#[derive(Debug, Default)]
pub(super) struct ActivityRow {
    /// Refers to the last heartbeat, if that is large.
    link: Option<ActivityLink>,
    heartbeats: u64,
    is_prepared: bool,
    retry_at: BootInstant,
}

impl ActivityRow {
    /// Prepares a heartbeat that is about to be written.
    pub(super) fn attach(&mut self, heartbeat: &mut NodeRecord, plugins: usize) {
        self.heartbeats += 1;
        self.link = (plugins > MAX_REWRITTEN_PLUGINS)
            .then(|| ActivityLink::new(heartbeat, self.heartbeats));
    }

    /// Writes the row, unless the heartbeat is small or the table has failed recently.
    pub(super) async fn write(
        &mut self,
        context: &NodeContext,
        activity: &BTreeMap<String, Activity>,
    ) -> ActivityReport {
        let (log, clock) = (&context.deps.log, &context.deps.clock);
        let Some(link) = self.link.as_ref().filter(|_| self.retry_at <= clock.boot()) else {
            return ActivityReport::NeedsHeartbeat;
        };
        let recent = activity
            .iter()
            .filter(|(_, plugin)| plugin.running.is_some() || !plugin.log.lines.is_empty());
        let recent = serde_json::json!(BTreeMap::from_iter(recent));
        let writing = async {
            if !self.is_prepared {
                ActivityLink::prepare_table(log).await?;
            }
            link.write(log, recent).await
        };
        let written = clock.timeout(WRITE_TIMEOUT, writing).await;
        self.is_prepared = matches!(written, Ok(Ok(())));
        // The heartbeat reports an outage.
        if let Ok(Err(error)) = written
            && !is_outage(&error)
        {
            self.retry_at = clock.boot() + RETRY_DELAY;
            tracing::warn!(
                error = chain(&error),
                "cannot write the table aedile_activity; rewriting the whole heartbeat instead"
            );
        }
        if self.is_prepared {
            ActivityReport::Done
        } else {
            ActivityReport::NeedsHeartbeat
        }
    }
}

/// A rejected statement has the same kind, but its usual cause is a missing privilege, which lasts.
fn is_outage(error: &LogError) -> bool {
    error.kind() == LogErrorKind::Unavailable && !matches!(error, LogError::Database { .. })
}
