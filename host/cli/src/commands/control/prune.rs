//! `aedile plugin prune`.

use std::num::NonZeroU64;

use aedile_ops::removal::{PrunedModules, Purge, prune_with_modules};
use aedile_ops::{check_name, format};
use serde_json::json;

use super::{cluster, flags, refused};
use crate::commands::list_limit;
use crate::commands::uninstall::amounts;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::stderr;
use crate::{output, settings};

/// Deletes a plugin's oldest revisions.
pub(crate) async fn prune(config: &Config, name: &str) -> anyhow::Result<Exit> {
    let name = check_name(name)?;
    let json = config.switch(settings::JSON)?;
    let dry_run = config.switch(settings::DRY_RUN)?;
    let is_confirmed = config.switch(settings::YES)?;
    let zero = || config.invalid(settings::KEEP_LAST, "must be at least 1".to_owned());
    let keep = flags::number(config, settings::KEEP_LAST)?;
    let keep = keep
        .map(|keep| NonZeroU64::new(keep).ok_or_else(zero))
        .transpose()?;
    let mut cluster = cluster(config, None)?;
    let limit = list_limit(config)?;
    let (mut preview, mut modules) = (None, None);
    let (pruned, purged) = if config.switch(settings::PURGE)? {
        if keep.is_some() {
            let reason = "cannot be used with --purge, which keeps only the removal";
            return Err(config
                .invalid(settings::KEEP_LAST, reason.to_owned())
                .into());
        }
        cluster.storage = Some(config.storage()?);
        if dry_run {
            let purge = preview.insert(cluster.preview_purge(name).await?);
            (purge.history.clone(), Some(purge.removed))
        } else {
            if !is_confirmed {
                confirm(&cluster.preview_purge(name).await?, limit)?;
            }
            let (pruned, purged) = cluster.purge(name, dry_run).await?;
            (pruned, Some(purged))
        }
    } else if config.switch(settings::MODULES)? {
        cluster.storage = Some(config.storage()?);
        let (pruned, counts) = prune_with_modules(&cluster, name, keep, dry_run).await?;
        modules = Some(counts);
        (pruned, None)
    } else {
        (cluster.prune(name, keep, dry_run).await?, None)
    };
    if json {
        let mut document = json!(pruned);
        document["dry_run"] = dry_run.into();
        if let Some(purged) = purged {
            document["purged"] = json!(purged);
        }
        if let Some(modules) = modules {
            document["modules"] = json!(modules);
        }
        if let Some(purge) = &preview {
            document["keys"] = json!(purge.keys);
            document["files"] = json!(purge.files);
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
        let [keys, files] = amounts(purged);
        output::line(&format!(
            "  and {keys} and {files}, including unused modules"
        ));
    }
    if let Some(purge) = &preview {
        for line in contents(purge, limit) {
            output::line(&line);
        }
    }
    if pruned.limited {
        output::line("  that revision is kept because a running node or a rollback needs it");
    }
    if let Some(modules) = modules {
        print_modules(&modules, dry_run);
    }
    Ok(Exit::Ok)
}

fn print_modules(modules: &PrunedModules, dry_run: bool) {
    output::line(&format!(
        "{} {} ({}); {} in use, {} named only by backups, {} stored within the last hour",
        if dry_run { "would delete" } else { "deleted" },
        format::count(modules.deleted, "module"),
        format::bytes(modules.bytes),
        modules.in_use,
        modules.in_backups,
        modules.recent,
    ));
}

/// Lists the plugin's own keys and files.
fn contents(purge: &Purge, limit: Option<usize>) -> Vec<String> {
    let mut lines = Vec::new();
    for (title, names) in [
        ("its keys:", &purge.keys),
        (
            "its files, which may be the only copy of exported data:",
            &purge.files,
        ),
    ] {
        if !names.is_empty() {
            let (shown, more) = output::cut(names, limit);
            lines.push(title.to_owned());
            lines.extend(
                shown
                    .iter()
                    .chain(&more)
                    .map(|text| format!("  {}", text.escape_debug())),
            );
        }
    }
    lines
}

/// Shows a purge, and fails unless the operator agrees to it.
fn confirm(purge: &Purge, limit: Option<usize>) -> anyhow::Result<()> {
    let name = &purge.history.plugin;
    let revisions = format::count(purge.history.revisions as u64, "revision");
    let [keys, files] = amounts(&purge.removed);
    stderr::line(&format!(
        "purging {name} deletes {revisions}, {keys} and {files}, including unused modules"
    ));
    for line in contents(purge, limit) {
        stderr::line(&line);
    }
    if !output::is_interactive() {
        return Err(refused("nothing was deleted; to purge that, add --yes"));
    }
    if !crate::commands::ask("Delete them permanently?")? {
        return Err(refused("the purge was not confirmed; nothing was deleted"));
    }
    Ok(())
}
