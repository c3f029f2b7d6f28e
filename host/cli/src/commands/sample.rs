//! `aedile sample`: creates a database and a job for a first try.

use std::fs;
use std::io::Write as _;
use std::path::Path;

use aedile_connect::run_sqlite_script;

use crate::config::ConfigError;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self};

const DATABASE: &str = "app.db";
const SCRIPT: &str = include_str!("../../sample/app.sql");
const FILES: [(&str, &str); 3] = [
    (DATABASE, ""),
    ("aedile.toml", include_str!("../../sample/aedile.toml")),
    ("jobs.toml", include_str!("../../sample/jobs.toml")),
];

const NEXT_STEPS: [&str; 4] = [
    "next, start a node in that directory:",
    "  aedile run --standalone",
    "then, in a second terminal there:",
    "  aedile apply jobs.toml --grant sql.execute",
];

/// Writes the sample and prints the next steps. It reads no configuration.
pub(crate) async fn run(directory: &Path) -> anyhow::Result<Exit> {
    let written = write(directory).await;
    written.map_err(|error| ConfigError::Argument {
        what: directory.display().to_string(),
        reason: format!("cannot create the sample: {error}; name a new or empty directory"),
    })?;
    output::line(&Style::stdout().good(&format!(
        "created {} with 100 sessions, one for each of the last 100 days",
        directory.join(DATABASE).display()
    )));
    output::line("");
    for line in NEXT_STEPS {
        output::line(line);
    }
    Ok(Exit::Ok)
}

async fn write(directory: &Path) -> anyhow::Result<()> {
    // SQLite would read a relative path that starts with `file:` as a URI.
    let directory = std::path::absolute(directory)?;
    fs::create_dir_all(&directory)?;
    let is_empty = fs::read_dir(&directory)?.next().is_none();
    anyhow::ensure!(is_empty, "the directory is not empty");
    for (name, text) in FILES {
        fs::File::create_new(directory.join(name))?.write_all(text.as_bytes())?;
    }
    Ok(run_sqlite_script(&directory.join(DATABASE), SCRIPT).await?)
}
