//! `aedile completions` and `aedile man`.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context as _;
use clap::Command;
use clap_complete::Shell;
use clap_mangen::Man;

use crate::exit::Exit;
use crate::{args, commands, output, version};

/// Prints the completion script.
pub(crate) fn completions(shell: Shell) -> Exit {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut args::public(), "aedile", &mut script);
    output::written(io::stdout().write_all(&script));
    Exit::Ok
}

/// Writes the man pages.
pub(crate) fn man(dir: &Path) -> anyhow::Result<Exit> {
    write_pages(dir).with_context(|| format!("cannot write the man pages to {}", dir.display()))?;
    Ok(Exit::Ok)
}

fn write_pages(dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir)?;
    let now = Duration::from_millis(commands::clock().unix().0.unsigned_abs());
    let now = humantime::format_rfc3339_seconds(UNIX_EPOCH + now).to_string();
    let date = now.split('T').next().unwrap_or_default();
    let mut command = args::public();
    command.build();
    pages(&command, date, dir)
}

/// Writes the pages of a command and its subcommands.
fn pages(command: &Command, date: &str, dir: &Path) -> io::Result<()> {
    for below in command.get_subcommands() {
        pages(below, date, dir)?;
    }
    Man::new(command.clone())
        .date(date)
        .source(format!("Aedile {}", version::NUMBER))
        .generate_to(dir)?;
    Ok(())
}
