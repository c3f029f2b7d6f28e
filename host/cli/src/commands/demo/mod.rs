//! `aedile demo`: plays the scenario of [`aedile_demo`], and prints its verification.

mod progress;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use aedile_demo::{Bound, Check, DemoVerdict, Layout};
use anyhow::Context;

use self::progress::DemoProgress;
use crate::config::{Config, ConfigError, FOLDER_VARIABLE};
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format};
use crate::{settings, signals};

/// A demo subprocess.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    /// Generates the workload.
    Writer,
    /// Records database changes.
    Observer,
    /// Verifies the result.
    Verdict,
}

/// Runs a demo subprocess.
pub(crate) async fn run_subprocess(role: Role, root: &Path) -> anyhow::Result<Exit> {
    let clock: SharedClock = Arc::new(SystemClock);
    match role {
        Role::Writer => aedile_demo::write(root, clock).await?,
        Role::Observer => aedile_demo::observe(root, clock).await?,
        Role::Verdict => {
            let verdict = aedile_demo::verify(root, clock).await?;
            output::json(&verdict)?;
            if !verdict.held {
                return Ok(Exit::Verdict);
            }
        }
    }
    Ok(Exit::Ok)
}

/// Run the demo.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let stop = signals::stop_token()?;
    let directory = WorkDir::make(config)?;
    let clock: SharedClock = Arc::new(SystemClock);
    let mut layout = Layout::new(&directory.root);
    layout.cleared_variables = settings::ALL.iter().map(|setting| setting.env).collect();
    layout.folder_variable = Some(FOLDER_VARIABLE);
    layout
        .create()
        .with_context(|| format!("cannot set up the demo in {}", directory.root.display()))?;
    let progress = DemoProgress::new(clock.clone(), json);
    let played = tokio::select! {
        played = aedile_demo::play(&layout, clock, Box::new(progress)) => played,
        // Dropping the future kills the child processes.
        () = stop.cancelled() => return Ok(Exit::Stopped),
    };
    if let Err(error) = played {
        eprintln!("{}", directory.keep()?);
        return Err(error);
    }
    let judged = aedile_demo::verify_separately(&layout, &directory.root).await?;
    let verdict: DemoVerdict =
        serde_json::from_slice(&judged).context("the verifier printed invalid JSON")?;
    if json {
        output::json(&verdict)?;
    } else {
        print(&verdict);
    }
    if verdict.held {
        directory.end()?;
        return Ok(Exit::Ok);
    }
    eprintln!("{}", directory.keep()?);
    Ok(Exit::Verdict)
}

fn print(verdict: &DemoVerdict) {
    let style = Style::stdout();
    output::heading(
        &style.bold("Verification by a separate process, using only the database and the files"),
    );
    for check in &verdict.checks {
        let mark = if check.held {
            style.good("pass")
        } else {
            style.bad("FAIL")
        };
        output::line(&format!(
            "  {mark}  {:<26} {:>9}  {:<13}  {}",
            check.name,
            shown(check, check.value),
            bound(check),
            style.dim(&check.detail)
        ));
    }
    if verdict.held {
        output::line(&style.good("All checks passed."));
    } else {
        output::line(&style.bad("At least one check failed."));
        if !verdict.guard {
            output::line(&style.bad("This build has no delete guard, so the failure is expected."));
        }
    }
}

fn shown(check: &Check, value: i64) -> String {
    match (check.unit.as_str(), u64::try_from(value)) {
        (_, Err(_)) => value.to_string(),
        ("ms", Ok(_)) if value == i64::MAX => "never".to_owned(),
        ("ms", Ok(millis)) => format::span(Duration::from_millis(millis)),
        (_, Ok(number)) => format::grouped(number),
    }
}

fn bound(check: &Check) -> String {
    match check.bound {
        Bound::Exactly(value) => format!("must be {}", shown(check, value)),
        Bound::AtMost(value) => format!("≤ {}", shown(check, value)),
        Bound::AtLeast(value) => format!("≥ {}", shown(check, value)),
    }
}

/// The demo's working directory.
#[derive(Debug)]
struct WorkDir {
    root: PathBuf,
    /// Removed at the end.
    temporary: Option<tempfile::TempDir>,
}

impl WorkDir {
    fn make(config: &Config) -> anyhow::Result<Self> {
        let keep = config.switch(settings::KEEP)?;
        let Some(named) = config.text(settings::DIR) else {
            let temporary = tempfile::Builder::new().prefix("aedile-demo-").tempdir()?;
            let root = temporary.path().to_owned();
            let temporary = if keep {
                let _ = temporary.keep();
                None
            } else {
                Some(temporary)
            };
            return Ok(Self { root, temporary });
        };
        let root = empty_directory(named).map_err(|reason| ConfigError::Argument {
            what: format!("--{} {named}", settings::DIR.name),
            reason,
        })?;
        Ok(Self {
            root,
            temporary: None,
        })
    }

    /// Keeps the directory after a failure, and returns a message with its path.
    fn keep(self) -> anyhow::Result<String> {
        if let Some(temporary) = self.temporary {
            let _ = temporary.keep();
        }
        Ok(format!("the demo's files are in {}", self.root.display()))
    }

    /// Removes a temporary directory, or prints the path of one that is kept.
    fn end(self) -> anyhow::Result<()> {
        match self.temporary {
            Some(temporary) => temporary.close()?,
            None => eprintln!("the demo's files are in {}", self.root.display()),
        }
        Ok(())
    }
}

/// Creates the directory if it is missing, and returns its canonical path.
fn empty_directory(named: &str) -> Result<PathBuf, String> {
    std::fs::create_dir_all(named).map_err(|error| format!("cannot be created: {error}"))?;
    let root = std::fs::canonicalize(named).map_err(|error| error.to_string())?;
    let mut entries = std::fs::read_dir(&root).map_err(|error| error.to_string())?;
    if entries.next().is_some() {
        return Err("is not empty; name a new or empty directory".to_owned());
    }
    Ok(root)
}
