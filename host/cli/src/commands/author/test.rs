//! `aedile plugin test`: runs a plugin against a captured state and injects faults.

use std::path::Path;
use std::sync::Arc;

use aedile_engine::Engine;
use aedile_runtime::internal::{TestRecords, trial_with_records};
use aedile_runtime::trial::{TestEnvironment, Trial};
use clap::ArgMatches;
use serde_json::Value;

use super::{environment, expect};
use crate::commands::{self, LISTED};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format};
use crate::settings;

/// Default limit on the number of idempotency checks.
const ATTACKS: usize = 400;
/// Maximum value of `--attacks`.
const MAX_COUNT: usize = 1_000_000;

/// Maximum size of the `--records` file.
const MAX_RECORDS_BYTES: u64 = 64 << 20;

/// Tests a plugin and prints the report.
pub(crate) async fn test(config: &Config, leaf: &ArgMatches, file: &Path) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let engine = environment::engine(config, &commands::clock())?;
    let tested = run(config, leaf, engine, file).await?;
    if json {
        output::json(&tested.json())?;
    } else {
        print(config, &tested)?;
    }
    Ok(match tested.passed() {
        true => Exit::Ok,
        false => Exit::Plugin,
    })
}

/// The result of a test.
pub(super) struct Tested {
    trial: Trial,
    unmet: Vec<String>,
    settings_file: Option<String>,
}

impl Tested {
    pub(super) fn passed(&self) -> bool {
        self.trial.passed() && self.unmet.is_empty()
    }

    pub(super) fn json(&self) -> Value {
        let mut report = serde_json::json!(self.trial);
        report["passed"] = self.passed().into();
        report["unmet"] = self.unmet.clone().into();
        report["settings_file"] = self.settings_file.clone().into();
        report
    }
}

/// Tests a module with the flags of `plugin test`.
pub(super) async fn run(
    config: &Config,
    leaf: &ArgMatches,
    engine: Arc<Engine>,
    file: &Path,
) -> anyhow::Result<Tested> {
    let expected = expected(config)?;
    let attacks = config
        .count(settings::ATTACKS, 0, MAX_COUNT)?
        .unwrap_or(ATTACKS);
    let clock = commands::clock();
    let plugin = environment::plugin(config, leaf, &engine, file)?;
    let prepared = environment::prepare(config, &clock, engine, &plugin.inspection).await?;
    let services = config.services()?;
    let input = config.text(settings::INPUT);
    let trial = trial_with_records(
        &prepared.environment,
        &plugin.subject,
        attacks,
        &services,
        input,
        records(config, &prepared.environment)?,
    )
    .await
    .map_err(|error| plugin.refused(file, error))?;
    let report = serde_json::to_value(&trial)?;
    let unmet = expected.map_or_else(Vec::new, |expected| expect::unmet(&expected, &report));
    Ok(Tested {
        trial,
        unmet,
        settings_file: plugin.settings_file,
    })
}

fn records(config: &Config, environment: &TestEnvironment) -> anyhow::Result<Option<TestRecords>> {
    let Some(path) = config.text(settings::RECORDS) else {
        return Ok(None);
    };
    let invalid = |reason: String| config.invalid(settings::RECORDS, format!("`{path}`: {reason}"));
    let file = aedile_supply::file::read(path.as_ref(), MAX_RECORDS_BYTES)
        .map_err(|error| invalid(format!("the file cannot be read: {error}")))?;
    Ok(Some(
        TestRecords::parse(environment, &file).map_err(invalid)?,
    ))
}

fn expected(config: &Config) -> anyhow::Result<Option<Value>> {
    let Some(path) = config.text(settings::EXPECT) else {
        return Ok(None);
    };
    let wrong = |reason: String| config.invalid(settings::EXPECT, format!("`{path}`: {reason}"));
    let text = aedile_supply::file::read_text(path.as_ref())
        .map_err(|error| wrong(format!("the file cannot be read: {error}")))?;
    let value: Value =
        serde_json::from_str(&text).map_err(|error| wrong(format!("invalid JSON: {error}")))?;
    if !value.is_object() {
        return Err(
            wrong("expected a JSON object with a subset of the --json output".to_owned()).into(),
        );
    }
    Ok(Some(value))
}

pub(super) fn print(config: &Config, tested: &Tested) -> anyhow::Result<()> {
    let Tested {
        trial,
        unmet,
        settings_file,
    } = tested;
    let limit = (!config.switch(settings::EVERY)?).then_some(LISTED);
    let style = Style::stdout();
    output::line(&style.bold(&format!("{} {}", trial.plugin, trial.version)));
    output::line(&format!(
        "state at log index {}, time {}",
        trial.index,
        format::time(trial.now)
    ));
    output::line(&environment::describe_settings(settings_file.as_deref()));
    if let Some(reason) = &trial.store_suspect {
        output::line(&style.bad(&format!("deletes are blocked: {reason}")));
    }
    section(
        style,
        &format::count(trial.ticks.len() as u64, "tick"),
        &trial.ticks,
        limit,
        |tick| format!("{:<6} {}", tick.outcome, tick.text),
    );
    section(style, "commands", &trial.commands, limit, |command| {
        format!("{}  {}", command.command, command.detail)
    });
    section(style, "deleted", &trial.deletes, limit, |delete| {
        format!("{}  {}", delete.id, delete.key)
    });
    section(style, "cleaned", &trial.cleans, limit, |clean| {
        format!("{}  {}", clean.id, clean.operation)
    });
    section(style, "expired", &trial.expires, limit, |expiry| {
        expiry.id.to_string()
    });
    section(
        style,
        "refused by the host",
        &trial.refused,
        limit,
        |left| format!("{}  {}", left.id, left.reason),
    );
    output::line("");
    commands::print_warnings(&trial.commands);
    if let Some(failure) = &trial.failure {
        output::line(&style.bad(&format!("failed: {failure}")));
    }
    for divergence in &trial.divergences {
        let location = match (&divergence.at, &divergence.call) {
            (Some(at), Some(call)) => format!(
                "call {at} ({}, {}): ",
                call.function,
                format::count(call.items as u64, "item")
            ),
            _ => String::new(),
        };
        output::line(&style.bad(&format!("{location}{}", divergence.attack)));
        output::line(&format!("  {}", divergence.difference));
    }
    for text in unmet {
        output::line(&style.bad(&format!("expectation failed: {text}")));
    }
    if trial.failure.is_none() {
        let mut made = format::count(trial.attacks as u64, "idempotency check");
        if trial.tried != trial.attacks {
            made = format!("{} of {made}", format::grouped(trial.tried as u64));
        }
        output::line(&match trial.divergences.len() {
            0 => style.good(&format!("{made}: all reached the same final state")),
            count => style.bad(&format!("{made}: {count} reached a different final state")),
        });
    }
    output::line("nothing was written");
    Ok(())
}

fn section<T>(
    style: Style,
    title: &str,
    items: &[T],
    limit: Option<usize>,
    text: impl Fn(&T) -> String,
) {
    if items.is_empty() {
        return;
    }
    output::heading(&style.bold(title));
    let (shown, more) = output::cut(items, limit);
    for item in shown {
        output::line(&format!("  {}", text(item)));
    }
    if let Some(more) = more {
        output::line(&format!("  {more}"));
    }
}
