//! `aedile lease step-down`.

use std::time::Duration;

use aedile_control::{COOL_DOWN, LONGEST_COOL_DOWN};
use aedile_ops::controls::{StepDown, SteppedDown};
use serde::Serialize;

use super::with_hint;
use crate::commands::SHARED_LEASE;
use crate::commands::control::author;
use crate::config::Config;
use crate::exit::Exit;
use crate::{commands, output, settings};

/// The JSON output.
#[derive(Serialize)]
#[serde(tag = "outcome", rename = "asked")]
struct Asked {
    lease: String,
    holder: String,
    epoch: u64,
    at: i64,
    cool_down_ms: u64,
}

/// Asks the holder to release a lease.
pub(crate) async fn step_down(config: &Config, name: Option<&str>) -> anyhow::Result<Exit> {
    let author = author(config, settings::WHY)?;
    let cluster = commands::database(config)?;
    let cool_down = config.duration(settings::COOL_DOWN, Duration::ZERO, LONGEST_COOL_DOWN)?;
    let mut request = StepDown::default();
    name.unwrap_or(SHARED_LEASE).clone_into(&mut request.lease);
    request.cool_down = cool_down.unwrap_or(COOL_DOWN);
    let asked = cluster.controls(&author).step_down(&request).await;
    let SteppedDown {
        holder, epoch, at, ..
    } = asked.map_err(with_hint)?;
    if config.switch(settings::JSON)? {
        output::json(&Asked {
            lease: request.lease,
            holder,
            epoch,
            at,
            cool_down_ms: u64::try_from(request.cool_down.as_millis())?,
        })?;
    } else {
        output::line(&format!(
            "asked {holder} to step down: it stops its ticks, releases the lease and does not \
             contend for {}",
            humantime::format_duration(request.cool_down)
        ));
    }
    Ok(Exit::Ok)
}
