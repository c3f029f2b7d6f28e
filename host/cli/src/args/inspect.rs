//! The `usage`, `runs`, `explain` and `hold` commands.

use clap::{Arg, Command};

use super::control::wait_for_run;
use super::help::only_in_long_help;
use super::named;
use crate::settings as s;

/// `aedile usage`.
pub(super) fn usage() -> Command {
    let settings = [
        s::META_URL,
        s::STORAGE,
        s::PRICE,
        s::EVERY,
        s::SAVE,
        s::JSON,
        s::MIN_AGE,
        s::ORPHAN_GRACE,
        s::ORPHAN_BREAKER_COUNT,
        s::ORPHAN_BREAKER_PERCENT,
        s::VERSION_GRACE,
        s::WAL_VERSION_GRACE,
    ];
    named("usage", &settings)
        .mut_arg(s::EVERY.name, |arg| {
            only_in_long_help(arg.help("List every stream instead of the 10 largest"))
        })
        .about("Show what the store holds, and how much can be reclaimed")
        .long_about(
            "List the store and assign every byte to one category, with the largest streams and \
             the commands that reclaim space. Needs no running node, and only read access unless \
             --save is given. If something cannot be measured, the report says so and the exit \
             code is 5.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile usage --meta-url sqlite:./pico.db --storage -2@file://./objects\n  \
             aedile usage --price '$0.023/GiB'\n  \
             aedile usage --json | jq .categories.orphaned.bytes",
        )
}

/// `aedile runs`.
pub(super) fn runs() -> Command {
    named(
        "runs",
        &[
            s::META_URL,
            s::OF_PLUGIN,
            s::FAILED,
            s::SINCE,
            s::EVERY,
            s::JSON,
        ],
    )
    .about("List, show and retry runs, or cancel, resume and repeat requested ones")
    .long_about(
        "List the runs that did work, failed or were requested on any node, newest first. A run has \
         one entry with its totals, one more for each failed attempt and each change of leader or \
         version, and one if it is given up. The last 1000 entries of each plugin are kept.",
    )
    .after_long_help(
        "Examples:\n  \
         aedile runs --failed --since 2h\n  \
         aedile runs --plugin backup\n  \
         aedile runs show 1204",
    )
    .args_conflicts_with_subcommands(true)
    .subcommand(
        named("show", &[s::META_URL, s::JSON])
            .about("Show a run's commands, delete results and last log lines")
            .arg(
                Arg::new("run")
                    .value_name("ID")
                    .required(true)
                    .help("Run number from `aedile runs`, or the id of a run or requested run"),
            )
            .arg(wait_for_run())
            .after_long_help("Example:\n  aedile runs show 1204"),
    )
    .subcommand(retry())
    .subcommands(requested_runs())
}

fn retry() -> Command {
    named("retry", &[s::META_URL, s::WHO, s::JSON])
        .about("Run a failed run again under its id, so that it is applied once")
        .long_about(
            "Run a failed or missed run again with its id, scheduled time and input. If it had \
             committed a keyed transaction or a statement of the job `sql`, that is not applied \
             again. The job `http` sends its request once more. The schedule is left as it is. \
             Exits 2 if the run is unknown, has not failed, or is older than its keys.",
        )
        .arg(
            Arg::new("run")
                .value_name("RUN")
                .required(true)
                .help("Run number from `aedile runs`, or the id of a run or requested run"),
        )
        .args([
            s::arg(&s::DONE),
            s::arg(&s::NOT_DONE).conflicts_with(s::DONE.name),
        ])
        .arg(wait_for_run())
        .after_long_help("Example:\n  aedile runs retry 1204 --wait")
}

fn requested_runs() -> [Command; 4] {
    let id = Arg::new("run")
        .value_name("ID")
        .required(true)
        .help("Id from `aedile plugin run` or `aedile runs requested`");
    [
        named("requested", &[s::META_URL, s::OF_PLUGIN, s::EVERY, s::JSON])
            .about("List requested runs: the queue, then the latest outcomes")
            .after_long_help("Example:\n  aedile runs requested --plugin stream-export"),
        named("cancel", &[s::META_URL, s::WHO, s::WHY, s::JSON])
            .arg(id.clone())
            .about("Cancel a requested run")
            .long_about(
                "Cancel a requested run. A tick in progress ends first, and may complete the run. \
                 Nothing is undone. Exits 2 if the run is unknown, has succeeded or has failed.",
            )
            .after_long_help("Example:\n  aedile runs cancel scrub-5c1e0a9d37b2f648"),
        named("resume", &[s::META_URL, s::JSON])
            .args([id.clone(), wait_for_run()])
            .about("Resume a requested run that a restore has suspended")
            .long_about(
                "Resume a requested run that a restore has suspended. It may already have run, or \
                 been cancelled, after the last backup. Exits 2 if it is unknown or has ended.",
            )
            .after_long_help("Example:\n  aedile runs resume scrub-5c1e0a9d37b2f648 --wait"),
        named("repeat", &[s::META_URL, s::WHO, s::JSON])
            .args([id, wait_for_run(), super::control::force_run()])
            .about("Request a new run with the input of one that has ended")
            .after_long_help("Example:\n  aedile runs repeat scrub-5c1e0a9d37b2f648 --wait"),
    ]
}

/// `aedile explain`.
pub(super) fn explain() -> Command {
    let settings = [
        s::META_URL,
        s::STORAGE,
        s::JSON,
        s::MIN_AGE,
        s::ORPHAN_GRACE,
    ];
    named("explain", &settings)
        .about("Show an object's history and why it was or was not deleted")
        .long_about(
            "Show which nodes reserved, committed and marked an object, as far back as the log \
             reaches, the store's response to its deletion, and why it is still kept, if it is. \
             With --storage, also tells a composite's part from an orphan, as `usage` does, and says \
             when an orphan can be deleted.",
        )
        .arg(
            Arg::new("object")
                .value_name("OBJECT")
                .required(true)
                .help("Object id or storage key"),
        )
        .after_long_help("Examples:\n  aedile explain 46\n  aedile explain e2000000/DEFAULT/46")
}

/// `aedile hold`.
pub(super) fn hold() -> Command {
    let target = || {
        Arg::new("target")
            .value_name("OBJECT|STREAM")
            .required(true)
            .help("Object id (46), stream id (stream:7) or stream name (stream:/orders)")
    };
    Command::new("hold")
        .about("Protect objects and streams from deletion")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named(
                "add",
                &[
                    s::META_URL,
                    s::STORAGE,
                    s::WHO,
                    s::REASON,
                    s::UNTIL,
                    s::JSON,
                ],
            )
            .about("Protect an object or a stream from deletion")
            .long_about(
                "Protect an object, or every object with data of a stream, from deletion by any \
                 Aedile node or plugin. Destroyed objects stay in the queue and count as held, \
                 not failed. A delete that has already been sent cannot be cancelled.\n\n\
                 Several people can hold the same target. Exits 5 if PicoMQ's own cleaner, which \
                 ignores holds, could delete the data and the store is not known to keep versions. \
                 The hold is recorded even then.",
            )
            .arg(target())
            .after_long_help(
                "Examples:\n  \
                 aedile hold add 46 --reason OPS-7 --until 90d\n  \
                 aedile hold add stream:7 --reason \"deleted by mistake\"",
            ),
        )
        .subcommand(
            named("rm", &[s::META_URL, s::JSON])
                .about("Release a hold, allowing destroyed objects to be deleted")
                .arg(target())
                .after_long_help(
                    "Examples:\n  \
                     aedile hold rm 46\n  \
                     aedile hold rm restore    every hold that `aedile restore` has placed",
                ),
        )
        .subcommand(
            named("list", &[s::META_URL, s::JSON])
                .about("List holds with their owners, reasons and expiry times")
                .after_long_help("Example:\n  aedile hold list --json"),
        )
}
