//! Definitions of the commands, their flags and their help text.

mod apply;
mod approve;
mod author;
mod bench;
mod confirm;
mod control;
mod help;
mod inspect;
mod install;
mod keys;
mod recovery;
mod sample;
mod supply;
mod tips;
mod wait;

use clap::{Arg, ArgAction, Command, builder::ValueParser};

use crate::settings::{self as s, Setting};
use crate::{exit, version};
pub(crate) use tips::with_tip;
pub(crate) use wait::resolve_bare_wait;

const LOGGING: [Setting; 3] = [s::CONFIG, s::LOG_FORMAT, s::LOG_LEVEL];

/// Taken by every command that reads a log.
const DIALECT: [Setting; 3] = [s::DIALECT, s::TRUST_DIALECT, s::SENDER_ID];

/// The id of `--database`, the only flag without an environment variable.
pub(crate) const SCRATCH_DATABASE: &str = "scratch-database";

/// The documented commands.
pub(crate) fn public() -> Command {
    let root = Command::new("aedile")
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
        .max_term_width(help::WIDTH)
        .subcommand(run())
        .subcommand(inspect::usage())
        .subcommand(plan())
        .subcommand(check())
        .subcommand(status())
        .subcommand(inspect::runs())
        .subcommand(inspect::explain())
        .subcommand(lease())
        .subcommand(log())
        .subcommand(parked())
        .subcommand(inspect::hold())
        .subcommands(recovery::commands())
        .subcommands(confirm::commands())
        .subcommands(apply::commands())
        .subcommand(approve::command())
        .subcommand(plugin())
        .subcommand(state())
        .subcommand(bench::command())
        .subcommand(demo())
        .subcommand(sample::command())
        .subcommands(install::commands());
    help::arrange(root)
}

/// All commands, including the hidden subprocesses.
pub(crate) fn command() -> Command {
    let task = named(aedile_ops::task::COMMAND, &s::of_node(&[]))
        .arg(s::arg(&s::CONFIRM_EMPTY_STORE))
        .about("Run one admin API task; reads it as JSON from standard input");
    public()
        .subcommand(task.hide(true))
        .subcommand(hidden(
            "demo-writer",
            "Simulate a PicoMQ node for the demo; reads commands from standard input",
        ))
        .subcommand(hidden(
            "demo-observer",
            "Record every change to the lease and heartbeat rows",
        ))
        .subcommand(hidden(
            "demo-verdict",
            "Verify a demo from its database and directory",
        ))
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

fn named(name: &'static str, settings: &[Setting]) -> Command {
    let opens_log = settings.contains(&s::META_URL) || settings.contains(&s::STATE);
    let dialect: &[Setting] = if opens_log { &DIALECT } else { &[] };
    let flags = settings.iter().chain(dialect).chain(&LOGGING);
    let flags = flags.map(|setting| s::arg(setting).help_heading(s::heading(setting)));
    Command::new(name).args(flags)
}

fn run() -> Command {
    let essential = [
        s::STANDALONE,
        s::UNTIL_IDLE,
        s::NODE,
        s::ADMIN,
        s::META_URL,
        s::STORAGE,
        s::CONFIG,
    ];
    let run_only = [
        s::STANDALONE,
        s::CONFIRM_EMPTY_STORE,
        s::UNTIL_IDLE,
        s::ONLY,
        s::WAIT,
        s::JSON,
    ];
    named("run", &s::of_node(&run_only))
        .mut_args(|arg| {
            let is_essential = essential.iter().any(|setting| arg.get_id() == setting.name);
            if is_essential {
                arg
            } else {
                help::only_in_long_help(arg)
            }
        })
        .after_help("`aedile run --help` lists every setting.")
        .about("Start a node that runs the jobs while it holds the lease")
        .long_about(
            "Start a node that runs the jobs while it holds the lease. Run it on two or more \
             machines: if the leader fails, another node takes over within seconds.\n\n\
             On SIGTERM or SIGINT the node stops its ticks and releases the lease for an \
             immediate handover. It first lets a POST, a PATCH or a statement without a key \
             finish, unless its job is idempotent. A second signal exits at once and leaves the lease to expire. \
             Logs go to standard error.",
        )
        .after_long_help(
            "Examples:\n  \
         aedile run --standalone            your own jobs, in ./aedile-data\n  \
         aedile run --standalone --meta-url postgres://jobs@db/jobs --storage file:///mnt/aedile\n  \
         aedile run --until-idle            run one pass and exit\n  \
         aedile run --plugin-dir plugins.d  with plugins from a directory\n\n\
         Beside PicoMQ:\n  \
         aedile run --meta-url sqlite:./pico.db --storage -2@file://./objects\n  \
         aedile run --meta-url postgres://pico@db/pico \\\n      \
         --storage='-2@s3://records?region=eu-central-1'",
        )
}

fn plan() -> Command {
    named("plan", &s::of_pass(&[s::CONFIRM_EMPTY_STORE, s::EVERY, s::JSON])).about("Show what one pass of the jobs would do now; writes nothing")
        .long_about(
            "Show what a pass would delete and propose now, with reasons and sizes, and what it \
             would keep and why. Does not modify the database or the store. Run this first \
             against production.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile plan --meta-url postgres://pico@db/pico --storage -2@s3://records?region=eu-central-1\n  \
             aedile plan --enable orphans,trimmed        preview these plugins\n  \
             aedile plan --json | jq '.totals'",
        )
}

fn check() -> Command {
    named("check", &s::of_node(&[s::JSON, s::WAL]))
        .about("Check the configuration, database, lease, store and plugins")
        .long_about(
            "Check the configuration, the database (access, permissions, tables, log format), the \
         lease, the store (access, identity, delete support), the write-ahead log and the \
         plugins. Warnings and failures include a suggested fix. Nothing is modified: delete \
         support is tested on keys that do not exist. Exits with the code of the first failure, or 0.",
        )
        .after_long_help(
            "Examples:\n  aedile check\n  aedile check --meta-url sqlite:./pico.db --storage -2@file://./objects",
        )
}

fn status() -> Command {
    named(
        "status",
        &[s::META_URL, s::STORAGE, s::WATCH, s::EVERY, s::JSON],
    )
    .about("Show the leader, jobs, nodes and recent runs")
    .long_about(
        "Show the lease (holder, epoch, time left), the log index, the backlog, each job's \
             health, the cluster's nodes, and recent runs that did work or failed. Needs only \
             the database and contacts no node.",
    )
    .after_long_help(
        "Examples:\n  \
             aedile status --meta-url postgres://pico@db/pico --json\n  \
             aedile status --watch              redrawn every second\n  \
             aedile status --watch >> changes   a line for each change",
    )
}

fn lease() -> Command {
    let lease = |text: &'static str| Arg::new("row").value_name("NAME").help(text);
    let row = || lease("Lease name from `aedile lease ls` [default: shared]");
    Command::new("lease")
        .about("Inspect and control leader election")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named("ls", &[s::META_URL, s::JSON])
                .about("List all leases: holder, epoch, time left")
                .long_about(
                    "List all leases: holder, epoch and time left on the database clock. \
                     `shared` elects Aedile's leader, and `PicoMQ` is PicoMQ's row where the \
                     two are separate. Other leases belong to plugins. A holder named \
                     node-<id>-<epoch> is a PicoMQ node.",
                ),
        )
        .subcommand(
            named("show", &[s::META_URL, s::JSON])
                .arg(row())
                .about("Show a lease's holder and recent terms")
                .after_long_help("Example:\n  aedile lease show reports"),
        )
        .subcommand(
            named("history", &[s::META_URL, s::EVERY, s::JSON])
                .arg(lease("Show only this lease [default: all]"))
                .about("List leadership terms and why they ended")
                .long_about(
                    "List leadership terms and why they ended, newest first. Terms of PicoMQ \
                     nodes are not recorded.",
                )
                .after_long_help("Example:\n  aedile lease history --all --json"),
        )
        .subcommand(
            named("freeze", &[s::META_URL, s::UNTIL, s::WHO, s::WHY, s::JSON])
                .about("Pause all jobs by blocking all leases")
                .long_about(
                    "Pause all jobs by blocking all leases until `aedile lease unfreeze` or \
                     --until. Released PicoMQ keeps running its own cleaner unless Aedile had \
                     taken over its lease; the output says which applies.\n\n\
                     The command succeeds once no tick is running: after the leader's next \
                     renewal, or at the latest when its lease expires. It exits 6 if that takes \
                     over 90s. The freeze is stored in the database, so it also applies to nodes \
                     that start later. Nodes report it in their logs, status and metrics.",
                )
                .after_long_help(
                    "Examples:\n  \
                     aedile lease freeze --why \"restoring the bucket\"\n  \
                     aedile lease freeze --until 2h",
                ),
        )
        .subcommand(
            named("unfreeze", &[s::META_URL, s::WHO, s::WHY, s::JSON])
                .about("Resume the jobs")
                .after_long_help("Example:\n  aedile lease unfreeze"),
        )
        .subcommand(
            named(
                "step-down",
                &[s::META_URL, s::COOL_DOWN, s::WHO, s::WHY, s::JSON],
            )
            .arg(row())
            .about("Ask the leader to release the lease")
            .long_about(
                "Ask the leader to stop its ticks and release the lease, for example before a \
                 reboot. It first lets a call that cannot be repeated finish, and the command \
                 does not wait for that. The request is stored in the metadata and applies only to the current \
                 holder. If no other node is running, there is no leader until the cool-down \
                 ends.",
            )
            .after_long_help(
                "Examples:\n  \
                 aedile lease step-down --cool-down 10m --why \"kernel update\"\n  \
                 aedile lease step-down reports",
            ),
        )
}

fn log() -> Command {
    Command::new("log")
        .about("Recover from a divergence, or convert the metadata log")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named("convert", &[s::META_URL, s::JSON])
                .about("Convert a log that holds only Aedile's own rows to another dialect")
                .long_about(
                    "Convert a log that was written before PicoMQ's first start to the dialect that \
                     --dialect names, keeping all deployments and settings. Stop every Aedile node \
                     first. A log that PicoMQ has written to is refused.",
                )
                .after_long_help("Example:\n  aedile log convert --dialect retention"),
        )
        .subcommand(
            named("clear-divergence", &[s::META_URL, s::NODE, s::JSON])
                .about("Let a diverged node reload the log")
                .long_about(
                    "Clear the record that a snapshot contradicted a node's replayed state. \
                     First establish which is correct: `aedile status` shows the snapshot and \
                     the first section that differs. The node then accepts the stored snapshot, \
                     without a restart.",
                )
                .after_long_help("Example:\n  aedile log clear-divergence --node maintenance-1"),
        )
}

fn parked() -> Command {
    let objects = || {
        Arg::new("id")
            .value_name("ID")
            .action(ArgAction::Append)
            .value_parser(clap::value_parser!(u64))
            .help("Object ids from `aedile parked list`")
    };
    Command::new("parked")
        .about("List, retry or forget objects that could not be deleted")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named("list", &[s::META_URL, s::EVERY, s::JSON])
                .about("List parked objects, their errors and pending requests")
                .long_about(
                    "List objects whose deletion failed repeatedly, with the last error. They \
                     stay parked across nodes and restarts until you retry or forget them. \
                     Exits 4 if part of the list is unreadable.",
                ),
        )
        .subcommand(
            named("retry", &[s::META_URL, s::NODE, s::JSON])
                .about("Retry deleting parked objects once the cause is fixed")
                .long_about(
                    "Retry deleting parked objects, with a fresh retry count. The request is \
                     stored in the metadata, and the current or next leader handles it within \
                     seconds.",
                )
                .arg(objects())
                .arg(
                    s::arg(&s::EVERY)
                        .help("Retry all parked objects")
                        .long_help(None::<&str>),
                )
                .after_long_help(
                    "Examples:\n  aedile parked retry 46 47\n  aedile parked retry --all",
                ),
        )
        .subcommand(
            named("forget", &[s::META_URL, s::NODE, s::LEAVE_BYTES, s::JSON])
                .about("Remove parked objects from the queue without deleting them")
                .long_about(
                    "Remove parked objects from the destroyed queue without deleting them. They \
                     remain in the store unreferenced, so --leave-bytes is required; without \
                     it, the command prints their keys. This also removes a mark that `aedile \
                     plan` reports as a conflict, and leaves that object in use.",
                )
                .arg(objects().required(true))
                .after_long_help("Example:\n  aedile parked forget 46 --leave-bytes"),
        )
}

fn plugin() -> Command {
    Command::new("plugin")
        .about("Create, test, deploy and manage plugins")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named("list", &[s::META_URL, s::JSON])
                .about("List each node's plugins and this binary's built-in plugins"),
        )
        .subcommand(
            named("inspect", &[s::JSON])
                .about("Show a module's manifest and required grants without running it")
                .long_about(
                    "Show a module's name, version, digest, schedule, imports and required \
                     grants without running it. Exits 6 with the reason if a node would refuse \
                     the file.",
                )
                .arg(
                    Arg::new("file")
                        .value_name("FILE")
                        .required(true)
                        .value_parser(ValueParser::path_buf())
                        .help("Module file, or the name of a built-in plugin"),
                )
                .after_long_help("Example:\n  aedile plugin inspect ./kv_ttl.wasm"),
        )
        .subcommands(author::commands())
        .subcommands(control::commands())
        .subcommands(supply::commands())
}

fn state() -> Command {
    named("state", &[s::META_URL, s::JSON])
        .about("Summarise or export the metadata")
        .long_about("Count the streams, nodes, objects, bytes, reservations, queued deletes and keys in the \
         metadata.")
        .args_conflicts_with_subcommands(true)
        .subcommand(author::export())
}

fn demo() -> Command {
    named("demo", &[s::DIR, s::KEEP, s::JSON])
        .about("Run a one-minute demo with three nodes, a failover and a hot swap")
        .long_about(
            "Run a one-minute demo on SQLite and a local directory. Three node processes run \
             alongside a simulated PicoMQ node that uploads objects, abandons some, deletes \
             streams and wrongly marks one live object. The leader is killed during its work, \
             its successor is stopped cleanly, and a plugin is added and then upgraded.\n\n\
             Finally, a separate process verifies the database and the directory. Exits 8 if a \
             check fails.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile demo\n  \
             aedile demo --dir ./demo          keep the files\n  \
             aedile demo --json | jq .checks",
        )
}

/// A demo subprocess, which takes a directory and no settings.
fn hidden(name: &'static str, about: &'static str) -> Command {
    Command::new(name).about(about).hide(true).arg(
        Arg::new("demo")
            .value_name("DIR")
            .required(true)
            .action(ArgAction::Set)
            .value_parser(ValueParser::path_buf())
            .help("The demo's directory"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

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
                if arg.get_id() == SCRATCH_DATABASE {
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
