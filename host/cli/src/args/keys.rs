//! `aedile plugin keys`.

use clap::builder::ValueParser;
use clap::{Arg, Command};

use super::control::plugin;
use super::named;
use crate::settings as s;

/// The commands that read and change a plugin's stored state.
pub(super) fn command() -> Command {
    let action = |name, about: &'static str| {
        named(name, &[s::META_URL, s::JSON])
            .arg(plugin())
            .about(about)
    };
    let key = Arg::new("key")
        .value_name("KEY")
        .required(true)
        .help("Key, without aedile/kv/NAME/");
    let prefix = Arg::new("key")
        .value_name("PREFIX")
        .help("List only the keys that begin with this");
    let value = Arg::new("value")
        .value_name("VALUE")
        .required(true)
        .allow_negative_numbers(true)
        .value_parser(ValueParser::os_string())
        .help("New value, or - for standard input");
    let version = Arg::new("number")
        .value_name("VERSION")
        .required(true)
        .value_parser(clap::value_parser!(u32))
        .help("The version that the state now has");
    Command::new("keys")
        .about("List, read, set and delete a plugin's own keys")
        .long_about(
            "List, read, set and delete the keys below aedile/kv/NAME/. A tick in progress can \
             overwrite a change, so first run `aedile plugin disable NAME`.",
        )
        .subcommand_required(true)
        .arg_required_else_help(true)
        .disable_help_subcommand(true)
        .subcommands([
            action("list", "List a plugin's keys and its state version")
                .args([prefix, s::arg(&s::EVERY)]),
            action("get", "Print a value; byte for byte unless on a terminal").arg(&key),
            action("set", "Create or replace a key")
                .arg(&key)
                .arg(value),
            action("delete", "Delete a key").arg(key),
            action(
                "set-version",
                "Declare the version of state that you have converted",
            )
            .arg(version),
        ])
}
