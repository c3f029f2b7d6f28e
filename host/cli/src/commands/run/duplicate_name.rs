//! Detects another process running under this node's name, as a second one on the same
//! machine does by default. The two overwrite each other's heartbeat row.
//!
//! If both write at the same interval, one of them may never see the other's row. So every
//! node watches for as long as it runs, twice per heartbeat: one process owns the row for
//! at least half of each interval, and the other then sees it.

use std::convert::Infallible;
use std::time::Duration;

use aedile_log::NodeRecord;
use aedile_runtime::internal::Heartbeat;
use aedile_runtime::{Observer, Role};

/// A node writes its row at most every two seconds.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

/// How long the other process must keep writing. One that is shutting down writes too.
const OVERLAP_MS: i64 = 6_000;

/// Log one warning if another process keeps writing this node's row.
pub(super) async fn watch(observer: &Observer, name: &str, heartbeat: Duration) -> Infallible {
    // The other process's start time, and the database time at which it was noticed.
    let mut noticed = None;
    loop {
        observer
            .clock()
            .sleep((heartbeat / 2).max(MIN_INTERVAL))
            .await;
        let Some(row) = foreign_row(observer, name).await else {
            continue;
        };
        match noticed.filter(|(started, _)| *started == row.started) {
            Some((_, since)) if row.seen.0.saturating_sub(since) >= OVERLAP_MS => break,
            Some(_) => {}
            None => {
                let now = observer.log().database_now().await.ok();
                noticed = now.map(|now| (row.started, now.0));
            }
        }
    }
    tracing::warn!(
        "another process is also running as node {name}, and they overwrite each other's \
         status: give each a unique name with --node"
    );
    std::future::pending().await
}

/// This node's row, if another running process wrote it last.
async fn foreign_row(observer: &Observer, name: &str) -> Option<NodeRecord> {
    let rows = observer.log().records().nodes().await.ok()?;
    rows.into_iter().find(|row| {
        row.node == name
            && row.started != observer.started()
            && Heartbeat::of(row).status.role != Role::Stopped
    })
}
