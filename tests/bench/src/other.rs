//! A child process that generates background load until it is stopped.

use std::path::Path;
use std::process::Stdio;

use anyhow::Context as _;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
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

/// Reports readiness from the child, then answers each [`Other::ask`] until it is stopped.
pub(crate) async fn serve<Q: DeserializeOwned, A: Serialize>(
    answer: impl AsyncFn(Q) -> anyhow::Result<A>,
) -> anyhow::Result<()> {
    println!("{READY}");
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    while let Some(request) = requests.next_line().await? {
        let reply = answer(serde_json::from_str(&request)?).await?;
        println!("{}", serde_json::to_string(&reply)?);
    }
    Ok(())
}

/// The parent's handle to the child process.
pub(crate) struct Other {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
}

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
        let output = child.stdout.take().context("the child has no stdout")?;
        let mut output = BufReader::new(output).lines();
        let line = output.next_line().await?;
        anyhow::ensure!(line.as_deref() == Some(READY), "the child printed {line:?}");
        Ok(Self { child, output })
    }

    /// Sends a request to a child that runs [`serve`], and returns its reply.
    pub(crate) async fn ask<A: DeserializeOwned>(
        &mut self,
        request: &impl Serialize,
    ) -> anyhow::Result<A> {
        let line = serde_json::to_string(request)? + "\n";
        let input = self
            .child
            .stdin
            .as_mut()
            .context("the child has no stdin")?;
        input.write_all(line.as_bytes()).await?;
        let reply = self.output.next_line().await?;
        Ok(serde_json::from_str(&reply.context("the child exited")?)?)
    }

    /// Asks the child to stop and waits for it to exit.
    pub(crate) async fn stop(mut self) -> anyhow::Result<()> {
        drop(self.child.stdin.take());
        let status = self.child.wait().await?;
        anyhow::ensure!(status.success(), "the child exited with {status}");
        Ok(())
    }
}
