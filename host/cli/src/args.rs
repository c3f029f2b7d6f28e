//! The command line: commands, their flags, and what `--help` says.

mod author;
mod bench;
mod confirm;
mod control;
mod install;
mod look;
mod supply;

use clap::{Arg, ArgAction, Command, builder::ValueParser};

use crate::exit;
use crate::settings::{self as s, Setting};
use crate::version;

const LOGGING: [Setting; 3] = [s::CONFIG, s::LOG_FORMAT, s::LOG_LEVEL];

/// Taken by every command that reads a log.
const DIALECT: [Setting; 3] = [s::DIALECT, s::TRUST_DIALECT, s::SENDER_ID];

/// What a node is set up with: `check` looks at all that `run` takes.
pub(crate) const OF_A_NODE: [Setting; 25] = [
    s::META_URL,
    s::STORAGE,
    s::NODE,
    s::PLUGIN_DIR,
    s::STOP_FILE,
    s::ROLL_BACK_AFTER,
    s::TAKE_OVER,
    s::NO_LEASE,
    s::TTL,
    s::SNAPSHOT_EVERY,
    s::DELETE_RATE,
    s::HEARTBEAT,
    s::ENABLE,
    s::MIN_AGE,
    s::PICOMQ_URL,
    s::PICOMQ_TOKEN,
    s::ORPHAN_GRACE,
    s::ORPHAN_BREAKER_COUNT,
    s::ORPHAN_BREAKER_PERCENT,
    s::TRUSTED_KEYS,
    s::REQUIRE_SIGNATURE,
    s::ADMIN,
    s::ADMIN_TOKEN_FILE,
    s::ADMIN_TOKEN,
    s::OTLP,
];

/// All that a user can say.
pub(crate) fn public() -> Command {
    Command::new("aedile")
        .version(version::TEXT)
        .about("Maintenance of a PicoMQ cluster, on one node at a time, by plugins in WebAssembly")
        .long_about(
            "Aedile runs the maintenance of a PicoMQ cluster: abandoned reservations expire, \
             destroyed objects leave object storage. A lease row in the metadata database elects \
             the one node that works. The jobs are WebAssembly plugins: two run by themselves, \
             five more are off until you enable them.\n\n\
             New here:              aedile demo\n\
             Before production:     aedile check, then aedile plan (neither writes anything)\n\
             In production:         aedile run, on two or more machines",
        )
        .after_long_help(exit::help())
        .after_help("Exit codes and examples: aedile --help, aedile COMMAND --help")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .max_term_width(100)
        .subcommand(run())
        .subcommand(plan())
        .subcommand(check())
        .subcommand(status())
        .subcommand(look::runs())
        .subcommand(look::explain())
        .subcommand(lease())
        .subcommand(log())
        .subcommand(parked())
        .subcommand(look::hold())
        .subcommands(confirm::commands())
        .subcommand(plugin())
        .subcommand(state())
        .subcommand(bench::command())
        .subcommand(demo())
        .subcommands(install::commands())
}

/// The whole command line, with the parts of the demo.
pub(crate) fn command() -> Command {
    public()
        .subcommand(hidden(
            "demo-writer",
            "The demo's PicoMQ-like node; takes orders on standard input",
        ))
        .subcommand(hidden(
            "demo-observer",
            "Notes every change of the lease row and of the nodes' rows",
        ))
        .subcommand(hidden(
            "demo-verdict",
            "Judges a demo from its database and directory alone",
        ))
}

fn named(name: &'static str, settings: &[Setting]) -> Command {
    let opens_log = settings.contains(&s::META_URL) || settings.contains(&s::STATE);
    let dialect = s::args(&DIALECT).filter(|_| opens_log);
    Command::new(name)
        .args(s::args(settings))
        .args(dialect.map(|arg| arg.help_heading("PicoMQ format")))
        .args(s::args(&LOGGING))
}

fn run() -> Command {
    let of_this_start = [s::CONFIRM_EMPTY_STORE, s::UNTIL_IDLE, s::WAIT, s::JSON];
    named("run", &[&OF_A_NODE[..], &of_this_start].concat())
        .about("Contend for the lease and do the maintenance while holding it")
        .long_about(
            "Contend for the lease and do the maintenance while holding it. Run it on two or more \
         machines: one leads, the others take over within seconds.\n\n\
         SIGTERM and SIGINT stop it cleanly: the ticks end, the lease is released, another node \
         takes it at once. A second signal ends the process at once; the lease then has to expire. \
         Log lines go to standard error.",
        )
        .after_long_help(
            "Examples:\n  \
         aedile run --meta-url sqlite:./pico.db --storage -2@file://./objects\n  \
         aedile run --meta-url postgres://pico@db/pico \\\n      \
         --storage='-2@s3://records?region=eu-central-1'\n  \
         aedile run --until-idle            one pass, then the exit code tells what is left\n  \
         aedile run --plugin-dir plugins.d  with plugins of your own",
        )
}

fn plan() -> Command {
    named("plan", &[
            s::META_URL,
            s::STORAGE,
            s::PLUGIN_DIR,
            s::STOP_FILE,
            s::ENABLE,
            s::MIN_AGE,
            s::PICOMQ_URL,
            s::ORPHAN_GRACE,
            s::ORPHAN_BREAKER_COUNT,
            s::ORPHAN_BREAKER_PERCENT,
            s::CONFIRM_EMPTY_STORE,
            s::TRUSTED_KEYS,
            s::REQUIRE_SIGNATURE,
            s::EVERY,
            s::JSON,
        ])
        .about("Show what a pass would delete and propose now; writes nothing")
        .long_about(
            "Show exactly what a pass would delete and propose now, with the reason and the bytes \
             of each, and what it would leave and why. It reads the database and looks at the \
             storage; it writes to neither. The first command to run against production.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile plan --meta-url postgres://pico@db/pico --storage -2@s3://records?region=eu-central-1\n  \
             aedile plan --enable orphans,trimmed        what these would take, were they on\n  \
             aedile plan --json | jq '.totals'",
        )
}

fn check() -> Command {
    named("check", &[&OF_A_NODE[..], &[s::JSON]].concat())
    .about("Check configuration, database, lease and storage: what is wrong and what to do")
    .long_about(
        "Check the configuration, the database (reachable, writable, the tables it expects, every \
         row decodes), the lease, the storage (reachable, the right bucket, what it does with a \
         delete) and the plugins. Each is ok, a warning or a failure with what to do about it. It \
         writes nothing; to see whether a bucket takes bulk deletes, it sends one for a key that \
         nobody has. The exit code is the class of the first failure, 0 if there is none.",
    )
    .after_long_help(
        "Example:\n  aedile check --meta-url sqlite:./pico.db --storage -2@file://./objects",
    )
}

fn status() -> Command {
    named("status", &[s::META_URL, s::WATCH, s::EVERY, s::JSON])
        .about("Show who leads, what waits, which plugins run, and the last ticks")
        .long_about(
            "Show the lease (holder, epoch, time left), the log's index, what waits, the nodes with \
             their plugins by digest, and the last ticks that did something or failed. All of it \
             is read from the database; no node is asked.",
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
    let row = || lease("The lease, as `aedile lease ls` names it [default: shared]");
    Command::new("lease")
        .about("The leases that elect the nodes that work")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named("ls", &[s::META_URL, s::JSON])
                .about("List all leases: holder, epoch, time left")
                .long_about(
                    "List all leases: holder, epoch, and the time left by the database's clock. \
                     `shared` elects Aedile's leader, and `PicoMQ` is PicoMQ's row where the two are \
                     separate; the others are those \
                     that plugins name. A holder of the form node-<id>-<epoch> is a PicoMQ node.",
                ),
        )
        .subcommand(
            named("show", &[s::META_URL, s::JSON])
                .arg(row())
                .about("Show one lease: who holds it, and its last terms")
                .after_long_help("Example:\n  aedile lease show reports"),
        )
        .subcommand(
            named("history", &[s::META_URL, s::EVERY, s::JSON])
                .arg(lease("Of this lease alone [default: all]"))
                .about("List who led when, and why it ended")
                .long_about(
                    "List who led when, and why it ended, newest first. Each node writes down when a \
                     term of its own begins and ends; PicoMQ's nodes do not.",
                )
                .after_long_help("Example:\n  aedile lease history --all --json"),
        )
        .subcommand(
            named("freeze", &[s::META_URL, s::UNTIL, s::WHO, s::WHY, s::JSON])
                .about("Stop all maintenance: no node holds a lease until it is unfrozen")
                .long_about(
                    "Stop all maintenance of the cluster: no node holds any lease, until `aedile lease \
                     unfreeze` or the time that --until gives. Released PicoMQ keeps running its own \
                     cleaner unless Aedile had taken over its lease; the output says which applies. \
                     Whoever leads is refused at its next \
                     renewal and stops, at the latest when its lease would have run out. It is the \
                     lease's row that says so: nodes that restart, or start later, heed it too. Every \
                     node tells of it in its log, its status and its metrics.",
                )
                .after_long_help(
                    "Examples:\n  \
                     aedile lease freeze --why \"restoring the bucket\"\n  \
                     aedile lease freeze --until 2h",
                ),
        )
        .subcommand(
            named("unfreeze", &[s::META_URL, s::WHO, s::WHY, s::JSON])
                .about("Let the maintenance go on")
                .after_long_help("Example:\n  aedile lease unfreeze"),
        )
        .subcommand(
            named(
                "step-down",
                &[s::META_URL, s::COOL_DOWN, s::WHO, s::WHY, s::JSON],
            )
            .arg(row())
            .about("Have the node that leads give the lease up to another")
            .long_about(
                "Have the node that leads end its ticks and give the lease up to another, as \
                 before work on its machine. The request is left in the metadata; it is about the \
                 present holder alone, whoever leads later is not meant. Without another node \
                 nobody leads until the time is over.",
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
        .about("The metadata log as this node reads it")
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
                .about("Let a node that has diverged from the cluster read the log anew")
                .long_about(
                    "Forget that a node has diverged: that a snapshot of another node contradicted \
                     what it had applied. Find out first which of the two is right: `aedile status` \
                     names the snapshot and its first section that differs. The node then takes the \
                     stored snapshot for the truth; a running one does so by itself.",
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
            .help("Objects, by the numbers that `aedile parked list` shows")
    };
    Command::new("parked")
        .about("What cannot be deleted: list it, have it tried again, or have it forgotten")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named("list", &[s::META_URL, s::EVERY, s::JSON])
                .about("List the parked objects with their reasons, and what was asked for")
                .long_about(
                    "List the objects that could not be deleted however often they were tried, \
                     with the reason of the last try. They stay as they are, on every node and \
                     across restarts, until you have them tried again or forgotten. Exit code 4 if \
                     a part of the list cannot be read.",
                ),
        )
        .subcommand(
            named("retry", &[s::META_URL, s::NODE, s::JSON])
                .about("Have parked objects tried again, after their reason was mended")
                .long_about(
                    "Have parked objects tried again from the beginning. The request is left in \
                     the metadata: the node that leads carries it out within seconds, or the next \
                     one that does.",
                )
                .arg(objects())
                .arg(
                    s::arg(&s::EVERY)
                        .help("Try all parked objects again")
                        .long_help(None::<&str>),
                )
                .after_long_help(
                    "Examples:\n  aedile parked retry 46 47\n  aedile parked retry --all",
                ),
        )
        .subcommand(
            named("forget", &[s::META_URL, s::NODE, s::LEAVE_BYTES, s::JSON])
                .about("Have the catalog forget parked objects although their bytes stay")
                .long_about(
                    "Take the marks of parked objects off the destroyed queue although their bytes \
                     were not deleted. The bytes stay in storage, and nothing names them any more: \
                     so it has to be confirmed with --leave-bytes, after a look at the keys that \
                     it prints without. A mark that contradicts the catalog, which `aedile plan` \
                     calls a conflict, is dropped in the same way; its object is in use and stays so.",
                )
                .arg(objects().required(true))
                .after_long_help("Example:\n  aedile parked forget 46 --leave-bytes"),
        )
}

fn plugin() -> Command {
    Command::new("plugin")
        .about("The plugins: which run where, and what a file asks for")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named("list", &[s::META_URL, s::JSON])
                .about("List the plugins of every node, and the built-in ones of this binary"),
        )
        .subcommand(
            named("inspect", &[s::JSON])
                .about("Show what a module is and which grants it needs; runs nothing")
                .long_about(
                    "Show name, version, digest, schedule and imports of a module, and the grants that \
                     it needs. Nothing of it runs. A file that no node would load is refused with the \
                     reason, with exit code 6.",
                )
                .arg(
                    Arg::new("file")
                        .value_name("FILE")
                        .required(true)
                        .value_parser(ValueParser::path_buf())
                        .help("The module, as dropped into --plugin-dir; a built-in plugin goes by its name"),
                )
                .after_long_help("Example:\n  aedile plugin inspect ./kv_ttl.wasm"),
        )
        .subcommands(author::commands())
        .subcommands(control::commands())
        .subcommands(supply::commands())
}

fn state() -> Command {
    named("state", &[s::META_URL, s::JSON])
        .about("Count what the metadata holds")
        .long_about("Count what the metadata holds: streams, nodes, objects and bytes, reservations, the destroyed queue by operation, keys.")
        .args_conflicts_with_subcommands(true)
        .subcommand(author::export())
}

fn demo() -> Command {
    named("demo", &[s::DIR, s::KEEP, s::JSON])
        .about("See the main job in a minute: three nodes, a killed leader, a hot swap, a verdict")
        .long_about(
            "See the main job in about a minute, on SQLite and a directory. Three nodes run as real \
             processes beside a writer that acts as a PicoMQ node: it uploads objects, abandons \
             some, deletes streams, and makes one mark that names a live object. The leader is \
             killed in the middle of its work; its successor is stopped cleanly; a plugin is dropped \
             into the plugin directory, then a newer build of it.\n\n\
             At the end a separate process reads database and directory and gives the verdict. A \
             bound that does not hold ends the demo with exit code 8.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile demo\n  \
             aedile demo --dir ./demo          keep everything for a look\n  \
             aedile demo --json | jq .checks",
        )
}

/// A process of the demo. Its arguments are not configuration.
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

    fn leaves<'a>(command: &'a Command, path: String, found: &mut Vec<(String, &'a Command)>) {
        let mut any = false;
        for child in command.get_subcommands() {
            any = true;
            leaves(child, format!("{path} {}", child.get_name()), found);
        }
        // Some run by themselves and have more below them.
        if (!any || !command.is_subcommand_required_set()) && !command.is_hide_set() {
            found.push((path, command));
        }
    }

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn every_flag_has_help_and_an_environment_variable() {
        let root = command();
        let mut found = Vec::new();
        leaves(&root, "aedile".to_owned(), &mut found);
        assert!(found.len() >= 30, "commands are missing from this test");
        for (path, command) in found {
            assert!(
                command.get_about().is_some(),
                "{path} says nothing about itself"
            );
            for arg in command.get_arguments() {
                if ["help", "version"].contains(&arg.get_id().as_str()) {
                    continue;
                }
                assert!(arg.get_help().is_some(), "{path} {}", arg.get_id());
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
        let root = command();
        let mut found = Vec::new();
        leaves(&root, String::new(), &mut found);
        for setting in s::ALL {
            let used = found.iter().any(|(_, command)| {
                command
                    .get_arguments()
                    .any(|arg| arg.get_id() == setting.name)
            });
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
