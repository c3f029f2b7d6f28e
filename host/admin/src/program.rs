//! Runs expensive tasks in a child process: compiling modules, evaluating untrusted schemas
//! and reading the whole log. The child ends with the request, so it cannot delay a tick or
//! a lease renewal. [`aedile_ops::task`] defines the protocol.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;
use std::{fmt, io};

use aedile_ops::ErrorKind;
use aedile_ops::task::{COMMAND, Failure, Task};
use rustix::process::{Pid, setpriority_process};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

/// The time limit for a task.
pub(crate) const LIMIT: Duration = Duration::from_secs(120);
const MAX_OUTPUT_BYTES: u64 = 64 << 20;
const NICENESS: i32 = 10;

/// The `aedile` executable of the node's own version, with the node's configuration.
#[derive(Clone)]
pub struct Program {
    path: PathBuf,
    variables: Vec<(&'static str, String)>,
    inherited: Vec<String>,
}

impl Program {
    /// The executable at `path`. It receives `variables` and inherits no `AEDILE_` variable.
    pub fn new(path: PathBuf, variables: Vec<(&'static str, String)>) -> Self {
        Self {
            path,
            variables,
            inherited: Vec::new(),
        }
    }

    /// Lets it inherit these `AEDILE_` variables.
    #[must_use]
    pub fn inheriting(mut self, names: impl IntoIterator<Item = String>) -> Self {
        self.inherited.extend(names);
        self
    }

    /// Runs a task, and returns its JSON report or its failure.
    ///
    /// # Errors
    /// The process cannot be started, or its output is too large.
    pub(crate) async fn run(&self, task: Task) -> io::Result<Result<Vec<u8>, Failure>> {
        let request = tokio::task::spawn_blocking(move || serde_json::to_vec(&task)).await??;
        self.exchange(&[COMMAND], request).await
    }

    async fn exchange(
        &self,
        arguments: &[&str],
        request: Vec<u8>,
    ) -> io::Result<Result<Vec<u8>, Failure>> {
        let mut command = Command::new(&self.path);
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy().into_owned();
            if text.starts_with("AEDILE_") && !self.inherited.contains(&text) {
                command.env_remove(name);
            }
        }
        let mut child = command
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let pid = child.id().and_then(|id| i32::try_from(id).ok());
        if let Some(pid) = pid.and_then(Pid::from_raw) {
            // Best effort: the child yields CPU to the node, and is killed first on low memory.
            let _ = setpriority_process(Some(pid), NICENESS);
            let oom_score = format!("/proc/{}/oom_score_adj", pid.as_raw_nonzero());
            let _ = tokio::fs::write(oom_score, "1000").await;
        }
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (mut stdin, stdout) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        let mut stdout = stdout.take(MAX_OUTPUT_BYTES + 1);
        let mut output = Vec::new();
        // A write error means that the child exited early, which its output shows.
        let write = async move { stdin.write_all(&request).await };
        let (_, read) = tokio::join!(write, stdout.read_to_end(&mut output));
        if read? as u64 > MAX_OUTPUT_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let status = child.wait().await?;
        let newline = output.trim_ascii_end().iter().rposition(|b| *b == b'\n');
        let last_line = output.split_off(newline.map_or(0, |at| at + 1));
        let result = serde_json::from_slice(&last_line).unwrap_or(Err(Failure {
            kind: ErrorKind::Internal,
            message: format!(
                "the task's process ended without a result ({status}); run the equivalent \
                 `aedile` command for details"
            ),
        }));
        Ok(result.map(|()| output))
    }
}

impl fmt::Debug for Program {
    /// Omits the variables, which may hold secrets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program")
            .field("path", &self.path)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn shell(script: &str) -> Result<Vec<u8>, ErrorKind> {
        let sh = Program::new("/bin/sh".into(), vec![("AEDILE_A", "secret".to_owned())]);
        assert!(!format!("{sh:?}").contains("secret"));
        let result = sh.exchange(&["-c", script], b"request ".to_vec()).await;
        result.expect("sh runs").map_err(|failure| failure.kind)
    }

    #[tokio::test]
    async fn the_child_receives_its_variables_and_the_request() {
        let script = r#"cat; echo "$AEDILE_A"; head -c 200000 /dev/zero >&2; echo '{"Ok":null}'"#;
        assert_eq!(shell(script).await, Ok(b"request secret\n".to_vec()));
    }

    #[tokio::test]
    async fn only_the_result_line_decides_the_outcome() {
        let refused = r#"echo '{"Err":{"kind":"plugin","message":"refused"}}'"#;
        assert_eq!(shell(refused).await, Err(ErrorKind::Plugin));
        for script in ["echo '{}'", "echo 'error: no' >&2; exit 6"] {
            assert_eq!(shell(script).await, Err(ErrorKind::Internal), "{script}");
        }
    }
}
