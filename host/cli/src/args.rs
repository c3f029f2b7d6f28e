//! The commands, their operands, their flags and their help text.
//!
//! A variant's documentation is its line in `--help`.

mod author;
mod bench;
mod change;
mod confirm;
mod flags;
mod help;
mod inspect;
mod install;
mod jobs_file;
mod keys;
mod lease;
mod node;
mod picomq;
mod plugin;
mod recovery;
mod runs;
mod subprocess;
mod supply;
mod tips;
mod wait;

use std::ffi::OsString;

use clap::{ArgMatches, Command, FromArgMatches as _, Subcommand};

use crate::{exit, version};

pub(crate) use author::{AuthorCommand, Scratch};
pub(crate) use bench::BenchCommand;
pub(crate) use change::ChangeCommand;
pub(crate) use confirm::{ClockCommand, LogCommand, StoreCommand};
pub(crate) use inspect::{InspectCommand, StateCommand};
pub(crate) use install::InstallCommand;
pub(crate) use jobs_file::JobsFileCommand;
pub(crate) use keys::KeysCommand;
pub(crate) use lease::LeaseCommand;
pub(crate) use node::{NodeCommand, Probe};
pub(crate) use picomq::{HoldCommand, ParkedCommand};
pub(crate) use plugin::{JobCommand, PluginCommand};
pub(crate) use recovery::{BackupCommand, RecoveryCommand};
pub(crate) use runs::RunsCommand;
pub(crate) use subprocess::Subprocess;
pub(crate) use supply::SupplyCommand;

/// What a command line asks for.
#[derive(Debug, Subcommand)]
pub(crate) enum Invocation {
    #[command(flatten)]
    Configured(ConfiguredCommand),

    #[command(flatten)]
    Install(InstallCommand),

    #[command(flatten)]
    Subprocess(Subprocess),
}

/// A command that reads the configuration.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfiguredCommand {
    #[command(flatten)]
    Node(NodeCommand),

    #[command(flatten)]
    Inspect(InspectCommand),

    /// Inspect and control leader election
    #[command(subcommand)]
    Lease(LeaseCommand),

    /// Recover from a divergence, or convert the metadata log
    #[command(subcommand)]
    Log(LogCommand),

    /// List, retry or forget objects that could not be deleted
    #[command(subcommand)]
    Parked(ParkedCommand),

    /// Protect objects and streams from deletion
    #[command(subcommand)]
    Hold(HoldCommand),

    #[command(flatten)]
    Recovery(RecoveryCommand),

    /// The store that belongs to this database
    #[command(subcommand)]
    Store(StoreCommand),

    /// The database clock, by which ages are measured
    #[command(subcommand)]
    Clock(ClockCommand),

    #[command(flatten)]
    JobsFile(JobsFileCommand),

    /// Manage one job, or write a plugin; `aedile job` is the same command
    #[command(subcommand, alias = "job")]
    Plugin(PluginCommand),

    /// Benchmark your database and store against a baseline
    #[command(
        subcommand,
        long_about = "Benchmark your database and store against a baseline from the same run. Live data \
            is not touched: the command uses a temporary location and removes it afterwards. \
            Without --yes it only prints that location."
    )]
    Bench(BenchCommand),
}

/// Parses a command line. Also returns the flags of its innermost subcommand, for `Config`.
pub(crate) fn parse(arguments: Vec<OsString>) -> Result<(Invocation, ArgMatches), clap::Error> {
    let first = arguments.get(1).cloned().unwrap_or_default();
    let matches = command()
        .try_get_matches_from(wait::resolve_bare_wait(arguments))
        .map_err(|error| tips::with_tip(error, &first.to_string_lossy()))?;
    let mut innermost = &matches;
    while let Some((_, below)) = innermost.subcommand() {
        innermost = below;
    }
    Ok((Invocation::from_arg_matches(&matches)?, innermost.clone()))
}

/// The documented commands.
pub(crate) fn public() -> Command {
    let root = ConfiguredCommand::augment_subcommands(Command::new("aedile"));
    let root = InstallCommand::augment_subcommands(root)
        .version(version::TEXT)
        .about("Run scheduled WebAssembly jobs on one elected node, standalone or beside PicoMQ")
        .long_about(
            "Aedile runs scheduled jobs as sandboxed WebAssembly plugins, and swaps them without a \
             restart. A lease in SQLite, PostgreSQL or MariaDB elects the node that does the work.\n\n\
             Standalone, it runs your own jobs. Expiring rows, running SQL and calling a URL are built in:\n  \
             aedile sample first-job && cd first-job      # a database and a job\n  \
             aedile run --standalone                      # start a node\n  \
             aedile apply jobs.toml --grant sql.execute   # in a second terminal\n  \
             aedile plugin new my-job --lang python       # or write your own\n\n\
             Beside the message broker PicoMQ, it also deletes leaked data and backs up the metadata. \
             Set AEDILE_META_URL and AEDILE_STORAGE to PicoMQ's database and store:\n  \
             aedile usage; aedile check; aedile plan      # these write nothing\n  \
             aedile run                                   # on several machines",
        )
        .after_long_help(exit::help())
        .after_help("`aedile --help` adds examples, exit codes and the commands for PicoMQ.")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .max_term_width(help::WIDTH);
    help::arrange(root)
}

/// All commands, including the hidden subprocesses.
pub(crate) fn command() -> Command {
    let hidden = Subprocess::augment_subcommands(Command::new("aedile"));
    public().subcommands(hidden.get_subcommands())
}

/// Every command below `parent`, each with its path, such as `plugin deploy`.
pub(crate) fn descendants(parent: &Command) -> Vec<(String, &Command)> {
    let mut found = Vec::new();
    for child in parent.get_subcommands() {
        let name = child.get_name();
        found.push((name.to_owned(), child));
        let below = descendants(child).into_iter();
        found.extend(below.map(|(path, command)| (format!("{name} {path}"), command)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings as s;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn every_flag_has_help_and_an_environment_variable() {
        let root = public();
        let found = descendants(&root);
        assert!(found.len() >= 30, "commands are missing from this test");
        for (path, command) in found {
            assert!(command.get_about().is_some(), "{path} has no description");
            for arg in command.get_arguments() {
                if ["help", "version"].contains(&arg.get_id().as_str()) {
                    continue;
                }
                assert!(arg.get_help().is_some(), "{path} {}", arg.get_id());
                if arg.get_id() == "databases" {
                    assert_eq!(arg.get_env(), None);
                    continue;
                }
                let positional = arg.is_positional();
                assert!(
                    positional || arg.get_env().is_some(),
                    "{path} {}",
                    arg.get_id()
                );
                assert!(
                    positional || arg.is_hide_env_values_set(),
                    "{path} {}",
                    arg.get_id()
                );
            }
        }
    }

    #[test]
    fn every_setting_is_a_flag_of_some_command() {
        for setting in s::ALL {
            let used = !s::commands_with(setting).is_empty();
            assert!(used, "--{} belongs to no command", setting.name);
        }
    }

    #[test]
    fn help_of_run_names_the_variables_and_never_their_values() {
        let help = command()
            .find_subcommand_mut("run")
            .expect("run is a command")
            .render_long_help()
            .to_string();
        for expect in [
            "AEDILE_META_URL",
            "AEDILE_TTL",
            "[default: 10s]",
            "Examples:",
            "SIGTERM",
            "--until-idle",
        ] {
            assert!(help.contains(expect), "{expect} is not in\n{help}");
        }
    }

    #[test]
    fn job_and_plugin_are_one_command() {
        let parsed = |line: String| {
            let (invocation, _) = parse(line.split(' ').map(Into::into).collect()).expect(&line);
            format!("{invocation:?}")
        };
        for rest in [
            "list",
            "disable --wait nightly",
            "keys set nightly position -1",
        ] {
            assert_eq!(
                parsed(format!("aedile job {rest}")),
                parsed(format!("aedile plugin {rest}"))
            );
        }
    }

    #[test]
    fn help_lists_every_exit_code() {
        let help = command().render_long_help().to_string();
        for code in exit::Exit::ALL {
            assert!(
                help.contains(&format!("{}  {}", code.code(), code.about())),
                "{code:?}\n{help}"
            );
        }
    }
}
