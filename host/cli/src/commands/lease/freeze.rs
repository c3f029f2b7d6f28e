//! `aedile lease freeze` and `unfreeze`: pause and resume all maintenance.

use std::time::Duration;

use aedile_lease::Freezer;
use aedile_log::{PICOMQ_LEASE, RunRecord, add_record};
use aedile_runtime::compat::picomq_lease;
use aedile_runtime::control;
use serde_json::json;

use super::rows;
use crate::commands::control::{By, refused};
use crate::commands::{self, SHARED_LEASE};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format};
use crate::settings;

/// Blocks all leases.
pub(crate) async fn freeze(config: &Config) -> anyhow::Result<Exit> {
    let by = By::new(config)?;
    let (now, rows) = rows(config).await?;
    if !rows.iter().any(|row| row.name == SHARED_LEASE) {
        return Err(refused(
            "no lease exists yet, so there is nothing to freeze; `aedile run` creates it",
        ));
    }
    let until = config.until(settings::UNTIL, now)?;
    let length = until.map(|until| Duration::from_millis(until.abs_diff(now)));
    let clock = commands::clock();
    let freezer = Freezer::new(config.meta_url()?.expose(), clock.clone());
    let freezer = match commands::read_state(config).await {
        Ok(state) => control::freezer_for(&freezer, &state),
        // Aedile's own row can be frozen whatever the log holds.
        Err(_) if rows.iter().any(|row| row.name == PICOMQ_LEASE) => freezer,
        Err(error) => {
            return Err(error.context("nothing was frozen: PicoMQ may need its lease for failover"));
        }
    };
    let who = (by.who.as_str(), by.why.as_str());
    let (frozen, record) = control::freeze(&freezer, &clock, who, length).await?;
    record_history(config, &record).await?;
    // Renewals fail from here on, so each leader stops by the time its lease expires.
    let (_, after) = super::rows(config).await?;
    let stops_picomq = picomq_lease(&after).is_some_and(|row| row.frozen.is_some());
    let held = rows
        .iter()
        .filter(|row| row.holder.is_some() && (stops_picomq || !row.native));
    let quiet = held.clone().map(|row| row.left_ms).max().unwrap_or(0);
    if config.switch(settings::JSON)? {
        output::json(&json!({
            "outcome": "frozen", "by": frozen.by, "epoch": frozen.epoch,
            "until": frozen.until_ms, "quiet_in_ms": quiet, "stops_picomq": stops_picomq,
        }))?;
        return Ok(Exit::Ok);
    }
    let until = match frozen.until_ms {
        Some(until) => format!("until {}", format::time(until)),
        None => "until `aedile lease unfreeze`".to_owned(),
    };
    let style = Style::stdout();
    output::line(&style.warn(&format!(
        "frozen: no Aedile node does any maintenance {until}; {}",
        control::freeze_scope(&after)
    )));
    for row in held {
        output::line(&format!(
            "  {} held lease {} and stops at its next renewal, within {}",
            row.holder.as_deref().unwrap_or_default(),
            row.name,
            format::span(Duration::from_millis(row.left_ms))
        ));
    }
    Ok(Exit::Ok)
}

/// Let the nodes contend again.
pub(crate) async fn unfreeze(config: &Config) -> anyhow::Result<Exit> {
    let by = By::new(config)?;
    // Fail on a missing SQLite file instead of creating it.
    rows(config).await?;
    let clock = commands::clock();
    let freezer = Freezer::new(config.meta_url()?.expose(), clock.clone());
    // A freeze can be lifted even if the log is unreadable.
    let freezer = match commands::read_state(config).await {
        Ok(state) => control::freezer_for(&freezer, &state),
        Err(_) => freezer,
    };
    let who = (by.who.as_str(), by.why.as_str());
    let thawed = control::unfreeze(&freezer, &clock, who).await?;
    if let Some((_, record)) = &thawed {
        record_history(config, record).await?;
    }
    let frozen = thawed.map(|(frozen, _)| frozen);
    if config.switch(settings::JSON)? {
        let outcome = if frozen.is_some() {
            "unfrozen"
        } else {
            "unchanged"
        };
        let by = frozen.map(|frozen| frozen.by);
        output::json(&json!({ "outcome": outcome, "was_frozen_by": by }))?;
        return Ok(Exit::Ok);
    }
    output::line(&match frozen {
        Some(frozen) => format!(
            "unfrozen: a leader will be elected within seconds; the lease was frozen by {}",
            frozen.by
        ),
        None => "unchanged: nothing is frozen".to_owned(),
    });
    Ok(Exit::Ok)
}

/// Adds the change to the lease history. It has already taken effect, so a failure only
/// warns.
async fn record_history(config: &Config, record: &RunRecord) -> anyhow::Result<()> {
    let added = add_record(&config.meta_url()?, record, &commands::clock()).await;
    if let Err(error) = added {
        tracing::warn!(%error, "the change took effect but was not recorded in the lease history");
    }
    Ok(())
}
