//! `aedile completions` and `aedile man`.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Context as _;
use clap::{ArgMatches, Command};
use clap_complete::Shell;
use clap_mangen::Man;

use crate::exit::Exit;
use crate::{args, commands, output, version};

/// Runs `completions` or `man`, or returns `None` for any other command. These two ignore
/// the configuration, which may not exist at install time.
pub(crate) fn unconfigured(path: &[&str], leaf: &ArgMatches) -> anyhow::Result<Option<Exit>> {
    match path {
        ["completions"] => {
            if let Some(&shell) = leaf.get_one::<Shell>("shell") {
                completions(shell);
            }
        }
        ["man"] => {
            let dir = leaf.get_one::<PathBuf>("dir").cloned().unwrap_or_default();
            man(&dir)
                .with_context(|| format!("cannot write the man pages to {}", dir.display()))?;
        }
        _ => return Ok(None),
    }
    Ok(Some(Exit::Ok))
}

fn completions(shell: Shell) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut args::public(), "aedile", &mut script);
    output::written(io::stdout().write_all(&script));
}

fn man(dir: &Path) -> io::Result<()> {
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
