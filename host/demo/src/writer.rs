//! The demo's writer process, which simulates a PicoMQ node.
//!
//! It reads one request per line from standard input and replies with one line. Between
//! requests it generates background load. Every change is recorded in the ledger once the
//! log has acknowledged it.

mod cluster;

use std::path::Path;
use std::time::Duration;

use aedile_clock::SharedClock;
use anyhow::Context;
use cluster::Cluster;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use crate::layout::Layout;

/// Interval between rounds of background load.
const TRICKLE: Duration = Duration::from_millis(400);

/// A request from the driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Request {
    /// Create the initial data, including abandoned uploads and a mark on a live object.
    Seed,
    /// Upload this many objects into one stream.
    Fill {
        /// Number of objects.
        objects: u32,
    },
    /// Delete the stream that was filled.
    Destroy,
    /// Stop the background load so that the queue can drain.
    Rest,
}

/// The writer's response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Response {
    /// A one-line summary for display.
    pub(crate) text: String,
    /// Ids of the affected objects, if the driver needs them.
    pub(crate) ids: Vec<u64>,
}

/// Run until standard input ends.
pub async fn write(root: &Path, clock: SharedClock) -> anyhow::Result<()> {
    let layout = Layout::new(root);
    let mut cluster = Cluster::open(&layout, clock.clone()).await?;
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    let mut answers = tokio::io::stdout();
    let mut busy = false;
    loop {
        let request = tokio::select! {
            biased;
            line = requests.next_line() => match line? {
                Some(line) => serde_json::from_str(&line).context("invalid request")?,
                None => break,
            },
            () = clock.sleep(TRICKLE), if busy => {
                cluster.trickle().await?;
                continue;
            }
        };
        let done = match request {
            Request::Seed => {
                let done = cluster.seed().await?;
                busy = true;
                done
            }
            Request::Fill { objects } => cluster.fill(objects).await?,
            Request::Destroy => cluster.destroy().await?,
            Request::Rest => {
                busy = false;
                cluster.rest().await?
            }
        };
        let mut line = serde_json::to_vec(&done)?;
        line.push(b'\n');
        answers.write_all(&line).await?;
        answers.flush().await?;
    }
    cluster.close().await;
    Ok(())
}
