//! `aedile lease freeze` and `unfreeze`: pause and resume all maintenance.

use std::time::Duration;

use aedile_ops::controls::{Frozen, Unfrozen};
use serde::Serialize;

use crate::commands;
use crate::commands::control::author;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::{self, format, progress};
use crate::settings;

/// The JSON output.
#[derive(Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
enum Done {
    Frozen {
        by: String,
        epoch: u64,
        until: Option<i64>,
        /// Zero, because the command has waited.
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

/// Blocks all leases, and waits until no tick is running.
pub(crate) async fn freeze(config: &Config) -> anyhow::Result<Exit> {
    let author = author(config, settings::WHY)?;
    let cluster = commands::database(config)?;
    let controls = cluster.controls(&author);
    let now = controls.now().await?;
    let until = config.until(settings::UNTIL, now)?;
    let length = until.map(|until| Duration::from_millis(until.abs_diff(now)));
    let json = config.switch(settings::JSON)?;
    let frozen = controls.store_freeze(length).await?;
    if !json {
        announce(&frozen);
    }
    let waiting = Box::pin(controls.await_freeze(&frozen));
    progress::during(
        &cluster.clock,
        "waiting for the ticks to end",
        waiting,
        || None,
    )
    .await?;
    if json {
        output::json(&Done::Frozen {
            by: frozen.freeze.by,
            epoch: frozen.freeze.epoch,
            until: frozen.freeze.until_ms,
            quiet_in_ms: 0,
            stops_picomq: frozen.stops_picomq == Some(true),
        })?;
    } else {
        output::line("  no tick is running");
    }
    Ok(Exit::Ok)
}

fn announce(Frozen { freeze, scope, .. }: &Frozen) {
    let until = match freeze.until_ms {
        Some(until) => format!("until {}", format::time(until)),
        None => "until `aedile lease unfreeze`".to_owned(),
    };
    output::line(&Style::stdout().warn(&format!(
        "frozen: no Aedile node does any maintenance {until}; {scope}. Backups pause too, so run \
         `aedile backup now` after a change"
    )));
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
