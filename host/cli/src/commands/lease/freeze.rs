//! `aedile lease freeze` and `unfreeze`: pause and resume all maintenance.

use std::time::Duration;

use aedile_ops::controls::{Frozen, Unfrozen};
use serde::Serialize;

use crate::commands;
use crate::commands::control::author;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format};
use crate::settings;

/// The JSON output.
#[derive(Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
enum Done {
    Frozen {
        by: String,
        epoch: u64,
        until: Option<i64>,
        quiet_in_ms: u64,
        stops_picomq: bool,
    },
    Unfrozen {
        was_frozen_by: String,
    },
    Unchanged {
        was_frozen_by: (),
    },
}

/// Blocks all leases.
pub(crate) async fn freeze(config: &Config) -> anyhow::Result<Exit> {
    let author = author(config, settings::WHY)?;
    let cluster = commands::database(config)?;
    let controls = cluster.controls(&author);
    let now = controls.now().await?;
    let until = config.until(settings::UNTIL, now)?;
    let length = until.map(|until| Duration::from_millis(until.abs_diff(now)));
    let Frozen {
        freeze,
        stops_picomq,
        scope,
        ending,
        ..
    } = controls.freeze(length).await?;
    if config.switch(settings::JSON)? {
        output::json(&Done::Frozen {
            by: freeze.by,
            epoch: freeze.epoch,
            until: freeze.until_ms,
            quiet_in_ms: ending.iter().map(|row| row.left_ms).max().unwrap_or(0),
            stops_picomq: stops_picomq == Some(true),
        })?;
        return Ok(Exit::Ok);
    }
    let until = match freeze.until_ms {
        Some(until) => format!("until {}", format::time(until)),
        None => "until `aedile lease unfreeze`".to_owned(),
    };
    let style = Style::stdout();
    output::line(&style.warn(&format!(
        "frozen: no Aedile node does any maintenance {until}; {scope}. Backups pause too, so run \
         `aedile backup now` after a change"
    )));
    for row in ending {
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
    let author = author(config, settings::WHY)?;
    let cluster = commands::database(config)?;
    let Unfrozen { was_frozen_by, .. } = cluster.controls(&author).unfreeze().await?;
    match (config.switch(settings::JSON)?, was_frozen_by) {
        (true, Some(was_frozen_by)) => output::json(&Done::Unfrozen { was_frozen_by })?,
        (true, None) => output::json(&Done::Unchanged { was_frozen_by: () })?,
        (false, Some(by)) => output::line(&format!(
            "unfrozen: a leader will be elected within seconds; the lease was frozen by {by}"
        )),
        (false, None) => output::line("unchanged: nothing is frozen"),
    }
    Ok(Exit::Ok)
}
