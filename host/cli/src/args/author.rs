//! Commands for plugin authors.

use std::path::PathBuf;

use clap::{Arg, Args, Subcommand};

use super::flags::{described, flags, several};
use crate::settings::{self as s, Setting};

const MODULE_HELP: &str = "Module file, or the name of a built-in plugin";

/// The settings of `plugin test` and `plugin dev`.
const TEST: &[Setting] = &[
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
];

/// A subcommand of `aedile plugin` that creates or tries a module without a cluster.
#[derive(Debug, Subcommand)]
pub(crate) enum AuthorCommand {
    /// Create a plugin project that is ready to build, test and deploy
    #[command(
        args = flags(&[s::LANG, s::JSON]),
        arg = described(&s::DIR, "Project directory, new or empty [default: ./NAME]"),
        long_about = "Create a project with a small working plugin, its tests, manifest and SDK, and \
            print the commands to build, test and deploy it. Nothing is overwritten or \
            downloaded.",
        after_long_help = "Examples:\n  \
            aedile plugin new night-watch\n  \
            aedile plugin new night-watch --lang python --dir ./plugins/night-watch",
    )]
    New {
        /// Plugin name: 1 to 64 characters (a-z, 0-9, -), starting with a letter
        name: String,
    },

    /// Build a plugin project into a module
    #[command(
        args = flags(&[s::JSON]),
        long_about = "Build a Rust, C, JavaScript, TypeScript or Python project, and write its module to \
            the project directory. This runs the project's build scripts, and installs its \
            packages if they are missing. Compiler output goes to standard error.\n\n\
            Exits 2 if there is no project or its toolchain is missing, and 6 if the build \
            fails or the module is invalid.",
        after_long_help = "Example:\n  aedile plugin build ./night-watch",
    )]
    Build {
        /// Project directory
        #[arg(value_name = "DIR", default_value = ".")]
        project: PathBuf,
    },

    /// Rebuild and test a plugin project on every save
    #[command(
        args = loading_flags(TEST),
        long_about = "Run `plugin build` and `plugin test` whenever a source or settings file changes. \
            Nothing is deployed. With --json, prints one line per test.\n\n\
            A failed build or test does not end the command. Exits 0 on Ctrl-C, and 2 if there \
            is no project, its toolchain is missing or a flag is invalid.",
        after_long_help = "Example:\n  aedile plugin dev --state cluster.state",
    )]
    Dev {
        /// Project directory
        #[arg(value_name = "DIR", default_value = ".")]
        project: PathBuf,
        #[command(flatten)]
        scratch: Scratch,
    },

    /// Validate a module without a cluster
    #[command(
        args = loading_flags(&[s::SETTINGS, s::PLUGIN_CONFIG, s::JSON]),
        long_about = "Validate a module's interface, manifest, memory use and configuration, and run one \
            tick on an empty state. Exits 6 if a deployment would refuse it.",
        after_long_help = "Example:\n  aedile plugin check ./kv_ttl.wasm --settings kv_ttl.toml",
    )]
    Check {
        #[arg(help = MODULE_HELP)]
        file: PathBuf,
    },

    /// Test a plugin and its idempotency on a captured state
    #[command(
        args = loading_flags(TEST),
        long_about = "Test a plugin on a captured state with the production host, limits and guards. The \
            plugin runs until a tick changes nothing. Its effects are printed and compared with \
            --expect.\n\n\
            A tick can be interrupted and repeated on another node. Each tick is therefore run \
            twice, and interrupted at every call with side effects: before it, after it, partway \
            through its batch, and with its response lost. A new leader must then reach the same \
            final state; otherwise the call and the difference are reported. Exits 6 in that case, \
            or if an expectation is not met.\n\n\
            The metadata and the store are not modified. SQL runs only on a scratch --database.",
        after_long_help = "Examples:\n  \
            aedile plugin test ./kv_ttl.wasm --state cluster.state --at +2h\n  \
            aedile plugin test cleaner --state sqlite:./pico.db --storage ./objects --all\n  \
            aedile plugin test ./kv_ttl.wasm --state cluster.state --expect expect.json",
    )]
    Test {
        #[arg(help = MODULE_HELP)]
        file: PathBuf,
        #[command(flatten)]
        scratch: Scratch,
    },

    /// Measure a tick's resource use against its limits; writes nothing
    #[command(
        args = loading_flags(&[
            s::STATE, s::STORAGE, s::AT, s::SETTINGS, s::PLUGIN_CONFIG, s::RECORDS, s::RESPONSES,
            s::TEST_SECRETS, s::RUNS, s::CONFIRM_EMPTY_STORE, s::ORPHAN_GRACE,
            s::ORPHAN_BREAKER_COUNT, s::ORPHAN_BREAKER_PERCENT, s::JSON,
        ]),
        long_about = "Repeat the first tick on a captured state and measure its fuel (a machine-independent \
            instruction count), time, peak memory, host call bytes, commands and storage requests, \
            each as a share of its limit.",
        after_long_help = "Example:\n  aedile plugin bench ./kv_ttl.wasm --state cluster.state --json | jq .fuel",
    )]
    Bench {
        #[arg(help = MODULE_HELP)]
        file: PathBuf,
    },

    /// Show a module's manifest and required grants without running it
    #[command(
        args = flags(&[s::JSON]),
        long_about = "Show a module's name, version, digest, schedule, imports and required \
            grants without running it. Exits 6 with the reason if a node would refuse \
            the file.",
        after_long_help = "Example:\n  aedile plugin inspect ./kv_ttl.wasm",
    )]
    Inspect {
        #[arg(help = MODULE_HELP)]
        file: PathBuf,
    },
}

/// `--database`, the only flag without an environment variable.
#[derive(Debug, Args)]
pub(crate) struct Scratch {
    /// Scratch database for the plugin's SQL; repeatable
    ///
    /// A SQLite file, given as PATH or sqlite:PATH, is copied and never changed. A server's
    /// database is written to for real, so one that aedile.toml lists is refused. NAME=env:VAR
    /// reads the URL from a variable. Only the command line can set this flag.
    #[arg(long = "database", value_name = "NAME=URL", display_order = 500)]
    pub(crate) databases: Vec<String>,
}

/// Adds the flags of a deploy that change how a plugin is loaded and what it may do.
fn loading_flags(settings: &[Setting]) -> Vec<Arg> {
    let mut all = flags(settings);
    all.extend([&s::GRANT, &s::KV_PREFIX, &s::LIMIT].map(several));
    all.extend(s::args(&[s::COMPILE_TIMEOUT, s::CACHE_DIR]));
    all
}
