//! Records the database's contents, using no Aedile code except the codec.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::databases::{Raw, Replay};
use aedile_state::{Command, Outcome, State};
use tokio_util::sync::CancellationToken;

use crate::inspect;
use crate::wait::clock;

/// The poll interval. Nodes retain 1000 rows below a snapshot, far more than are written
/// between polls.
const LOOK: Duration = Duration::from_millis(100);

/// How long a poll may take before its connection is discarded.
const PATIENCE: Duration = Duration::from_secs(5);

/// A record of every log row and lease holder.
#[derive(Debug, Default)]
pub struct Witness {
    rows: BTreeMap<i64, Vec<u8>>,
    /// The holder of each epoch.
    pub holders: BTreeMap<i64, String>,
    /// The invariant violations observed.
    pub wrong: Vec<String>,
    epoch: i64,
}

impl Witness {
    /// Polls until `stop` is cancelled, tolerating database outages.
    pub async fn watch(&mut self, url: &str, stop: &CancellationToken) {
        let clock = clock();
        let mut raw = None;
        while !stop.is_cancelled() {
            let look = async {
                let mut open = match raw.take() {
                    Some(open) => open,
                    None => Raw::connect(url).await.ok()?,
                };
                self.look(&mut open).await.ok()?;
                Some(open)
            };
            raw = clock.timeout(PATIENCE, look).await.ok().flatten();
            clock.sleep(LOOK).await;
        }
    }

    /// Records new log rows and the current lease holder.
    ///
    /// # Errors
    /// The log cannot be read.
    pub async fn look(&mut self, raw: &mut Raw) -> Result<(), sqlx::Error> {
        let last = self.rows.keys().next_back().copied().unwrap_or(0);
        self.rows.extend(raw.rows_after(last).await?);
        if let Some(lease) = inspect::lease(raw).await {
            if lease.epoch < self.epoch {
                let wrong = format!("the lease went from epoch {} to {lease:?}", self.epoch);
                self.wrong.push(wrong);
            }
            self.epoch = self.epoch.max(lease.epoch);
            let known = self.holders.entry(lease.epoch).or_default();
            if !known.is_empty() && *known != lease.holder {
                let wrong = format!("epoch {} had {known} and {}", lease.epoch, lease.holder);
                self.wrong.push(wrong);
            }
            known.clone_from(&lease.holder);
        }
        Ok(())
    }

    /// Replays the recorded rows. Returns the state and each command's outcome.
    ///
    /// # Panics
    /// A row was missed.
    pub fn replay(&self) -> (State, Vec<(Command, Outcome)>) {
        let replay = Replay {
            snapshot: None,
            rows: self.rows.clone().into_iter().collect(),
        };
        let (state, answers) = replay.state();
        let commands = answers.into_iter().flat_map(|(_, commands)| commands);
        (state, commands.collect())
    }

    /// The number of recorded rows.
    pub fn rows(&self) -> usize {
        self.rows.len()
    }
}
