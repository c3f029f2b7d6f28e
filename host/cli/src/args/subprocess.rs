//! The hidden commands with which Aedile starts its own child processes.

use std::path::PathBuf;

use clap::Subcommand;

use super::flags::flags;
use crate::settings as s;

/// A child process.
#[derive(Debug, Subcommand)]
pub(crate) enum Subprocess {
    /// Run one admin API task; reads it as JSON from standard input
    #[command(
        name = aedile_ops::task::COMMAND,
        hide = true,
        args = flags(&s::of_node(&[s::CONFIRM_EMPTY_STORE])),
    )]
    AdminTask,

    /// Simulate a PicoMQ node for the demo; reads commands from standard input
    #[command(hide = true)]
    DemoWriter {
        /// The demo's directory
        dir: PathBuf,
    },

    /// Record every change to the lease and heartbeat rows
    #[command(hide = true)]
    DemoObserver {
        /// The demo's directory
        dir: PathBuf,
    },

    /// Verify a demo from its database and directory
    #[command(hide = true)]
    DemoVerdict {
        /// The demo's directory
        dir: PathBuf,
    },
}
