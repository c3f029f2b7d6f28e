//! `aedile plugin check`: the deployment checks that need no cluster.

use std::path::Path;

use aedile_engine::Grant;
use aedile_ops::schema;
use aedile_outbound::Services;
use aedile_testkit::{Scenario, TestReport, test_scenario};
use serde::Serialize;
use serde_json::json;

use super::environment;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format};
use crate::{commands, settings};

/// The result of one check.
#[derive(Clone, Debug, Serialize)]
struct CheckResult {
    what: &'static str,
    ok: bool,
    text: String,
}

/// Check a module; the exit code tells whether a deploy would refuse it.
pub(crate) async fn check(config: &Config, file: &Path) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let clock = commands::clock();
    let engine = environment::engine(config, &clock)?;
    let plugin = environment::plugin(config, &engine, file)?;
    let inspection = &plugin.inspection;
    let subject = &plugin.subject;
    let manifest = &inspection.manifest;
    let mut all = vec![CheckResult {
        what: "module",
        ok: true,
        text: format!(
            "{}, targets aedile:maintenance@{}",
            format::bytes(inspection.size as u64),
            inspection.world
        ),
    }];
    all.push(grants(&manifest.grants));
    let limit = subject.settings.limits.applied().memory as u64;
    all.push(CheckResult {
        what: "memory",
        ok: inspection.minimum_memory <= limit,
        text: format!(
            "{} at startup, limit {}",
            format::bytes(inspection.minimum_memory),
            format::bytes(limit)
        ),
    });
    if let Some(schema) = &manifest.config_schema {
        let values = &subject.settings.config;
        let fits = schema::check(schema, values);
        all.push(CheckResult {
            what: "schema",
            ok: fits.is_ok(),
            text: match fits {
                Ok(()) => "the configuration matches the schema".to_owned(),
                Err(error) => error.to_string(),
            },
        });
    }
    let prepared = environment::empty(&clock, engine)?;
    let scenario = Scenario {
        ticks: Some(1),
        ..Scenario::default()
    };
    let services = Services::default();
    let tried = test_scenario(&prepared.environment, subject, 0, &services, scenario).await;
    let location = match &plugin.settings_file {
        Some(path) => format!("the configuration in {path}"),
        None => "an empty configuration".to_owned(),
    };
    match tried {
        Err(error) => all.push(CheckResult {
            what: "loading",
            ok: false,
            text: error.to_string(),
        }),
        Ok(TestReport {
            trial,
            not_exercised,
            ..
        }) => {
            all.push(CheckResult {
                what: "configuration",
                ok: true,
                text: format!("accepts {location}"),
            });
            let first = trial.ticks.first();
            let excuse = not_exercised.iter().find(|gap| gap.failure.is_some());
            let result = match (excuse, &trial.failure) {
                (Some(gap), _) => gap.to_string(),
                (None, Some(failure)) => failure.clone(),
                (None, None) => first
                    .map_or("no tick ran", |tick| tick.outcome.as_str())
                    .to_owned(),
            };
            all.push(CheckResult {
                what: "tick",
                ok: trial.failure.is_none() || excuse.is_some(),
                text: format!("on an empty state: {result}"),
            });
        }
    }
    for checked in &mut all {
        checked.text = output::diagnostic(&checked.text);
    }
    let ok = all.iter().all(|checked| checked.ok);
    if json {
        output::json(&json!({
            "name": manifest.name,
            "version": manifest.version,
            "digest": inspection.digest,
            "settings_file": plugin.settings_file,
            "ok": ok,
            "checks": all,
        }))?;
    } else {
        let style = Style::stdout();
        output::line(&style.bold(&format!("{} {}", manifest.name, manifest.version)));
        output::line(&environment::describe_settings(
            plugin.settings_file.as_deref(),
        ));
        for checked in &all {
            let mark = if checked.ok {
                style.good("ok  ")
            } else {
                style.bad("FAIL")
            };
            output::line(&format!("{mark} {:<13} {}", checked.what, checked.text));
        }
    }
    Ok(if ok { Exit::Ok } else { Exit::Plugin })
}

fn grants(wanted: &[Grant]) -> CheckResult {
    let mut text = match wanted {
        [] => "none required".to_owned(),
        wanted => format!("requires {}", list(wanted.iter())),
    };
    let destructive = list(wanted.iter().filter(|grant| grant.destructive()));
    if !destructive.is_empty() {
        text.push_str(&format!(
            "; destructive, must be granted by name: {destructive}"
        ));
    }
    CheckResult {
        what: "grants",
        ok: true,
        text,
    }
}

fn list<'a>(grants: impl Iterator<Item = &'a Grant>) -> String {
    Vec::from_iter(grants.map(ToString::to_string)).join(", ")
}
