//! `aedile approve`.

use clap::{Arg, ArgAction, Command};

use super::control::wait_for_run;
use super::named;
use crate::settings as s;

pub(super) fn command() -> Command {
    let names = Arg::new("names")
        .value_name("NAME")
        .action(ArgAction::Append)
        .help("The jobs whose held runs to approve");
    let group = s::arg(&s::GROUP)
        .hide_env(true)
        .help("Approve the held runs of this group's jobs")
        .long_help(None::<&str>);
    named("approve", &[s::META_URL, s::WHO, s::JSON])
        .arg(names)
        .arg(group)
        .arg(s::arg(&s::YES).help("Approve without asking"))
        .arg(wait_for_run())
        .about("Approve a run that a job holds, such as a large deletion, and start it")
        .long_about(
            "Show what each held run would do, ask, and then start it. A job holds a run that may be \
             a mistake, such as one that would delete most of a table.\n\n\
             An approval serves one run, and only the selection that was shown. Exits 2 if a named \
             job holds no run. With --wait, exits 6 if a run fails or does not finish in time.",
        )
        .after_long_help(
            "Examples:\n  \
             aedile approve row-ttl.sessions --wait\n  \
             aedile approve --group shop --yes",
        )
}
