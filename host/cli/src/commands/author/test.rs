//! `aedile plugin test`: runs a plugin against a captured state and injects faults.

use std::path::Path;
use std::sync::Arc;

use aedile_control::{instance_name, shown_result};
use aedile_engine::Engine;
use aedile_outbound::TestSecrets;
use aedile_testkit::{
    PrintedLine, Scenario, SqlReport, TestEnvironment, TestRecords, TestReport, TestResponses,
    test_scenario,
};
use serde_json::Value;

use super::{environment, expect, scratch};
use crate::args::Scratch;
use crate::commands;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format};
use crate::settings::{self, Setting};

/// Default limit on the number of idempotency checks.
const ATTACKS: usize = 400;
/// Maximum value of `--attacks`.
const MAX_COUNT: usize = 1_000_000;

/// Maximum value of `--ticks`.
const MAX_TICKS: usize = 64;
/// How many of the plugin's last lines are shown without `--all`.
const SHOWN_LINES: usize = 100;

/// Maximum size of the `--records` and `--responses` files.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// Tests a plugin and prints the report.
pub(crate) async fn test(config: &Config, scratch: &Scratch, file: &Path) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let engine = environment::engine(config, &commands::clock())?;
    let tested = run(config, scratch, engine, file).await?;
    if json {
        output::json(&tested.json())?;
    } else {
        print(config, &tested)?;
    }
    Ok(if tested.passed() {
        Exit::Ok
    } else {
        Exit::Plugin
    })
}

/// The result of a test.
pub(super) struct Tested {
    report: TestReport,
    unmet: Vec<String>,
    settings_file: Option<String>,
}

impl Tested {
    pub(super) fn passed(&self) -> bool {
        self.report.trial.passed() && self.unmet.is_empty()
    }

    pub(super) fn json(&self) -> Value {
        let mut report = serde_json::json!(self.report);
        report["passed"] = self.passed().into();
        report["unmet"] = self.unmet.clone().into();
        report["settings_file"] = self.settings_file.clone().into();
        report
    }
}

/// Tests a module with the flags of `plugin test`.
pub(super) async fn run(
    config: &Config,
    scratch: &Scratch,
    engine: Arc<Engine>,
    file: &Path,
) -> anyhow::Result<Tested> {
    let plugin = environment::plugin(config, &engine, file)?;
    run_job(config, scratch, engine, plugin, file).await
}

/// Tests a plugin that has been read from `file`.
pub(super) async fn run_job(
    config: &Config,
    scratch: &Scratch,
    engine: Arc<Engine>,
    plugin: environment::Plugin,
    file: &Path,
) -> anyhow::Result<Tested> {
    let expected = expected(config)?;
    let attacks = config
        .count(settings::ATTACKS, 0, MAX_COUNT)?
        .unwrap_or(ATTACKS);
    let clock = commands::clock();
    let prepared = environment::prepare(config, &clock, engine, &plugin.inspection).await?;
    let services = config.services()?;
    let environment = &prepared.environment;
    let mut scenario = scenario(config, environment, &plugin.inspection.manifest.name)?;
    let (databases, _directory) = scratch::open(config, scratch, &clock).await?.unzip();
    scenario.databases = databases;
    let report = test_scenario(environment, &plugin.subject, attacks, &services, scenario)
        .await
        .map_err(|error| plugin.refused(file, error))?;
    let document = serde_json::to_value(&report)?;
    let unmet = expected.map_or_else(Vec::new, |expected| expect::unmet(&expected, &document));
    Ok(Tested {
        report,
        unmet,
        settings_file: plugin.settings_file,
    })
}

pub(super) fn scenario(
    config: &Config,
    environment: &TestEnvironment,
    module: &str,
) -> anyhow::Result<Scenario> {
    let mut scenario = Scenario {
        input: config.text(settings::INPUT).map(str::to_owned),
        ticks: config.count(settings::TICKS, 1, MAX_TICKS)?,
        records: parse_file(config, settings::RECORDS, |file| {
            TestRecords::parse(environment, file)
        })?,
        responses: parse_file(config, settings::RESPONSES, TestResponses::parse)?,
        secrets: parse_file(config, settings::TEST_SECRETS, TestSecrets::parse)?,
        ..Scenario::default()
    };
    if let Some(instance) = config.text(settings::INSTANCE) {
        let name = instance_name(module, instance);
        scenario.name = Some(name.map_err(|reason| config.invalid(settings::INSTANCE, reason))?);
    }
    Ok(scenario)
}

fn parse_file<T>(
    config: &Config,
    setting: Setting,
    parse: impl FnOnce(&[u8]) -> Result<T, String>,
) -> anyhow::Result<Option<T>> {
    let Some(path) = config.text(setting) else {
        return Ok(None);
    };
    let invalid = |reason: String| config.invalid(setting, format!("`{path}`: {reason}"));
    let file = aedile_supply::file::read(path.as_ref(), MAX_FILE_BYTES)
        .map_err(|error| invalid(format!("the file cannot be read: {error}")))?;
    Ok(Some(parse(&file).map_err(invalid)?))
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
        report,
        unmet,
        settings_file,
    } = tested;
    let trial = &report.trial;
    let limit = commands::list_limit(config)?;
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
        |tick| {
            format!(
                "{:<6} {}",
                tick.outcome,
                shown_result(&tick.text, &tick.unseen)
            )
        },
    );
    print_output(style, &report.output, limit.map(|_| SHOWN_LINES));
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
    section(
        style,
        "requests without a response",
        &report.unscripted_requests,
        limit,
        Clone::clone,
    );
    output::line("");
    // Each reason names the flag that gives an unknown result its data.
    let has_unknown_result = trial.ticks.iter().any(|tick| !tick.unseen.is_empty());
    let gaps = report.not_exercised.iter();
    for gap in gaps.filter(|gap| gap.is_notable() || has_unknown_result) {
        output::line(&style.warn(&format!("{}: {gap}", trial.plugin)));
    }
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
    if report.sql.as_ref().is_some_and(|sql| sql.keeps_changes) {
        output::line("no faults were injected, because a server's database cannot be reset");
    } else if trial.failure.is_none() {
        let mut made = format::count(trial.attacks as u64, "idempotency check");
        if trial.tried != trial.attacks {
            made = format!("{} of {made}", format::grouped(trial.tried as u64));
        }
        output::line(&match trial.divergences.len() {
            0 if report.sql.is_some() => {
                format!("{made}: the same final state, not comparing SQL rows")
            }
            0 => style.good(&format!("{made}: all reached the same final state")),
            count => style.bad(&format!("{made}: {count} reached a different final state")),
        });
    }
    match &report.sql {
        Some(sql) => print_sql(style, sql, limit),
        None => output::line("nothing was written"),
    }
    Ok(())
}

fn print_sql(style: Style, sql: &SqlReport, limit: Option<usize>) {
    let rows = |count| format::count(count, "row");
    output::line(&format!(
        "changed {} in the scratch databases; nothing else was written",
        rows(sql.changed_rows)
    ));
    let Some(repeat) = &sql.repeat else { return };
    if let Some(failure) = &repeat.failure {
        output::line(&style.warn(&format!("a repeat of the ticks failed: {failure}")));
    }
    if repeat.changed_rows > 0 {
        output::line(&style.warn(&format!(
            "a repeat of the ticks changed {} again; unless that is harmless, use a transaction \
             with a key",
            rows(repeat.changed_rows)
        )));
        section(
            style,
            "repeated writes",
            &repeat.statements,
            limit,
            Clone::clone,
        );
    } else if repeat.failure.is_none() {
        output::line(&style.good("a repeat of the ticks changed no rows"));
    }
}

/// The last lines usually explain how the test ended.
fn print_output(style: Style, lines: &[PrintedLine], limit: Option<usize>) {
    let omitted = limit.map_or(0, |limit| lines.len().saturating_sub(limit));
    let title = match omitted {
        0 => "output".to_owned(),
        _ => format!("output (--all shows {omitted} earlier lines)"),
    };
    section(style, &title, &lines[omitted..], None, |line| {
        format!("tick {}  {:<5} {}", line.tick, line.level, line.text)
    });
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
