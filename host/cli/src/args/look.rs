//! The commands that look at what ran, and at one object.

use clap::{Arg, Command};

use super::named;
use crate::settings as s;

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
    .about("List the last ticks that did something or failed, and show one of them whole")
    .long_about(
        "List the ticks that did something or failed, on all nodes, the newest first. Ticks of one \
         plugin that followed each other without a pause are one run. The last 1000 of each plugin \
         are kept.",
    )
    .after_long_help(
        "Examples:\n  \
         aedile runs --failed --since 2h\n  \
         aedile runs --plugin cleaner\n  \
         aedile runs show 1204",
    )
    .args_conflicts_with_subcommands(true)
    .subcommand(
        named("show", &[s::META_URL, s::JSON])
            .about("Show a run: its commands, what became of its deletes, its last log lines")
            .arg(Arg::new("run").value_name("ID").required(true).help(
                "The run, by the number that `aedile runs` shows, or by its name in the admin API",
            ))
            .after_long_help("Example:\n  aedile runs show 1204"),
    )
}

/// `aedile explain`.
pub(super) fn explain() -> Command {
    named("explain", &[s::META_URL, s::JSON])
        .about("Say what is known of one object: who marked it, when its bytes went, and why not")
        .long_about(
            "Say what the metadata has of an object, and what became of it: who reserved, committed \
             and marked it, as far back as the log reaches; what the store answered when it was to \
             be deleted; why it is still there, if it is. It reads the database alone.",
        )
        .arg(
            Arg::new("object")
                .value_name("OBJECT")
                .required(true)
                .help("The object: its id, or its key in the storage"),
        )
        .after_long_help("Examples:\n  aedile explain 46\n  aedile explain e2000000/DEFAULT/46")
}

/// `aedile hold`.
pub(super) fn hold() -> Command {
    let target = || {
        Arg::new("target")
            .value_name("OBJECT|STREAM")
            .required(true)
            .help("An object by its id, as 46; a stream as stream:7 or stream:/orders")
    };
    Command::new("hold")
        .about("What must not be deleted: hold it, release it, list it")
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommand(
            named(
                "add",
                &[s::META_URL, s::WHO, s::REASON, s::UNTIL, s::JSON],
            )
            .about("Keep an object, or all that belongs to a stream, from being deleted")
            .long_about(
                "Keep an object, or every object that holds a part of a stream, from being deleted, \
                 on every node and whichever plugin asks. What is marked as destroyed stays in the \
                 queue and counts as held, not as a failure. A delete that was sent a moment before \
                 cannot be called back.\n\n\
                 Several people can hold the same thing. PicoMQ's own cleaner ignores holds; the \
                 command warns unless Aedile currently keeps that cleaner from running.",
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
                .about("Release what is held: it is deleted as soon as nothing else keeps it")
                .arg(target())
                .after_long_help("Example:\n  aedile hold rm 46"),
        )
        .subcommand(
            named("list", &[s::META_URL, s::JSON])
                .about("List what is held, by whom, why and until when")
                .after_long_help("Example:\n  aedile hold list --json"),
        )
}
