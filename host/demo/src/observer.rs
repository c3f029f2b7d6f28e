//! The demo's read-only observer. It records every change to the lease and heartbeat rows,
//! with the database time.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::{SHARED_LEASE, Status};
use aedile_log::{NodeRecord, Reader};
use aedile_ops::with_reader;
use serde::Deserialize as _;
use tokio::io::AsyncReadExt;

use crate::layout::Layout;
use crate::records::{Appender, Observed};

/// How often the lease row is read: the precision of the measured takeovers.
const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// Number of polls between reads of the heartbeat rows.
const NODES_EVERY: u32 = 16;

/// Run until standard input ends.
pub async fn observe(root: &Path, clock: SharedClock) -> anyhow::Result<()> {
    let layout = Layout::new(root);
    let url = layout.meta_url().parse()?;
    with_reader(Reader::open(&url, &clock), async |reader| {
        record_changes(reader, &layout, &clock).await
    })
    .await
}

async fn record_changes(
    reader: &Reader,
    layout: &Layout,
    clock: &SharedClock,
) -> anyhow::Result<()> {
    let mut out = Appender::open(&layout.observed())?;
    let mut stdin = tokio::io::stdin();
    let mut byte = [0_u8];
    let mut lease = LeaseWatch::default();
    let mut nodes = BTreeMap::new();
    for turn in 0_u32.. {
        tokio::select! {
            biased;
            // The pipe also closes if the driver is killed.
            _ = stdin.read(&mut byte) => break,
            () = clock.sleep(POLL_INTERVAL) => {}
        }
        out.append(&lease.poll(reader).await?)?;
        if turn % NODES_EVERY == 0 {
            out.append(&changed_nodes(reader, &mut nodes).await?)?;
        }
    }
    out.append(&lease.poll(reader).await?)?;
    out.append(&changed_nodes(reader, &mut nodes).await?)?;
    Ok(())
}

/// The lease row as it was last read.
#[derive(Debug, Default)]
struct LeaseWatch {
    last: Option<(String, u64, i64)>,
    read_at: i64,
}

impl LeaseWatch {
    async fn poll(&mut self, reader: &Reader) -> anyhow::Result<Vec<Observed>> {
        // Read the time first, so that the row is at least as recent as its timestamp.
        let at = reader.database_now().await?.0;
        let rows = reader.lease_rows().await?;
        let Some(row) = rows.into_iter().find(|row| row.name == SHARED_LEASE) else {
            return Ok(Vec::new());
        };
        let before = std::mem::replace(&mut self.read_at, at);
        let now = (row.holder, row.epoch, row.expires.0);
        if self.last.as_ref() == Some(&now) {
            return Ok(Vec::new());
        }
        let (holder, epoch, expires) = now.clone();
        self.last = Some(now);
        Ok(vec![Observed::Lease {
            at,
            before,
            holder,
            epoch,
            expires,
        }])
    }
}

/// When a node's process began, and its plugins: name, version, digest.
type Seen = (i64, Vec<(String, String, String)>);

async fn changed_nodes(
    reader: &Reader,
    known: &mut BTreeMap<String, Seen>,
) -> anyhow::Result<Vec<Observed>> {
    let at = reader.database_now().await?.0;
    let mut changed = Vec::new();
    for record in reader.nodes().await? {
        let now = (record.started.0, plugins(&record));
        if known.get(&record.node) != Some(&now) {
            changed.push(Observed::Node {
                at,
                node: record.node.clone(),
                started: now.0,
                plugins: now.1.clone(),
            });
            known.insert(record.node, now);
        }
    }
    Ok(changed)
}

fn plugins(record: &NodeRecord) -> Vec<(String, String, String)> {
    let Ok(status) = Status::deserialize(&record.status) else {
        return Vec::new();
    };
    status
        .plugins
        .into_iter()
        .map(|plugin| (plugin.name, plugin.version, plugin.digest))
        .collect()
}
