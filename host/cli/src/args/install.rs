//! The `probe`, `completions`, `man` and `uninstall` commands.

use clap::builder::ValueParser;
use clap::{Arg, Command};
use clap_complete::Shell;

use super::named;
use crate::settings as s;

pub(super) fn commands() -> [Command; 4] {
    [probe(), completions(), man(), uninstall()]
}

fn uninstall() -> Command {
    named("uninstall", &[s::META_URL, s::STORAGE, s::PURGE, s::YES, s::JSON])
        .mut_arg(s::PURGE.name, |arg| {
            arg.help("Also delete the backups, modules and plugin files in the store")
                .long_help(None)
        })
        .about("Remove Aedile's keys and tables from the database")
        .long_about(
            "Remove Aedile's keys and tables, and end any freeze. PicoMQ, if present, then runs its own \
             maintenance again. Refuses while an Aedile node runs or a hold exists. PicoMQ can keep \
             running. Nothing is written without --yes.",
        )
        .after_long_help("Examples:\n  aedile uninstall\n  aedile uninstall --yes")
}

fn probe() -> Command {
    named("probe", &[s::ADMIN, s::ADMIN_TOKEN_FILE, s::ADMIN_TOKEN])
        .about("Check the health of the node on this machine")
        .long_about(
            "Check the health of the node on this machine, for example in a container. Use the \
             same --admin setting as the node. `live` fails if the process needs a restart; \
             `ready` checks the database, log, store and lease. Exits 12 on failure or after 5 \
             s without a response. A node on a non-loopback address gives the reason only with \
             the admin token.",
        )
        .arg(
            Arg::new("what")
                .value_name("live|ready")
                .value_parser(["live", "ready"])
                .hide_possible_values(true)
                .default_value("live")
                .help("The check to run"),
        )
        .after_long_help("Example:\n  HEALTHCHECK CMD [\"/usr/local/bin/aedile\", \"probe\"]")
}

fn completions() -> Command {
    Command::new("completions")
        .about("Print a shell completion script")
        .arg(
            Arg::new("shell")
                .value_name("SHELL")
                .required(true)
                .value_parser(clap::value_parser!(Shell))
                .hide_possible_values(true)
                .help("bash, zsh, fish, elvish or powershell"),
        )
        .after_long_help(
            "Examples:\n  \
             aedile completions bash > /usr/local/share/bash-completion/completions/aedile\n  \
             aedile completions zsh > /usr/local/share/zsh/site-functions/_aedile\n  \
             aedile completions fish > ~/.config/fish/completions/aedile.fish",
        )
}

fn man() -> Command {
    Command::new("man")
        .about("Write the man pages, one for each command")
        .long_about(
            "Write a man page for each command. The directory is created if necessary, and \
             existing pages are replaced.",
        )
        .arg(
            Arg::new("dir")
                .value_name("DIR")
                .required(true)
                .value_parser(ValueParser::path_buf())
                .help("Output directory"),
        )
        .after_long_help("Example:\n  aedile man /usr/local/share/man/man1")
}
