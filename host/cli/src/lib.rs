//! The Aedile command line: configuration, commands, signal handling and the demo.
//!
//! This library backs the `aedile` executable. It exposes the [`settings`] table and the
//! [`config`] file parser to tools such as the documentation generator. To embed Aedile in
//! a program, use `aedile-ops` instead.
//!
//! `args` defines the commands and flags, `config` resolves the flags' values, `dispatch` finds each
//! command's function in `commands`, and `exit` maps errors to exit codes.

mod allocator;
mod args;
mod builtins;
mod commands;
pub mod config;
mod dispatch;
mod exit;
mod logging;
mod output;
mod project;
mod secrets;
pub mod settings;
mod signals;
#[cfg(feature = "simulation")]
pub mod simulation;
mod templates;
mod traces;
mod version;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use aedile_engine::compiler_process;
use clap::ArgMatches;
use clap::error::ErrorKind;

use crate::args::{ConfiguredCommand, InstallCommand, Invocation, NodeCommand, Subprocess};
use crate::commands::demo;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::stderr;
use crate::output::style::Style;

/// How long the process waits for blocking work, such as a read from a hung file system, once its
/// command has ended.
const BLOCKING_WORK_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the command given by the process arguments and returns its exit code.
pub fn main() -> ExitCode {
    let first = std::env::args_os().nth(1).unwrap_or_default();
    if first == compiler_process::COMMAND {
        return compiler_process::serve();
    }
    allocator::configure();
    let ended = match args::parse(std::env::args_os().collect()) {
        Ok((invocation, flags)) => execute(&invocation, &flags),
        Err(error) => Ok(usage(&error)),
    };
    let mut exit = ended.unwrap_or_else(|error| fail(&error));
    if let Some(error) = output::write_error() {
        report(&error);
        if exit == Exit::Ok {
            exit = Exit::Internal;
        }
    }
    stderr::flush();
    ExitCode::from(exit.code())
}

/// Prints help, the version or a usage error.
fn usage(error: &clap::Error) -> Exit {
    let asked_for = matches!(
        error.kind(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion
    );
    let printed = secrets::print_usage_error(error);
    if !asked_for {
        return Exit::Usage;
    }
    output::written(printed);
    Exit::Ok
}

/// Reports the error that ended a command, and returns its exit code.
fn fail(error: &anyhow::Error) -> Exit {
    report(error);
    exit::class(error)
}

/// Prints an error and its causes, one per line, skipping causes that were already quoted.
fn report(error: &anyhow::Error) {
    let style = Style::stderr();
    let mut printed = String::new();
    for (depth, cause) in error.chain().enumerate() {
        let text = cause.to_string();
        if depth > 0 && printed.contains(&text) {
            continue;
        }
        stderr::line(&match depth {
            0 => format!("{} {text}", style.bad("error:")),
            _ => format!("  because: {text}"),
        });
        printed.push_str(&text);
    }
}

fn execute(invocation: &Invocation, flags: &ArgMatches) -> anyhow::Result<Exit> {
    match invocation {
        Invocation::Configured(command) => execute_configured(command, flags),
        Invocation::Install(command) => match command {
            InstallCommand::Sample { dir } => block_on(commands::sample::run(dir)),
            InstallCommand::Completions { shell } => Ok(commands::install::completions(*shell)),
            InstallCommand::Man { dir } => commands::install::man(dir),
        },
        Invocation::Subprocess(process) => match process {
            Subprocess::AdminTask => block_on(commands::task::run(flags)),
            Subprocess::DemoWriter { dir } => demo_subprocess(demo::Role::Writer, dir),
            Subprocess::DemoObserver { dir } => demo_subprocess(demo::Role::Observer, dir),
            Subprocess::DemoVerdict { dir } => demo_subprocess(demo::Role::Verdict, dir),
        },
    }
}

fn demo_subprocess(role: demo::Role, dir: &Path) -> anyhow::Result<Exit> {
    logging::start(&Config::default(), "info", None)?;
    block_on(demo::run_subprocess(role, dir))
}

fn execute_configured(command: &ConfiguredCommand, flags: &ArgMatches) -> anyhow::Result<Exit> {
    let config = Config::load(flags)?;
    let traces = if matches!(command, ConfiguredCommand::Node(NodeCommand::Run)) {
        stderr::never_block()?;
        logging::start(&config, "info", config.collector()?.as_ref())?
    } else {
        logging::start(&config, "warn", None)?
    };
    // `check` lists them in its report.
    if !matches!(command, ConfiguredCommand::Node(NodeCommand::Check)) {
        for warning in config.warnings().iter() {
            tracing::warn!("{warning}");
        }
    }
    let exit = block_on(dispatch::run(&config, command));
    if exit.is_err() {
        for unread in config.unread() {
            tracing::warn!("{unread}; if this command needs its settings, use sudo");
        }
    }
    if let Some(traces) = traces {
        traces.finish();
    }
    exit
}

fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(work);
    runtime.shutdown_timeout(BLOCKING_WORK_TIMEOUT);
    result
}
