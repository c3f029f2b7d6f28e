//! The demo's processes: this binary, started with other arguments.

use std::fs::{File, OpenOptions};
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use anyhow::{Context, bail};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

use crate::layout::Layout;
use crate::writer::{Request, Response};

/// This executable, isolated from the user's Aedile variables and configuration files.
fn command(layout: &Layout) -> anyhow::Result<Command> {
    let binary = std::env::current_exe().context("cannot locate the aedile executable")?;
    let mut command = Command::new(binary);
    for variable in &layout.cleared_variables {
        command.env_remove(variable);
    }
    if let Some(variable) = layout.folder_variable {
        command.env(variable, layout.root());
    }
    command.current_dir(layout.root()).kill_on_drop(true);
    Ok(command)
}

fn log_file(layout: &Layout, name: &str) -> anyhow::Result<File> {
    let path = layout.logs().join(format!("{name}.log"));
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(&path)
        .with_context(|| format!("cannot open {}", path.display()))
}

/// One node: `aedile run`.
#[derive(Debug)]
pub(crate) struct Node {
    /// Its name.
    pub(crate) name: &'static str,
    child: Child,
}

impl Node {
    /// Starts the node.
    pub(crate) fn start(layout: &Layout, name: &'static str) -> anyhow::Result<Self> {
        let child = command(layout)?
            .args(["run", "--node", name])
            .args(["--meta-url", &layout.meta_url()])
            .args(["--storage", &layout.storage()])
            .arg("--plugin-dir")
            .arg(layout.plugins())
            .args(["--heartbeat", "2s", "--log-level", "info"])
            // Each node logs the address of its dashboard.
            .args(["--admin", "127.0.0.1:0"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log_file(layout, name)?)
            .spawn()
            .with_context(|| format!("cannot start node {name}"))?;
        Ok(Self { name, child })
    }

    /// Send a signal.
    pub(crate) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let pid = self.child.id().context("the node has already exited")?;
        kill(Pid::from_raw(i32::try_from(pid)?), signal)
            .with_context(|| format!("cannot signal node {}", self.name))
    }

    /// Waits for the process to exit.
    pub(crate) async fn ended(&mut self) -> anyhow::Result<ExitStatus> {
        Ok(self.child.wait().await?)
    }

    /// Whether the process has exited.
    pub(crate) fn has_exited(&mut self) -> anyhow::Result<bool> {
        Ok(self.child.try_wait()?.is_some())
    }
}

/// The writer.
#[derive(Debug)]
pub(crate) struct Writer {
    child: Child,
    requests: ChildStdin,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Writer {
    /// Starts the writer.
    pub(crate) fn start(layout: &Layout) -> anyhow::Result<Self> {
        let mut child = command(layout)?
            .arg("demo-writer")
            .arg(layout.root())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log_file(layout, "writer")?)
            .spawn()
            .context("cannot start the writer")?;
        let requests = child.stdin.take().context("the writer's standard input")?;
        let answers = child
            .stdout
            .take()
            .context("the writer's standard output")?;
        Ok(Self {
            child,
            requests,
            answers: BufReader::new(answers).lines(),
        })
    }

    /// Sends a request and waits for the response.
    pub(crate) async fn request(&mut self, request: Request) -> anyhow::Result<Response> {
        let mut line = serde_json::to_vec(&request)?;
        line.push(b'\n');
        let response = async {
            self.requests.write_all(&line).await?;
            self.requests.flush().await?;
            self.answers.next_line().await
        };
        match response.await {
            Ok(Some(answer)) => Ok(serde_json::from_str(&answer)?),
            Ok(None) | Err(_) => bail!("the writer exited unexpectedly; see its log"),
        }
    }

    /// Closes the writer's input and waits for it to exit.
    pub(crate) async fn end(mut self) -> anyhow::Result<()> {
        drop(self.requests);
        self.child.wait().await?;
        Ok(())
    }
}

/// The observer.
#[derive(Debug)]
pub(crate) struct Observer {
    child: Child,
}

impl Observer {
    /// Starts the observer.
    pub(crate) fn start(layout: &Layout) -> anyhow::Result<Self> {
        let child = command(layout)?
            .arg("demo-observer")
            .arg(layout.root())
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(log_file(layout, "observer")?)
            .spawn()
            .context("cannot start the observer")?;
        Ok(Self { child })
    }

    /// Closes the observer's input and waits for it to exit.
    pub(crate) async fn end(mut self) -> anyhow::Result<()> {
        drop(self.child.stdin.take());
        let status = self.child.wait().await?;
        if !status.success() {
            bail!("the observer failed; see its log");
        }
        Ok(())
    }
}

/// Runs the verifier and returns its standard output.
pub async fn verify_separately(layout: &Layout, root: &Path) -> anyhow::Result<Vec<u8>> {
    let output = command(layout)?
        .arg("demo-verdict")
        .arg(root)
        .stdin(Stdio::null())
        .stderr(log_file(layout, "verdict")?)
        .output()
        .await
        .context("cannot start the verifier")?;
    if output.stdout.is_empty() {
        bail!(
            "the verifier failed; see {}",
            layout.logs().join("verdict.log").display()
        );
    }
    Ok(output.stdout)
}
