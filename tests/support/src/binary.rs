//! The `aedile` binary as a child process.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::OnceLock;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use rustix::process::{WaitId, WaitIdOptions, waitid};
use serde_json::Value;

/// The environment variable that overrides the binary under test.
const VARIABLE: &str = "AEDILE_TEST_BINARY";

/// The path of the binary: `AEDILE_TEST_BINARY` if set, or else the workspace's binary, built
/// on first use by the Cargo that runs the test.
pub fn path() -> &'static Path {
    static PATH: OnceLock<PathBuf> = OnceLock::new();
    PATH.get_or_init(|| {
        if let Some(path) = std::env::var_os(VARIABLE) {
            return PathBuf::from(path);
        }
        let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
        let mut build = Command::new(cargo);
        // Some build scripts track the variables that Cargo and its runner set for this test.
        // Inheriting them would rebuild half of the dependencies, both here and in the next build.
        build.env_remove("RUSTC_BOOTSTRAP");
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
                build.env_remove(name);
            }
        }
        // target/<profile>/build/<package>/<hash>/out/<test>
        let test = std::env::current_exe().expect("a test knows its own path");
        let directory = test.ancestors().nth(5).expect("the profile's directory");
        let profile = directory.file_name().filter(|name| *name != "debug");
        let status = build
            // Use the same features and profile as this test, so that nothing is compiled twice.
            .args(["build", "--quiet", "--workspace", "--bin", "aedile"])
            .arg("--profile")
            .arg(profile.unwrap_or("dev".as_ref()))
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .status()
            .expect("cargo can be started");
        assert!(status.success(), "the aedile binary must build");
        let path = directory.join("aedile");
        assert!(path.is_file(), "{} is missing", path.display());
        path
    })
}

/// A command for the binary, isolated from this machine's configuration.
fn command() -> Command {
    let mut command = unconfigured(path());
    command.stdin(Stdio::null());
    command
}

/// A command for `program` that inherits no settings that could configure `aedile`.
pub fn unconfigured(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if ["AEDILE_", "AWS_", "PICO_"]
            .iter()
            .any(|prefix| text.starts_with(prefix))
            || text.to_ascii_uppercase().ends_with("_PROXY")
        {
            command.env_remove(name);
        }
    }
    // Also ignore the configuration of a locally installed service.
    command.env("CONFIGURATION_DIRECTORY", "/nowhere");
    command.env("AWS_SHARED_CREDENTIALS_FILE", "/nowhere");
    command.env("AWS_CONFIG_FILE", "/nowhere");
    command
}

/// Runs the binary to completion.
pub fn run(args: &[&str]) -> Output {
    run_with(args, &[])
}

/// Like [`run`], with environment variables.
pub fn run_with(args: &[&str], variables: &[(&str, &str)]) -> Output {
    command()
        .args(args)
        .envs(variables.iter().copied())
        .output()
        .expect("the binary can be started")
}

/// Runs the binary, asserts its exit code and returns its standard output.
pub fn run_for(code: i32, args: &[&str]) -> String {
    demand(code, args, &run(args))
}

/// Runs the binary, asserts its exit code and returns its JSON output.
pub fn json_for(code: i32, args: &[&str]) -> Value {
    json_with(code, args, &[])
}

/// Like [`json_for`], with environment variables.
pub fn json_with(code: i32, args: &[&str], variables: &[(&str, &str)]) -> Value {
    let stdout = demand(code, args, &run_with(args, variables));
    serde_json::from_str(&stdout).unwrap_or_else(|error| panic!("{args:?}: {error}: {stdout}"))
}

fn demand(code: i32, args: &[&str], output: &Output) -> String {
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(
        output.status.code(),
        Some(code),
        "aedile {args:?}\n-- stdout\n{stdout}\n-- stderr\n{}",
        String::from_utf8_lossy(&output.stderr)
    );
    stdout
}

/// A node process, which is killed on drop.
#[derive(Debug)]
pub struct Node {
    /// The node's name.
    pub name: String,
    child: Child,
    log: PathBuf,
}

impl Node {
    /// Starts `aedile run` with these arguments. Its log goes to
    /// `<dir>/<name>.log`.
    pub fn start(name: &str, dir: &Path, args: &[&str]) -> Self {
        Self::start_with(name, dir, args, &[])
    }

    /// Like [`Node::start`], with environment variables.
    pub fn start_with(name: &str, dir: &Path, args: &[&str], variables: &[(&str, &str)]) -> Self {
        Self::spawn(command(), name, dir, args, variables)
    }

    /// Starts a node that ignores `SIGXFSZ`, so that exceeding the file size limit fails the
    /// write, as on a full disk, instead of killing the process. See [`Node::fill_disk`].
    pub fn start_on_small_disk(
        name: &str,
        dir: &Path,
        args: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        let mut shell = unconfigured("/bin/sh");
        shell
            .args(["-c", r#"trap "" XFSZ; exec "$0" "$@""#])
            .arg(path())
            .stdin(Stdio::null());
        Self::spawn(shell, name, dir, args, variables)
    }

    fn spawn(
        mut command: Command,
        name: &str,
        dir: &Path,
        args: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        command
            .args(["run", "--node", name])
            .args(args)
            // Nodes of concurrent tests must not compete for the default port.
            .env("AEDILE_ADMIN", "127.0.0.1:0")
            .envs(variables.iter().copied());
        Self::of(command, name, dir)
    }

    /// Spawns a command that runs a node, directly or through `exec`.
    pub fn of(mut command: Command, name: &str, dir: &Path) -> Self {
        let log = dir.join(format!("{name}.log"));
        let file = std::fs::OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log)
            .expect("the log file opens");
        let child = command
            .stdout(Stdio::null())
            .stderr(file)
            .spawn()
            .expect("the binary can be started");
        Self {
            name: name.to_owned(),
            child,
            log,
        }
    }

    /// The node's process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(i32::try_from(self.child.id()).expect("a process id fits"))
    }

    /// Sends a signal to this node alone, without waiting for its effect.
    pub fn signal(&self, signal: Signal) {
        kill(self.pid(), signal).expect("the signal is sent");
    }

    /// Sends `SIGSTOP` and waits until every thread has stopped. Until then, the node can still
    /// send requests and take locks.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
        // `NOWAIT` leaves an exit status for `Child` to collect.
        let events = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let pid = rustix::process::Pid::from_child(&self.child);
        let status = waitid(WaitId::Pid(pid), events);
        assert!(
            matches!(&status, Ok(Some(status)) if status.stopped()),
            "{} did not pause: {status:?}",
            self.name
        );
    }

    /// Resumes a paused node.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    /// Makes all of the node's file writes fail, or allows them again if `full` is false.
    pub fn fill_disk(&self, full: bool) {
        let limit = if full {
            "--fsize=0:"
        } else {
            "--fsize=unlimited:"
        };
        let status = Command::new("prlimit")
            .args(["--pid", &self.child.id().to_string(), limit])
            .status()
            .expect("prlimit is needed (Debian and Ubuntu: apt install util-linux)");
        assert!(status.success(), "{}: the limit cannot be set", self.name);
    }

    /// Simulates a crash with `SIGKILL`.
    pub fn crash(&mut self) {
        self.signal(Signal::SIGKILL);
        self.child.wait().expect("a killed child ends");
    }

    /// Sends `SIGTERM` and waits for the exit code.
    pub fn stop(&mut self) -> Option<i32> {
        self.signal(Signal::SIGTERM);
        self.child.wait().expect("a stopped child ends").code()
    }

    /// The exit code, if the process has exited.
    pub fn ended(&mut self) -> Option<Option<i32>> {
        self.child
            .try_wait()
            .expect("our own child can be asked")
            .map(|status| status.code())
    }

    /// The node's complete log.
    pub fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("-- the log of {}\n{}", self.name, self.log());
        }
        if self.ended().is_none() {
            // SIGKILL also ends a paused process.
            self.signal(Signal::SIGKILL);
            let _ = self.child.wait();
        }
    }
}

/// The timestamp of the first log line that contains `what`, in Unix milliseconds.
pub fn when(log: &str, what: &str) -> Option<i64> {
    times(log, what).next()
}

/// The timestamps of all log lines that contain `what`, in Unix milliseconds.
pub fn times<'a>(log: &'a str, what: &'a str) -> impl Iterator<Item = i64> + 'a {
    log.lines()
        .filter(move |line| line.contains(what))
        .filter_map(|line| unix_millis(line.split_whitespace().next()?))
}

/// `2026-12-02T08:55:33.868193Z` as Unix milliseconds.
fn unix_millis(text: &str) -> Option<i64> {
    let since = humantime::parse_rfc3339(text)
        .ok()?
        .duration_since(std::time::UNIX_EPOCH);
    i64::try_from(since.ok()?.as_millis()).ok()
}

/// Undoes line wrapping, so that a phrase can be matched wherever the lines break.
pub fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_line_is_read() {
        let log = "2026-12-02T08:55:33.868193Z  INFO aedile: leading epoch=2\n\
                   1970-01-01T00:00:01.500000Z  INFO aedile: stopped\n";
        assert_eq!(when(log, "leading"), Some(1_796_201_733_868));
        assert_eq!(when(log, "stopped"), Some(1500));
        assert_eq!(when(log, "lost"), None);
    }
}
