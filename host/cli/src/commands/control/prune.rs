//! `aedile plugin prune`.

use std::num::NonZeroU64;

use aedile_ops::format;
use clap::ArgMatches;
use serde_json::json;

use super::{cluster, flags, name};
use crate::commands::uninstall::amounts;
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
    let mut cluster = cluster(config, None)?;
    let (pruned, purged) = if config.switch(settings::PURGE)? {
        if keep.is_some() {
            let reason = "cannot be used with --purge, which keeps only the removal";
            return Err(config
                .invalid(settings::KEEP_LAST, reason.to_owned())
                .into());
        }
        cluster.storage = Some(config.storage()?);
        let (pruned, purged) = cluster.purge(name, dry_run).await?;
        (pruned, Some(purged))
    } else {
        (cluster.prune(name, keep, dry_run).await?, None)
    };
    if json {
        let mut document = json!(pruned);
        document["dry_run"] = dry_run.into();
        if let Some(purged) = purged {
            document["purged"] = json!(purged);
        }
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
    if let Some(purged) = &purged {
        output::line(&format!("  and {}", amounts(purged).join(" and ")));
    }
    if pruned.limited {
        output::line("  that revision is kept because a running node or a rollback needs it");
    }
    Ok(Exit::Ok)
}
