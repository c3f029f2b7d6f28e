//! A child process that generates background load until it is stopped.

use std::path::Path;
use std::process::Stdio;

use anyhow::Context as _;
use serde::Serialize;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio_util::sync::CancellationToken;

use crate::child::Task;

const READY: &str = "ready";

/// Reports readiness from the child. The returned token is cancelled when the child should
/// exit.
pub(crate) fn ready() -> CancellationToken {
    let stop = CancellationToken::new();
    let ends = stop.clone();
    tokio::spawn(async move {
        // A read error also stops the child.
        let _ = tokio::io::stdin().read_to_end(&mut Vec::new()).await;
        ends.cancel();
    });
    println!("{READY}");
    stop
}

/// The parent's handle to the child process.
pub(crate) struct Other(Child);

impl Other {
    /// Starts the child and waits until it is ready.
    pub(crate) async fn start(
        binary: &Path,
        task: Task,
        input: &impl Serialize,
    ) -> anyhow::Result<Self> {
        let mut child = Command::new(binary)
            .args(["child", &task.word(), &serde_json::to_string(input)?])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let output = child.stdout.take().context("its output")?;
        let said = BufReader::new(output).lines().next_line().await?;
        anyhow::ensure!(said.as_deref() == Some(READY), "it said {said:?}");
        Ok(Self(child))
    }

    /// Asks the child to stop and waits for it to exit.
    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        drop(self.0.stdin.take());
        let status = self.0.wait().await?;
        anyhow::ensure!(status.success(), "it ended with {status}");
        Ok(())
    }
}
