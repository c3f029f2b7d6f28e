//! Compiles in a child process, which returns its memory when it exits.
//!
//! The child reads a flag for fuel counting and then a component from its standard input. It
//! writes the code to its standard output, or an error if it exits with a failure.

use std::io::{self, Read as _, Write as _};
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::error::LoadError;
use crate::text::sanitize;

/// The hidden subcommand that must call [`serve`].
pub const COMMAND: &str = "compile-module";

const MEMORY_BYTES: u64 = 4 << 30;
const CPU_SECONDS: u64 = 3600;

/// The child's memory limit. It must fail before its container runs out, because Kubernetes then
/// kills every process in it. A tenth is left for the node to grow meanwhile.
fn memory_bytes() -> u64 {
    super::cgroup::available_bytes().map_or(MEMORY_BYTES, |bytes| MEMORY_BYTES.min(bytes / 10 * 9))
}

/// Returns `None` if no process can be started.
pub(super) fn compile(
    program: &Path,
    count_fuel: bool,
    component: &[u8],
) -> Option<Result<Vec<u8>, LoadError>> {
    let mut command = Command::new(program);
    command
        .arg(COMMAND)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let spawned = command.spawn().inspect_err(|error| {
        tracing::warn!(%error, "cannot start the compiler; compiling in this process");
    });
    let mut child = spawned.ok()?;
    // If the child dies meanwhile, its status says why.
    let _ = child.stdin.take().map(|mut input| {
        input.write_all(&[count_fuel.into()])?;
        input.write_all(component)
    });
    let detail = match child.wait_with_output() {
        Ok(output) if output.status.success() => return Some(Ok(output.stdout)),
        Ok(output) if output.status.code() == Some(1) => {
            sanitize(&String::from_utf8_lossy(&output.stdout))
        }
        Ok(output) => format!(
            "the compiler ended with {}; it may need more than the {} MiB that it can use",
            output.status,
            memory_bytes() >> 20
        ),
        Err(error) => error.to_string(),
    };
    Some(Err(LoadError::Compile { detail }))
}

/// The main function of the child.
pub fn serve() -> ExitCode {
    restrict();
    let compile = || {
        let mut input = Vec::new();
        io::stdin().read_to_end(&mut input)?;
        let (count_fuel, component) = input.split_first().unwrap_or((&0, &[]));
        wasmtime::Engine::new(&crate::engine::config(*count_fuel == 1))?
            .precompile_component(component)
    };
    let (output, code) = match compile() {
        Ok(code) => (code, ExitCode::SUCCESS),
        Err(error) => (format!("{error:#}").into_bytes(), ExitCode::FAILURE),
    };
    let mut stdout = io::stdout();
    stdout
        .write_all(&output)
        .and_then(|()| stdout.flush())
        .map_or(ExitCode::FAILURE, |()| code)
}

/// Makes this process give way to its parent. A sandbox may deny any of it.
fn restrict() {
    for (resource, most) in [
        (Resource::Data, memory_bytes()),
        (Resource::Cpu, CPU_SECONDS),
    ] {
        let limit = getrlimit(resource);
        let current = Some(limit.current.unwrap_or(most).min(most));
        let _ = setrlimit(resource, Rlimit { current, ..limit });
    }
    #[cfg(target_os = "linux")]
    {
        let _ =
            rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
        let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    }
}
