//! `aedile lease freeze` and `unfreeze`: stop all maintenance, and let it go on.

use std::time::Duration;

use aedile_lease::Freezer;
use aedile_log::{PICOMQ_LEASE, RunRecord, add_record};
use aedile_runtime::compat::picomq_lease;
use aedile_runtime::control;
use aedile_state::State;
use serde_json::json;

use super::rows;
use crate::commands::control::{By, refused};
use crate::commands::{self, SHARED_LEASE};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, figures};
use crate::settings;

/// Let no node hold a lease.
pub(crate) async fn freeze(config: &Config) -> anyhow::Result<Exit> {
    let by = By::new(config)?;
    let (now, rows) = rows(config).await?;
    if !rows.iter().any(|row| row.name == SHARED_LEASE) {
        return Err(refused(
            "there is no lease row yet, so there is nothing to freeze; `aedile run` makes it",
        ));
    }
    let until = config.until(settings::UNTIL, now)?;
    let length = until.map(|until| Duration::from_millis(until.abs_diff(now)));
    let clock = commands::clock();
    let freezer = Freezer::new(config.meta_url()?.expose(), clock.clone());
    let freezer = match read_state(config).await {
        Ok(state) => control::freezer_for(&freezer, &state),
        // Aedile's own row can be frozen whatever the log holds.
        Err(_) if rows.iter().any(|row| row.name == PICOMQ_LEASE) => freezer,
        Err(error) => {
            return Err(error.context("nothing was frozen: PicoMQ may need its lease for failover"));
        }
    };
    let who = (by.who.as_str(), by.why.as_str());
    let (frozen, record) = control::freeze(&freezer, &clock, who, length).await?;
    keep(config, &record).await?;
    // Whoever leads is refused from now on; at last its authority runs out.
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
        Some(until) => format!("until {}", figures::time(until)),
        None => "until `aedile lease unfreeze`".to_owned(),
    };
    let style = Style::stdout();
    output::line(&style.warn(&format!(
        "frozen: no Aedile node does any maintenance {until}; {}",
        control::freeze_scope(&after)
    )));
    for row in held {
        output::line(&format!(
            "  {} led {} and stops at its next renewal, in {} at the latest",
            row.holder.as_deref().unwrap_or_default(),
            row.name,
            figures::span(Duration::from_millis(row.left_ms))
        ));
    }
    Ok(Exit::Ok)
}

/// Let the nodes contend again.
pub(crate) async fn unfreeze(config: &Config) -> anyhow::Result<Exit> {
    let by = By::new(config)?;
    // A file that is not there is not made.
    rows(config).await?;
    let clock = commands::clock();
    let freezer = Freezer::new(config.meta_url()?.expose(), clock.clone());
    // A freeze can be lifted even if the log is unreadable.
    let freezer = match read_state(config).await {
        Ok(state) => control::freezer_for(&freezer, &state),
        Err(_) => freezer,
    };
    let who = (by.who.as_str(), by.why.as_str());
    let thawed = control::unfreeze(&freezer, &clock, who).await?;
    if let Some((_, record)) = &thawed {
        keep(config, record).await?;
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
            "unfrozen: the nodes contend again, and one leads within seconds; it was frozen by {}",
            frozen.by
        ),
        None => "unchanged: nothing is frozen".to_owned(),
    });
    Ok(Exit::Ok)
}

async fn read_state(config: &Config) -> anyhow::Result<State> {
    let reader = commands::reader(config, &commands::clock()).await?;
    let view = reader.view().await;
    reader.close().await;
    Ok(view?.state)
}

/// What was done stands, also where it cannot be written down.
async fn keep(config: &Config, record: &RunRecord) -> anyhow::Result<()> {
    let added = add_record(&config.meta_url()?, record, &commands::clock()).await;
    if let Err(error) = added {
        tracing::warn!(%error, "it is done, but the history of the lease lacks it");
    }
    Ok(())
}
