//! Commands for plugin authors.

use clap::{Arg, Command, builder::ValueParser};

use super::control::several;
use super::named;
use crate::settings as s;

/// Subcommands of `aedile plugin`.
pub(super) fn commands() -> [Command; 6] {
    [new(), build(), dev(), check(), test(), bench()]
}

fn module() -> Arg {
    file("Module file, or the name of a built-in plugin")
}

fn file(help: &'static str) -> Arg {
    Arg::new("file")
        .value_name("FILE")
        .required(true)
        .value_parser(ValueParser::path_buf())
        .help(help)
}

/// The flags of a deploy that change how a plugin is loaded and what it may do.
fn set_up(command: Command) -> Command {
    command
        .args([&s::GRANT, &s::KV_PREFIX, &s::LIMIT].map(several))
        .args(s::args(&[s::COMPILE_TIMEOUT, s::CACHE_DIR]))
}

fn check() -> Command {
    set_up(named("check", &[s::SETTINGS, s::PLUGIN_CONFIG, s::JSON]))
        .about("Validate a module without a cluster")
        .long_about(
            "Validate a module's interface, manifest, memory use and configuration, and run one \
             tick on an empty state. Exits 6 if a deployment would refuse it.",
        )
        .arg(module())
        .after_long_help("Example:\n  aedile plugin check ./kv_ttl.wasm --settings kv_ttl.toml")
}

/// A command with the flags of `plugin test`.
fn testing(name: &'static str) -> Command {
    set_up(named(
        name,
        &[
            s::STATE,
            s::STORAGE,
            s::AT,
            s::SETTINGS,
            s::PLUGIN_CONFIG,
            s::PICOMQ_URL,
            s::INPUT,
            s::RECORDS,
            s::RESPONSES,
            s::TEST_SECRETS,
            s::TICKS,
            s::INSTANCE,
            s::EXPECT,
            s::ATTACKS,
            s::HTTP_ALLOW,
            s::CONFIRM_EMPTY_STORE,
            s::ORPHAN_GRACE,
            s::ORPHAN_BREAKER_COUNT,
            s::ORPHAN_BREAKER_PERCENT,
            s::APPEND_BYTES,
            s::FILE_BYTES,
            s::UPLOAD_GRACE,
            s::VERSION_GRACE,
            s::WAL_VERSION_GRACE,
            s::EVERY,
            s::JSON,
        ],
    ))
    .arg(scratch_database())
}

fn scratch_database() -> Arg {
    const HELP: &str = "Scratch database for the plugin's SQL; repeatable";
    Arg::new(super::SCRATCH_DATABASE)
        .long("database")
        .value_name("NAME=URL")
        .action(clap::ArgAction::Append)
        .help(HELP)
        .long_help(format!(
            "{HELP}\n\nA SQLite file, given as PATH or sqlite:PATH, is copied and never changed. \
             A server's database is written to for real, so one that aedile.toml lists is refused. \
             NAME=env:VAR reads the URL from a variable. Only the command line can set this flag."
        ))
}

fn project() -> Arg {
    file("Project directory")
        .value_name("DIR")
        .required(false)
        .default_value(".")
}

fn build() -> Command {
    named("build", &[s::JSON])
        .about("Build a plugin project into a module")
        .long_about(
            "Build a Rust, C, JavaScript, TypeScript or Python project, and write its module to \
             the project directory. This runs the project's build scripts, and installs its \
             packages if they are missing. Compiler output goes to standard error.\n\n\
             Exits 2 if there is no project or its toolchain is missing, and 6 if the build \
             fails or the module is invalid.",
        )
        .arg(project())
        .after_long_help("Example:\n  aedile plugin build ./night-watch")
}

fn dev() -> Command {
    testing("dev")
        .about("Rebuild and test a plugin project on every save")
        .long_about(
            "Run `plugin build` and `plugin test` whenever a source or settings file changes. \
             Nothing is deployed. With --json, prints one line per test.\n\n\
             A failed build or test does not end the command. Exits 0 on Ctrl-C, and 2 if there \
             is no project, its toolchain is missing or a flag is invalid.",
        )
        .arg(project())
        .after_long_help("Example:\n  aedile plugin dev --state cluster.state")
}

fn test() -> Command {
    testing("test")
        .about("Test a plugin and its idempotency on a captured state")
        .long_about(
            "Test a plugin on a captured state with the production host, limits and guards. The \
         plugin runs until a tick changes nothing. Its effects are printed and compared with \
         --expect.\n\n\
         A tick can be interrupted and repeated on another node. Each tick is therefore run \
         twice, and interrupted at every call with side effects: before it, after it, partway \
         through its batch, and with its response lost. A new leader must then reach the same \
         final state; otherwise the call and the difference are reported. Exits 6 in that case, \
         or if an expectation is not met.\n\n\
         The metadata and the store are not modified. SQL runs only on a scratch --database.",
        )
        .arg(module())
        .after_long_help(
            "Examples:\n  \
         aedile plugin test ./kv_ttl.wasm --state cluster.state --at +2h\n  \
         aedile plugin test cleaner --state sqlite:./pico.db --storage ./objects --all\n  \
         aedile plugin test ./kv_ttl.wasm --state cluster.state --expect expect.json",
        )
}

fn bench() -> Command {
    set_up(named(
        "bench",
        &[
            s::STATE,
            s::STORAGE,
            s::AT,
            s::SETTINGS,
            s::PLUGIN_CONFIG,
            s::RECORDS,
            s::RESPONSES,
            s::TEST_SECRETS,
            s::RUNS,
            s::CONFIRM_EMPTY_STORE,
            s::ORPHAN_GRACE,
            s::ORPHAN_BREAKER_COUNT,
            s::ORPHAN_BREAKER_PERCENT,
            s::JSON,
        ],
    ))
    .about("Measure a tick's resource use against its limits; writes nothing")
    .long_about(
        "Repeat the first tick on a captured state and measure its fuel (a machine-independent \
         instruction count), time, peak memory, host call bytes, commands and storage requests, \
         each as a share of its limit.",
    )
    .arg(module())
    .after_long_help(
        "Example:\n  aedile plugin bench ./kv_ttl.wasm --state cluster.state --json | jq .fuel",
    )
}

/// `aedile state export`.
pub(super) fn export() -> Command {
    named("export", &[s::META_URL, s::JSON])
        .about("Export the state for `aedile plugin test --state`")
        .long_about(
            "Export the current state for use as --state in `aedile plugin test` and `bench`. \
             The file contains the cluster's keys and values, so it is readable only by its \
             owner. An existing file is not overwritten.",
        )
        .arg(file("The file to write"))
        .after_long_help(
            "Example:\n  aedile state export cluster.state --meta-url sqlite:./pico.db",
        )
}

fn new() -> Command {
    named("new", &[s::LANG, s::JSON])
        .about("Create a plugin project that is ready to build, test and deploy")
        .long_about(
            "Create a project with a small working plugin, its tests, manifest and SDK, and \
             print the commands to build, test and deploy it. Nothing is overwritten or \
             downloaded.",
        )
        .arg(
            Arg::new("name")
                .value_name("NAME")
                .required(true)
                .help("Plugin name: 1 to 64 characters (a-z, 0-9, -), starting with a letter"),
        )
        .arg(
            s::arg(&s::DIR)
                .help("Project directory, new or empty [default: ./NAME]")
                .long_help(None::<&str>),
        )
        .after_long_help(
            "Examples:\n  \
             aedile plugin new night-watch\n  \
             aedile plugin new night-watch --lang python --dir ./plugins/night-watch",
        )
}
