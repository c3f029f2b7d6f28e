//! The commands that start, check or remove a node.

use clap::{Arg, Subcommand, ValueEnum};

use super::flags::flags;
use super::help::only_in_long_help;
use crate::settings::{self as s, Setting};

const RUN_ONLY: [Setting; 6] = [
    s::STANDALONE,
    s::CONFIRM_EMPTY_STORE,
    s::UNTIL_IDLE,
    s::ONLY,
    s::WAIT,
    s::JSON,
];

/// What `aedile run -h` shows.
const ESSENTIAL: [Setting; 7] = [
    s::STANDALONE,
    s::UNTIL_IDLE,
    s::NODE,
    s::ADMIN,
    s::META_URL,
    s::STORAGE,
    s::CONFIG,
];

/// A command about a node.
#[derive(Debug, Subcommand)]
pub(crate) enum NodeCommand {
    /// Start a node that runs the jobs while it holds the lease
    #[command(
        args = flags(&s::of_node(&RUN_ONLY)),
        mut_args = hide_unless_essential,
        after_help = "`aedile run --help` lists every setting.",
        long_about = "Start a node that runs the jobs while it holds the lease. Run it on two or more \
            machines: if the leader fails, another node takes over within seconds.\n\n\
            On SIGTERM or SIGINT the node stops its ticks and releases the lease for an \
            immediate handover. It first lets a POST, a PATCH or a statement without a key \
            finish, unless its job is idempotent. A second signal exits at once and leaves the lease to expire. \
            Logs go to standard error.",
        after_long_help = "Examples:\n  \
            aedile run --standalone            your own jobs, in ./aedile-data\n  \
            aedile run --standalone --meta-url postgres://jobs@db/jobs --storage file:///mnt/aedile\n  \
            aedile run --until-idle            run one pass and exit\n  \
            aedile run --plugin-dir plugins.d  with plugins from a directory\n\n\
            Beside PicoMQ:\n  \
            aedile run --meta-url sqlite:./pico.db --storage -2@file://./objects\n  \
            aedile run --meta-url postgres://pico@db/pico \\\n      \
            --storage='-2@s3://records?region=eu-central-1'",
    )]
    Run,

    /// Show what one pass of the jobs would do now; writes nothing
    #[command(
        args = flags(&s::of_pass(&[s::CONFIRM_EMPTY_STORE, s::EVERY, s::JSON])),
        long_about = "Show what a pass would delete and propose now, with reasons and sizes, and what it \
            would keep and why. Does not modify the database or the store. Run this first \
            against production.",
        after_long_help = "Examples:\n  \
            aedile plan --meta-url postgres://pico@db/pico --storage -2@s3://records?region=eu-central-1\n  \
            aedile plan --enable orphans,trimmed        preview these jobs\n  \
            aedile plan --json | jq '.totals'",
    )]
    Plan,

    /// Check the configuration, database, lease, store and plugins
    #[command(
        args = flags(&s::of_node(&[s::JSON, s::WAL])),
        long_about = "Check the configuration, the database (access, permissions, tables, log format), the \
            lease, the store (access, identity, delete support), the write-ahead log and the \
            plugins. Warnings and failures include a suggested fix. Nothing is modified: delete \
            support is tested on keys that do not exist. Exits with the code of the first failure, or 0.",
        after_long_help = "Examples:\n  aedile check\n  aedile check --meta-url sqlite:./pico.db --storage -2@file://./objects",
    )]
    Check,

    /// Run a one-minute demo with three nodes, a failover and a hot swap
    #[command(
        args = flags(&[s::DIR, s::KEEP, s::JSON]),
        long_about = "Run a one-minute demo on SQLite and a local directory. Three node processes run \
            alongside a simulated PicoMQ node that uploads objects, abandons some, deletes \
            streams and wrongly marks one live object. The leader is killed during its work, \
            its successor is stopped cleanly, and a plugin is added and then upgraded.\n\n\
            Finally, a separate process verifies the database and the directory. Exits 8 if a \
            check fails.",
        after_long_help = "Examples:\n  \
            aedile demo\n  \
            aedile demo --dir ./demo          keep the files\n  \
            aedile demo --json | jq .checks",
    )]
    Demo,

    /// Check the health of the node on this machine
    #[command(
        args = flags(&[s::ADMIN, s::ADMIN_TOKEN_FILE, s::ADMIN_TOKEN]),
        long_about = "Check the health of the node on this machine, for example in a container. Use the \
            same --admin setting as the node. `live` fails if the process needs a restart; \
            `ready` checks the database, log, store and lease. Exits 12 on failure or after 5 \
            s without a response. A node on a non-loopback address gives the reason only with \
            the admin token.",
        after_long_help = "Example:\n  HEALTHCHECK CMD [\"/usr/local/bin/aedile\", \"probe\"]",
    )]
    Probe {
        /// The check to run
        #[arg(
            value_name = "live|ready",
            default_value = "live",
            hide_possible_values = true
        )]
        what: Probe,
    },

    /// Remove Aedile's keys and tables from the database
    #[command(
        args = flags(&[s::META_URL, s::STORAGE, s::PURGE, s::YES, s::JSON]),
        mut_arg(s::PURGE.name, |arg| {
            arg.help("Also delete the backups, modules and plugin files in the store").long_help(None)
        }),
        long_about = "Remove Aedile's keys and tables, and end any freeze. PicoMQ, if present, then runs its own \
            maintenance again. Refuses while an Aedile node runs or a hold exists. PicoMQ can keep \
            running. Nothing is written without --yes.",
        after_long_help = "Examples:\n  aedile uninstall\n  aedile uninstall --yes",
    )]
    Uninstall,
}

/// A check of a node's health.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Probe {
    Live,
    Ready,
}

impl Probe {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Ready => "ready",
        }
    }
}

fn hide_unless_essential(arg: Arg) -> Arg {
    if ESSENTIAL.iter().any(|setting| arg.get_id() == setting.name) {
        arg
    } else {
        only_in_long_help(arg)
    }
}
