//! The driver's view of the cluster.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_control::{SHARED_LEASE, Status};
use aedile_log::{Log, LogOptions, Reader};
use aedile_state::State;
use serde::Deserialize as _;

use crate::layout::Layout;
use crate::progress::{Progress, StatusLine};

/// Polling interval while the driver waits.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The lease row at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lease {
    /// Its holder; empty if there is none.
    pub(crate) holder: String,
    /// Its epoch.
    pub(crate) epoch: u64,
    /// Time until it expires.
    pub(crate) left: Duration,
}

impl Lease {
    /// Which of these nodes holds it.
    pub(crate) fn node<'a>(&self, nodes: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
        if self.left.is_zero() {
            return None;
        }
        nodes.into_iter().find(|name| self.is_held_by(name))
    }

    fn is_held_by(&self, node: &str) -> bool {
        let rest = self.holder.strip_prefix(node);
        rest.is_some_and(|rest| rest.starts_with('-'))
    }
}

/// Reads the log, the lease and the heartbeat rows, as any client would.
#[derive(Debug)]
pub(crate) struct Monitor {
    /// Progress on the screen.
    pub(crate) progress: Box<dyn Progress>,
    /// The clock for polling and timeouts.
    pub(crate) clock: SharedClock,
    log: Log,
    reader: Reader,
    ttl: Duration,
}

impl Monitor {
    /// Creates and opens the database.
    pub(crate) async fn open(
        layout: &Layout,
        clock: SharedClock,
        progress: Box<dyn Progress>,
        ttl: Duration,
    ) -> anyhow::Result<Self> {
        let url = layout.meta_url().parse()?;
        let log = Log::open(&url, LogOptions::default(), clock.clone()).await?;
        let reader = Reader::open(&url, &clock).await?;
        Ok(Self {
            progress,
            clock,
            log,
            reader,
            ttl,
        })
    }

    /// Close everything.
    pub(crate) async fn close(self) {
        self.reader.close().await;
        self.log.close().await;
    }

    /// The current metadata state.
    pub(crate) fn state(&self) -> State {
        self.log.view().state.clone()
    }

    /// The current lease row.
    pub(crate) async fn lease(&self) -> anyhow::Result<Lease> {
        let now = self.now().await?;
        let rows = self.reader.lease_rows().await?;
        let Some(row) = rows.into_iter().find(|row| row.name == SHARED_LEASE) else {
            return Ok(Lease::default());
        };
        let left = u64::try_from(row.expires.0.saturating_sub(now)).unwrap_or(0);
        Ok(Lease {
            holder: row.holder,
            epoch: row.epoch,
            left: Duration::from_millis(left),
        })
    }

    /// The database's time in Unix milliseconds.
    pub(crate) async fn now(&self) -> anyhow::Result<i64> {
        Ok(self.reader.database_now().await?.0)
    }

    /// Version and digest of a plugin on a node, as the node's row shows it.
    pub(crate) async fn plugin(
        &self,
        node: &str,
        plugin: &str,
    ) -> anyhow::Result<Option<(String, String)>> {
        for record in self.reader.nodes().await? {
            if record.node != node {
                continue;
            }
            let Ok(status) = Status::deserialize(&record.status) else {
                return Ok(None);
            };
            let found = status
                .plugins
                .into_iter()
                .find(|found| found.name == plugin);
            return Ok(found.map(|found| (found.version, found.digest)));
        }
        Ok(None)
    }

    /// Refreshes the status line.
    pub(crate) async fn show(&mut self) -> anyhow::Result<()> {
        let lease = self.lease().await?;
        let counts = self.log.view().state.counts();
        let status = StatusLine {
            // Strip the holder id's random suffix.
            holder: lease
                .holder
                .rsplit_once('-')
                .map_or("", |(node, _)| node)
                .to_owned(),
            epoch: lease.epoch,
            left: lease.left,
            ttl: self.ttl,
            marks: counts.marks as u64,
            reservations: counts.reservations as u64,
            live: counts.live_objects() as u64,
        };
        self.progress.update(&status);
        Ok(())
    }

    /// Keeps refreshing the status line for `time`.
    pub(crate) async fn linger(&mut self, time: Duration) -> anyhow::Result<()> {
        let end = self.clock.boot() + time;
        while self.clock.boot() < end {
            self.show().await?;
            self.clock.sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Polls until a value is available. A timeout is reported and returns `None`, so that
    /// the demo continues to verification.
    pub(crate) async fn wait<T>(
        &mut self,
        what: &str,
        bound: Duration,
        mut poll: impl AsyncFnMut(&Self) -> anyhow::Result<Option<T>>,
    ) -> anyhow::Result<Option<T>> {
        let end = self.clock.boot() + bound;
        loop {
            if let Some(value) = poll(self).await? {
                return Ok(Some(value));
            }
            if self.clock.boot() >= end {
                self.progress.bad(&format!("timed out waiting for {what}"));
                return Ok(None);
            }
            self.show().await?;
            self.clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for a condition, and returns whether it was met in time.
    pub(crate) async fn wait_until(
        &mut self,
        what: &str,
        bound: Duration,
        mut is_met: impl AsyncFnMut(&Self) -> anyhow::Result<bool>,
    ) -> anyhow::Result<bool> {
        let met = self.wait(what, bound, async |monitor| {
            Ok(is_met(monitor).await?.then_some(()))
        });
        Ok(met.await?.is_some())
    }
}
