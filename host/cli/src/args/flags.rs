//! The flags that several commands share. They come from the table of settings, which gives each
//! an environment variable, and `Config` reads their values.

use clap::{Arg, ArgAction};

use super::wait::DEFAULT_WAIT;
use crate::settings::{self as s, Setting};

const LOGGING: [Setting; 3] = [s::CONFIG, s::LOG_FORMAT, s::LOG_LEVEL];

/// Taken by every command that reads a log.
pub(super) const DIALECT: [Setting; 3] = [s::DIALECT, s::TRUST_DIALECT, s::SENDER_ID];

/// The help of an operand that names a job.
pub(super) const NAME_HELP: &str = "Job name from `aedile job list`";

/// The settings for the preflight of a new module.
pub(super) const PREFLIGHT: [Setting; 4] = [s::FORCE, s::PICOMQ_URL, s::PICOMQ_TOKEN, s::PICOMQ_CA];

/// The flags of a command with these settings, followed by those that every command takes.
pub(super) fn flags(settings: &[Setting]) -> Vec<Arg> {
    let opens_log = settings.contains(&s::META_URL) || settings.contains(&s::STATE);
    let dialect: &[Setting] = if opens_log { &DIALECT } else { &[] };
    let all = settings.iter().chain(dialect).chain(&LOGGING);
    all.map(|setting| s::arg(setting).help_heading(s::heading(setting)))
        .collect()
}

/// A flag with a command's own help.
pub(super) fn described(setting: &Setting, help: &'static str) -> Arg {
    s::arg(setting).help(help).long_help(None)
}

/// A flag that may be given several times.
pub(super) fn several(setting: &Setting) -> Arg {
    s::arg(setting).action(ArgAction::Append)
}

/// How long to wait for the nodes.
pub(super) fn wait() -> Arg {
    s::arg(&s::WAIT)
        .num_args(0..=1)
        .allow_hyphen_values(false)
        .default_missing_value(DEFAULT_WAIT)
        .help("Wait for all live nodes, by default for up to 2m")
        .long_help(
            "Wait for all live nodes, by default for up to 2m. Without this flag, the command \
             waits 30s on a terminal and not at all elsewhere.\n\n\
             Also waits for the first tick, or the canary, if it is due in that time. Exits 6 with \
             the reason if the change is rolled back, is failing, or has not reached every node. \
             A timeout does not undo the change.\n\n\
             A disable or a removal always waits until no tick of the job is running, for up to \
             90s or the time of this flag, and otherwise exits 6.",
        )
}

/// How long to wait for a requested run.
pub(super) fn wait_for_run() -> Arg {
    wait()
        .hide_env(true)
        .help("Wait for the last tick, by default for up to 2m, and print the log and result")
        .long_help(None::<&str>)
}

pub(super) fn force_run() -> Arg {
    let help = "Start a new run although a failed one may have taken effect";
    s::arg(&s::FORCE).help(help).long_help(help)
}
