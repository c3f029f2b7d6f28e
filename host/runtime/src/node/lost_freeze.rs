//! Keeps a failover from lifting the freeze of a standalone cluster.
//!
//! A freeze is not in the log, so a node that sees one appends a row after it. Losing the freeze then
//! loses that row, and no term ticks before the node has frozen the leases again.

use std::convert::Infallible;
use std::time::Duration;

use aedile_control as control;
use aedile_control::LeaseStatus;
use aedile_control::leases::lease_history::outcome;
use aedile_control::model::status::lease_statuses;
use aedile_control::model::{elapsed, lock};
use aedile_lease::Leadership;
use aedile_log::{Log, LogError, RunRecord, append_witness, for_term};
use aedile_state::Mode;

use super::context::NodeContext;

const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How many records of the lease history are searched for a later decision.
const RECENT_TERMS: u32 = 200;

/// A freeze that this node has seen. Times are Unix milliseconds by the database clock.
#[derive(Clone, Debug)]
pub(super) struct SeenFreeze {
    by: String,
    epoch: u64,
    seen: i64,
    until: Option<i64>,
}

impl SeenFreeze {
    async fn read(log: &Log) -> Result<Option<Self>, LogError> {
        let seen = log.database_now().await?.0;
        let of = |lease: LeaseStatus| {
            Some(Self {
                until: lease.frozen_until(seen),
                by: lease.frozen?,
                epoch: lease.epoch,
                seen,
            })
        };
        Ok(lease_statuses(log).await?.into_iter().find_map(of))
    }

    /// Whether a record of the lease history lifts or replaces it.
    fn is_superseded_by(&self, record: &RunRecord) -> bool {
        let is_later = record.started.0 > self.seen;
        match record.outcome.as_str() {
            outcome::FROZEN => is_later,
            outcome::UNFROZEN => is_later || record.epoch == self.epoch,
            _ => false,
        }
    }
}

/// Remembers the current freeze for as long as it is polled.
pub(super) async fn follow(context: &NodeContext) -> Infallible {
    let mut leadership = context.leases.leadership.clone();
    loop {
        let known = lock(&context.leases.freeze)
            .as_ref()
            .map(|freeze| freeze.epoch);
        let observed = match &*leadership.borrow_and_update() {
            Leadership::Follower { seen: Some(row) } => row.frozen().map(|_| row.epoch),
            Leadership::Holder { .. } => None,
            _ => known,
        };
        if observed == known || !Mode::of(&context.deps.log.view().state).reloads_after_lost_rows()
        {
            leadership.another().await;
            continue;
        }
        if let Err(error) = Box::pin(remember(context)).await {
            tracing::debug!(%error, "cannot note the state of the freeze");
        }
        context.deps.clock.sleep(RETRY_DELAY).await;
    }
}

async fn remember(context: &NodeContext) -> Result<(), LogError> {
    let log = for_term(&context.deps.log);
    let freeze = SeenFreeze::read(&log).await?;
    // This fails if a loss, and no operator, has changed the lease.
    log.catch_up(context.deps.options.catch_up).await?;
    if freeze.is_some() {
        append_witness(&log).await?;
    }
    *lock(&context.leases.freeze) = freeze;
    Ok(())
}

/// Freezes the leases again if a loss has lifted their freeze, and then describes that.
pub(super) async fn restore(context: &NodeContext, log: &Log) -> Result<Option<String>, LogError> {
    let Some(freeze) = lock(&context.leases.freeze).clone() else {
        return Ok(None);
    };
    let deps = &context.deps;
    let now = log.database_now().await?.0;
    let left = freeze.until.map(|until| elapsed(now, until));
    if left == Some(Duration::ZERO) || SeenFreeze::read(log).await?.is_some() {
        return Ok(None);
    }
    let history = match log.records().terms(RECENT_TERMS).await {
        // A node needs no privilege on the history.
        Err(LogError::Database { .. } | LogError::ReadOnly { .. }) => Vec::new(),
        history => history?,
    };
    if history.iter().any(|record| freeze.is_superseded_by(record)) {
        return Ok(None);
    }
    let freezer = control::freezer_for(&deps.freezer, &log.view().state);
    let frozen = control::freeze(&freezer, &deps.clock, (&freeze.by, ""), left).await;
    let (_, record) = frozen.map_err(|error| LogError::NotAppended {
        reason: format!("cannot freeze the leases again: {error}"),
    })?;
    context.leases.history.enqueue(record);
    Ok(Some(format!(
        "the freeze by {}, which was put back",
        freeze.by
    )))
}
