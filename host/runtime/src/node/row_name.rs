//! Gives each process a heartbeat row of its own, even if two have the same node name, as they do on
//! one machine by default.
//!
//! A restarted node must take over its predecessor's row, or commands would wait for that one. So a
//! process uses the node's name until it has evidence of another that is running: that one renews a
//! lease, or overwrites the row. It then adds a suffix.

use aedile_backup::admission::occupancy::Peer;
use aedile_clock::BootInstant;
use aedile_control::{Heartbeat, LeaseStatus, Role, Status};
use aedile_log::LogError;
use aedile_state::Mode;

use crate::node::archive_monitor::absent_since;
use crate::node::context::NodeContext;

/// The characters of the holder name that make a suffix.
const SUFFIX_LENGTH: usize = 4;

/// Which row a process writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RowName {
    /// It has not written the row yet.
    #[default]
    Unclaimed,
    /// The row's last writer holds a lease until this time, and may be running.
    Contested(i64),
    /// It has written the row with the node's name, and last checked it at this time.
    Plain(BootInstant),
    /// Another process has that row.
    Suffixed,
}

impl RowName {
    /// Looks for another process, unless that was done recently. A last heartbeat always looks,
    /// because it would show the other process as stopped.
    pub(super) async fn check(
        &mut self,
        context: &NodeContext,
        own: &Status,
    ) -> Result<(), LogError> {
        let now = context.deps.clock.boot();
        match *self {
            Self::Suffixed => return Ok(()),
            Self::Plain(checked)
                if now.since(checked) < context.deps.options.heartbeat / 2
                    && own.role != Role::Stopped =>
            {
                return Ok(());
            }
            _ => {}
        }
        let log = &context.deps.log;
        let rows = log.records().nodes().await?;
        // The first heartbeat replaces the predecessor's report.
        context
            .backups_absent_since
            .get_or_init(|| absent_since(&rows));
        context.admission.predecessor.get_or_init(|| {
            let row = rows.iter().find(|row| row.node == own.node);
            row.map(|row| Peer::of(row, context.started.0))
        });
        // A failover can bring back the predecessor's row.
        let ignores_older =
            matches!(self, Self::Plain(_)) && Mode::of(&log.view().state).reloads_after_lost_rows();
        let other = (rows.iter().find(|row| row.node == own.node))
            .filter(|row| !ignores_older || row.seen >= context.started)
            .map(|row| Heartbeat::of(row).status)
            .filter(|other| other.holder != own.holder && other.role != Role::Stopped);
        *self = match (*self, other) {
            (Self::Plain(_), None) => Self::Plain(now),
            (Self::Plain(_), Some(_)) => Self::Suffixed,
            (_, None) => Self::Unclaimed,
            (before, Some(other)) => {
                let leases = log.records().leases().await?;
                let time = log.database_now().await?.0;
                let leases = leases.into_iter().map(|row| LeaseStatus::new(row, time));
                let held = leases.filter(|lease| is_held_by(lease, &other));
                match (before, held.map(|lease| lease.expires).max()) {
                    (_, None) => Self::Unclaimed,
                    (Self::Contested(until), Some(renewed)) if renewed > until => Self::Suffixed,
                    (_, Some(until)) => Self::Contested(until),
                }
            }
        };
        if let (Self::Suffixed, Some(name)) = (*self, self.name(own)) {
            tracing::warn!(
                "another process is also running as node {}, so this one reports as {name}: give \
                 each a unique name with --node",
                own.node
            );
        }
        Ok(())
    }

    /// The row to write; `None` while it is contested.
    pub(super) fn name(self, own: &Status) -> Option<String> {
        match self {
            Self::Contested(_) => None,
            Self::Unclaimed | Self::Plain(_) => Some(own.node.clone()),
            Self::Suffixed => {
                let start = own.holder.len().saturating_sub(SUFFIX_LENGTH);
                let suffix = own.holder.get(start..).unwrap_or_default();
                Some(format!("{}~{suffix}", own.node))
            }
        }
    }

    /// Notes that the row was written at `now`.
    pub(super) fn written(&mut self, now: BootInstant) {
        if *self == Self::Unclaimed {
            *self = Self::Plain(now);
        }
    }
}

fn is_held_by(lease: &LeaseStatus, node: &Status) -> bool {
    let named = node.named_leases.iter().map(|named| &named.holder);
    let mut holders = named.chain([&node.holder]);
    holders.any(|holder| lease.holder.as_ref() == Some(holder))
}
