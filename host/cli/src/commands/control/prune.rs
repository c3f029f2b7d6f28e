//! `aedile plugin prune`.

use std::num::NonZeroU64;

use aedile_ops::format;
use clap::ArgMatches;
use serde_json::json;

use super::{cluster, flags, name};
use crate::config::Config;
use crate::exit::Exit;
use crate::{output, settings};

/// Deletes a plugin's oldest revisions.
pub(crate) async fn prune(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    let (name, json) = (name(leaf)?, config.switch(settings::JSON)?);
    let dry_run = config.switch(settings::DRY_RUN)?;
    let zero = || config.invalid(settings::KEEP_LAST, "must be at least 1".to_owned());
    let keep = flags::number(config, settings::KEEP_LAST)?;
    let keep = keep
        .map(|keep| NonZeroU64::new(keep).ok_or_else(zero))
        .transpose()?;
    let pruned = cluster(config, None)?.prune(name, keep, dry_run).await?;
    if json {
        let mut document = json!(pruned);
        document["dry_run"] = dry_run.into();
        output::json(&document)?;
        return Ok(Exit::Ok);
    }
    output::line(&format!(
        "{} {} of {name} ({}); the oldest remaining is revision {}",
        if dry_run { "would delete" } else { "deleted" },
        format::count(pruned.revisions as u64, "revision"),
        format::bytes(pruned.bytes),
        pruned.first,
    ));
    if pruned.limited {
        output::line("  that revision is kept because a running node or a rollback needs it");
    }
    Ok(Exit::Ok)
}
