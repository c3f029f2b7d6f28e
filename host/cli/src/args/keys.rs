//! `aedile plugin keys`.

use std::ffi::OsString;

use clap::Subcommand;

use super::flags::{NAME_HELP, flags};
use crate::settings as s;

/// A command that reads or changes a job's stored state.
#[derive(Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// List a job's keys and its state version
    #[command(args = flags(&[s::META_URL, s::JSON]), arg = s::arg(&s::EVERY))]
    List {
        #[arg(help = NAME_HELP)]
        name: String,
        /// List only the keys that begin with this
        prefix: Option<String>,
    },

    /// Print a value; byte for byte unless on a terminal
    #[command(args = flags(&[s::META_URL, s::JSON]))]
    Get {
        #[arg(help = NAME_HELP)]
        name: String,
        /// Key, without aedile/kv/NAME/
        key: String,
    },

    /// Create or replace a key
    #[command(args = flags(&[s::META_URL, s::JSON]))]
    Set {
        #[arg(help = NAME_HELP)]
        name: String,
        /// Key, without aedile/kv/NAME/
        key: String,
        /// New value, or - for standard input
        #[arg(allow_negative_numbers = true)]
        value: OsString,
    },

    /// Delete a key
    #[command(args = flags(&[s::META_URL, s::JSON]))]
    Delete {
        #[arg(help = NAME_HELP)]
        name: String,
        /// Key, without aedile/kv/NAME/
        key: String,
    },

    /// Declare the version of state that you have converted
    #[command(args = flags(&[s::META_URL, s::JSON]))]
    SetVersion {
        #[arg(help = NAME_HELP)]
        name: String,
        /// The version that the state now has
        #[arg(value_name = "VERSION")]
        number: u32,
    },
}
