//! `aedile lease step-down`.

use std::time::Duration;

use aedile_runtime::control::{self, COOL_DOWN, LONGEST_COOL_DOWN};
use aedile_runtime::status::lease_statuses;
use clap::ArgMatches;

use super::{find, name};
use crate::commands::SHARED_LEASE;
use crate::commands::control::{By, Session, refused};
use crate::config::Config;
use crate::exit::Exit;
use crate::{output, settings};

/// Asks the holder to release a lease.
pub(crate) async fn step_down(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    let lease = name(leaf);
    let by = By::new(config)?;
    let cool_down = config.duration(settings::COOL_DOWN, Duration::ZERO, LONGEST_COOL_DOWN)?;
    let cool_down = cool_down.unwrap_or(COOL_DOWN);
    let session = Session::open(config).await?;
    let asked = async {
        let rows = lease_statuses(&session.log).await?;
        let row = find(&rows, lease)?;
        let Some(holder) = row.holder.clone() else {
            return Err(refused(match &row.frozen {
                Some(by) => format!("cannot step down: the lease is frozen by {by}"),
                None => "cannot step down: no node holds the lease".to_owned(),
            }));
        };
        if row.native {
            return Err(refused(format!(
                "the holder {holder} is a PicoMQ node, which ignores step-down requests; up \
                 to PicoMQ 0.1.1, `aedile run --take-over` takes the lease from it"
            )));
        }
        let (who, why) = (by.who.as_str(), by.why.as_str());
        let (log, clock) = (&session.log, &session.clock);
        let term = (Some(lease).filter(|name| *name != SHARED_LEASE), row.epoch);
        let at = control::ask_to_step_down(log, clock, term, (who, why), cool_down).await?;
        anyhow::Ok((holder, row.epoch, at))
    }
    .await;
    session.log.close().await;
    let (holder, epoch, at) = asked?;
    if config.switch(settings::JSON)? {
        output::json(&serde_json::json!({
            "outcome": "asked", "lease": lease, "holder": holder, "epoch": epoch, "at": at,
            "cool_down_ms": u64::try_from(cool_down.as_millis())?,
        }))?;
    } else {
        output::line(&format!(
            "asked {holder} to step down: it stops its ticks, releases the lease and does not \
             contend for {}",
            humantime::format_duration(cool_down)
        ));
    }
    Ok(Exit::Ok)
}
