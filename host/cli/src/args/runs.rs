//! `aedile runs`.

use clap::Subcommand;

use super::flags::{flags, force_run, wait_for_run};
use crate::settings as s;

const REQUEST_HELP: &str = "Id from `aedile plugin run` or `aedile runs requested`";

/// A subcommand of `aedile runs`.
#[derive(Debug, Subcommand)]
pub(crate) enum RunsCommand {
    /// Show a run's commands, delete results and last log lines
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        arg = wait_for_run(),
        after_long_help = "Example:\n  aedile runs show 1204",
    )]
    Show {
        /// Run number from `aedile runs`, or the id of a run or requested run
        id: String,
    },

    /// Run a failed run again under its id, so that it is applied once
    #[command(
        args = flags(&[s::META_URL, s::WHO, s::JSON]),
        args = [s::arg(&s::DONE), s::arg(&s::NOT_DONE).conflicts_with(s::DONE.name), wait_for_run()],
        long_about = "Run a failed or missed run again with its id, scheduled time and input. If it had \
            committed a keyed transaction or a statement of the job `sql`, that is not applied \
            again. The job `http` sends its request once more. The schedule is left as it is. \
            Exits 2 if the run is unknown, has not failed, or is older than its keys.",
        after_long_help = "Example:\n  aedile runs retry 1204 --wait",
    )]
    Retry {
        /// Run number from `aedile runs`, or the id of a run or requested run
        run: String,
    },

    /// List requested runs: the queue, then the latest outcomes
    #[command(
        args = flags(&[s::META_URL, s::OF_PLUGIN, s::EVERY, s::JSON]),
        after_long_help = "Example:\n  aedile runs requested --plugin stream-export",
    )]
    Requested,

    /// Cancel a requested run
    #[command(
        args = flags(&[s::META_URL, s::WHO, s::WHY, s::JSON]),
        long_about = "Cancel a requested run. A tick in progress ends first, and may complete the run. \
            Nothing is undone. Exits 2 if the run is unknown, has succeeded or has failed.",
        after_long_help = "Example:\n  aedile runs cancel scrub-5c1e0a9d37b2f648",
    )]
    Cancel {
        #[arg(help = REQUEST_HELP)]
        id: String,
    },

    /// Resume a requested run that a restore has suspended
    #[command(
        args = flags(&[s::META_URL, s::JSON]),
        arg = wait_for_run(),
        long_about = "Resume a requested run that a restore has suspended. It may already have run, or \
            been cancelled, after the last backup. Exits 2 if it is unknown or has ended.",
        after_long_help = "Example:\n  aedile runs resume scrub-5c1e0a9d37b2f648 --wait",
    )]
    Resume {
        #[arg(help = REQUEST_HELP)]
        id: String,
    },

    /// Request a new run with the input of one that has ended
    #[command(
        args = flags(&[s::META_URL, s::WHO, s::JSON]),
        args = [wait_for_run(), force_run()],
        after_long_help = "Example:\n  aedile runs repeat scrub-5c1e0a9d37b2f648 --wait",
    )]
    Repeat {
        #[arg(help = REQUEST_HELP)]
        id: String,
    },
}
