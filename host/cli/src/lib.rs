//! The Aedile command line: configuration, commands, signal handling and the demo.
//!
//! This library backs the `aedile` executable. It exposes the [`settings`] table and the
//! [`config`] file parser to tools such as the documentation generator. To embed Aedile in
//! a program, use `aedile-ops` instead.
//!
//! `args` defines the commands and flags, `config` resolves their values, `commands`
//! implements them, and `exit` maps errors to exit codes.

mod allocator;
mod args;
mod builtins;
mod commands;
pub mod config;
mod demo;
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

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::ExitCode;
use std::time::Duration;

use aedile_engine::compiler_process;
use clap::ArgMatches;
use clap::error::ErrorKind;

use crate::commands::control::requested;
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
    let arguments = args::resolve_bare_wait(std::env::args_os().collect());
    let ended = match args::command().try_get_matches_from(arguments) {
        Ok(matches) => execute(&matches),
        Err(error) => Ok(usage(&args::with_tip(error, &first.to_string_lossy()))),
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

fn execute(matches: &ArgMatches) -> anyhow::Result<Exit> {
    let (path, leaf) = leaf(matches);
    if let Some(role) = demo_role(&path) {
        logging::start(&Config::default(), "info", None)?;
        let root = leaf.get_one::<PathBuf>("demo").cloned().unwrap_or_default();
        return block_on(demo::run_subprocess(role, &root));
    }
    if let Some(exit) = commands::install::unconfigured(&path, leaf)? {
        return Ok(exit);
    }
    if path == ["sample"] {
        return block_on(commands::sample::run(path_of(leaf)));
    }
    if path == [aedile_ops::task::COMMAND] {
        return block_on(commands::task::run(leaf));
    }
    let config = Config::load(leaf)?;
    let traces = if path == ["run"] {
        stderr::never_block()?;
        logging::start(&config, "info", config.collector()?.as_ref())?
    } else {
        logging::start(&config, "warn", None)?
    };
    // `check` lists them in its report.
    if path != ["check"] {
        for warning in config.warnings().iter() {
            tracing::warn!("{warning}");
        }
    }
    let exit = block_on(run(&path, leaf, &config));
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

async fn run(path: &[&str], leaf: &ArgMatches, config: &Config) -> anyhow::Result<Exit> {
    if let [
        "plugin",
        "bench" | "check" | "deploy" | "inspect" | "push" | "test",
    ] = path
        && let Some(module) = leaf
            .try_get_raw("file")
            .ok()
            .flatten()
            .and_then(Iterator::last)
    {
        boxed(|| commands::author::build_deferred(module.as_ref())).await?;
    }
    boxed(|| commands::own_schema::check(path, config)).await?;
    match path {
        ["run"] => boxed(|| commands::run::run(config, leaf)).await,
        ["usage"] => boxed(|| commands::usage::run(config)).await,
        ["plan"] => boxed(|| commands::plan::run(config)).await,
        ["check"] => boxed(|| commands::check::run(config)).await,
        ["apply"] => boxed(|| commands::control::apply(config, leaf, path_of(leaf))).await,
        ["approve"] => boxed(|| commands::control::approve(config, leaf)).await,
        ["export"] => boxed(|| commands::control::export_jobs(config, leaf)).await,
        ["status"] => boxed(|| commands::status::run(config)).await,
        ["runs"] => boxed(|| commands::runs::list(config)).await,
        ["runs", "requested"] => boxed(|| requested::list(config)).await,
        ["runs", "cancel"] => boxed(|| requested::cancel(config, text(leaf, "run"))).await,
        ["runs", "resume"] => boxed(|| requested::resume(config, text(leaf, "run"))).await,
        ["runs", "repeat"] => boxed(|| requested::repeat(config, text(leaf, "run"))).await,
        ["runs", "retry"] => boxed(|| requested::retry(config, text(leaf, "run"))).await,
        ["runs", "show"] if aedile_ops::runs::is_id(text(leaf, "run")) => {
            boxed(|| requested::show(config, text(leaf, "run"))).await
        }
        ["runs", "show"] => boxed(|| commands::runs::show(config, text(leaf, "run"))).await,
        ["explain"] => boxed(|| commands::explain::run(config, text(leaf, "object"))).await,
        ["log", "clear-divergence"] => boxed(|| commands::log::clear(config)).await,
        ["log", "convert"] => boxed(|| commands::dialect::convert(config)).await,
        ["lease", "ls"] => boxed(|| commands::lease::ls(config)).await,
        ["lease", "show"] => boxed(|| commands::lease::show(config, leaf)).await,
        ["lease", "history"] => boxed(|| commands::lease::history(config, leaf)).await,
        ["lease", "freeze"] => boxed(|| commands::lease::freeze(config)).await,
        ["lease", "unfreeze"] => boxed(|| commands::lease::unfreeze(config)).await,
        ["lease", "step-down"] => boxed(|| commands::lease::step_down(config, leaf)).await,
        ["parked", "list"] => boxed(|| commands::parked::list(config)).await,
        ["parked", "retry"] => boxed(|| commands::parked::retry(config, leaf)).await,
        ["parked", "forget"] => boxed(|| commands::parked::forget(config, leaf)).await,
        ["hold", "list"] => boxed(|| commands::hold::list(config)).await,
        ["hold", "add"] => boxed(|| commands::hold::add(config, text(leaf, "target"))).await,
        ["hold", "rm"] => boxed(|| commands::hold::remove(config, text(leaf, "target"))).await,
        ["store", "confirm"] => boxed(|| commands::confirm::store(config)).await,
        ["store", "trust-database"] => boxed(|| commands::confirm::trust_database(config)).await,
        ["backup", "now"] => boxed(|| commands::recovery::backup::now(config)).await,
        ["rename"] => {
            boxed(|| commands::recovery::rename::run(config, text(leaf, "from"), text(leaf, "to")))
                .await
        }
        ["backup", action] => {
            boxed(|| commands::recovery::backup::run(config, *action == "verify")).await
        }
        ["restore"] => boxed(|| commands::recovery::restore::run(config)).await,
        ["undelete"] => match leaf.get_one::<String>("name") {
            Some(name) => boxed(|| commands::recovery::undelete::run(config, name)).await,
            None => boxed(|| commands::recovery::undelete::list(config)).await,
        },
        ["uninstall"] => boxed(|| commands::uninstall::run(config)).await,
        ["clock", "accept"] => boxed(|| commands::confirm::clock(config)).await,
        ["plugin", "list"] => boxed(|| commands::plugin::list(config)).await,
        ["plugin", "inspect"] => {
            let file = leaf.get_one::<PathBuf>("file").cloned().unwrap_or_default();
            boxed(|| commands::plugin::inspect(config, &file)).await
        }
        ["plugin", "new"] => commands::author::new(config, text(leaf, "name")),
        ["plugin", "build"] => boxed(|| commands::author::build(config, path_of(leaf))).await,
        ["plugin", "dev"] => boxed(|| commands::author::dev(config, leaf, path_of(leaf))).await,
        ["plugin", "check"] => boxed(|| commands::author::check(config, leaf, path_of(leaf))).await,
        ["plugin", "test"] => boxed(|| commands::author::test(config, leaf, path_of(leaf))).await,
        ["plugin", "bench"] => boxed(|| commands::author::bench(config, leaf, path_of(leaf))).await,
        ["state", "export"] => boxed(|| commands::author::export(config, path_of(leaf))).await,
        ["plugin", "export"] => boxed(|| commands::control::export(config, leaf)).await,
        ["plugin", "verify"] => boxed(|| commands::supply::verify(config, leaf)).await,
        ["plugin", "push"] => boxed(|| commands::supply::push(config, leaf)).await,
        ["plugin", "pull"] => boxed(|| commands::supply::pull(config, leaf)).await,
        ["plugin", "show"] => boxed(|| commands::control::show(config, leaf)).await,
        ["plugin", "history"] => boxed(|| commands::control::history(config, leaf)).await,
        ["plugin", "prune"] => boxed(|| commands::control::prune(config, leaf)).await,
        ["plugin", "keys", action] => boxed(|| commands::control::keys(config, leaf, action)).await,
        ["plugin", "diff"] => boxed(|| commands::control::diff(config, leaf)).await,
        ["plugin", "logs"] => boxed(|| commands::control::logs(config, leaf)).await,
        ["plugin", "run"] => boxed(|| requested::run(config, leaf)).await,
        ["plugin", action] => boxed(|| commands::control::change(config, leaf, action)).await,
        ["state"] => boxed(|| commands::state::run(config)).await,
        ["bench", "log"] => boxed(|| commands::bench::log(config)).await,
        ["bench", "lease"] => boxed(|| commands::bench::lease(config)).await,
        ["bench", "storage"] => boxed(|| commands::bench::storage(config)).await,
        ["demo"] => boxed(|| demo::run(config)).await,
        ["probe"] => boxed(|| commands::probe::run(config, leaf)).await,
        _ => anyhow::bail!(
            "internal error: no handler for command `{}`",
            path.join(" ")
        ),
    }
}

/// Creates a future in a stack frame of its own. Without optimisation, the futures of all commands
/// would otherwise take 1.5 MiB of the frame of [`run`].
fn boxed<F>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::pin(make())
}

fn demo_role(path: &[&str]) -> Option<demo::Role> {
    match path {
        ["demo-writer"] => Some(demo::Role::Writer),
        ["demo-observer"] => Some(demo::Role::Observer),
        ["demo-verdict"] => Some(demo::Role::Verdict),
        _ => None,
    }
}

/// Returns a required positional argument.
fn text<'a>(leaf: &'a ArgMatches, id: &str) -> &'a str {
    leaf.get_one::<String>(id).map_or("", String::as_str)
}

/// Returns the required file argument.
fn path_of(leaf: &ArgMatches) -> &Path {
    leaf.get_one::<PathBuf>("file")
        .map_or(Path::new(""), PathBuf::as_path)
}

/// Returns the path and arguments of the innermost subcommand.
fn leaf(matches: &ArgMatches) -> (Vec<&str>, &ArgMatches) {
    let mut path = Vec::new();
    let mut at = matches;
    while let Some((name, next)) = at.subcommand() {
        path.push(name);
        at = next;
    }
    (path, at)
}

fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(work);
    runtime.shutdown_timeout(BLOCKING_WORK_TIMEOUT);
    result
}
