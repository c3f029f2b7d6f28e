//! The commands that change or export a plugin.

use std::path::Path;

use aedile_ops::controls::STOP_TIMEOUT;
use aedile_ops::{Change, Draft, Edit, Error, Grants, check_name, rollout, split_grants};
use anyhow::Context as _;
use serde_json::json;

use super::flags::{self, locate};
use super::{cluster, confirm, input, masked, refused, render};
use crate::args::ChangeCommand;
use crate::commands::settings_file;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::{self, progress};
use crate::settings;

/// Runs `aedile plugin ACTION` for each action that writes a revision.
pub(crate) async fn change(config: &Config, command: &ChangeCommand) -> anyhow::Result<Exit> {
    let author = flags::author(config)?;
    let timeout = flags::wait(config)?;
    let json = config.switch(settings::JSON)?;
    let needs_consent = command.needs_consent() && !config.switch(settings::YES)?;
    let change = parse(config, command).await?;
    let cluster = cluster(config, Some(&change))?;
    let clock = &cluster.clock;
    let dry_run = config.switch(settings::DRY_RUN)?;
    let drafting = Box::pin(Draft::new(&cluster, change, &author));
    let drafted = progress::during(clock, "checking the change", drafting, || None).await;
    let mut draft = drafted.map_err(locate(config))?;
    let mut printed = Vec::new();
    let result = if dry_run {
        draft.dry_run().await
    } else {
        if let Some(preview) = draft.preview().filter(|_| !json) {
            let mut preview = masked(preview.clone());
            render::preview(&preview);
            printed.append(&mut preview.notes);
        }
        if needs_consent {
            obtain_consent(&mut draft, !json && output::is_interactive()).await?;
        }
        Box::pin(draft.write()).await
    };
    let mut unmet = None;
    let mut report = match result {
        Err(ref error @ Error::StillGranted(ref report)) => {
            unmet = Some(error.to_string());
            (**report).clone()
        }
        Err(Error::Conflict(conflict)) if json => {
            output::json(&render::conflict(&conflict))?;
            return Ok(Exit::Conflict);
        }
        result => masked(result.map_err(locate(config))?),
    };
    let mut document = json!(report);
    let mut exit = Exit::Ok;
    if let ChangeCommand::Deploy { module } = command {
        settings_file::warn_if_overlooked(config, Path::new(module), &report.plugin);
    }
    if let Some(file) = &report.settings_file {
        document["settings_file"] = json!(file);
    }
    if !json {
        report.notes.retain(|note| !printed.contains(note));
        render::report(&report, config.text(settings::CRON), clock.unix());
    }
    let started = clock.boot();
    let is_given = config.text(settings::WAIT).is_some() && !timeout.is_zero();
    let limit = if is_given { timeout } else { STOP_TIMEOUT };
    let stopping = Box::pin(rollout::await_stop(&cluster, &report, limit));
    let stopped = progress::during(clock, "waiting for the tick to end", stopping, || None).await;
    if let Err(error) = stopped {
        unmet = Some(error.to_string());
    }
    if report.revision > Some(0) && !timeout.is_zero() {
        let left = timeout.saturating_sub(clock.boot().since(started));
        let wait = rollout::wait(&cluster, &report, left);
        let rollout = progress::during(clock, "waiting for the nodes", wait, || None).await?;
        if !rollout.succeeded() {
            exit = Exit::Plugin;
        }
        document["nodes"] = json!(rollout.nodes);
        document["verdict"] = json!(rollout.verdict);
        if !rollout.not_exercised.is_empty() {
            document["canary_not_exercised"] = json!(rollout.not_exercised);
        }
        if !json {
            render::waited(&rollout, clock.boot().since(started));
        }
    }
    if json {
        output::json(&document)?;
    }
    if let Some(reason) = unmet {
        output::stderr::line(&format!("error: {reason}"));
        exit = Exit::Plugin;
    }
    Ok(exit)
}

/// Fails if the draft needs the operator's consent, and does not get it.
async fn obtain_consent(draft: &mut Draft<'_>, can_ask: bool) -> anyhow::Result<()> {
    let Some(plugin) = draft.preview().map(|preview| preview.plugin.clone()) else {
        return Ok(());
    };
    if can_ask && draft.warrants_question() {
        draft.disconnect().await;
        return confirm(&format!("Change the configuration of {plugin}?"));
    }
    if draft.dropped_keys().is_empty() {
        return Ok(());
    }
    draft.disconnect().await;
    Err(refused(format!(
        "`{plugin}` can delete or send, and its new configuration lacks `{}`, so nothing was \
         written; keep every key, or add --yes",
        draft.dropped_keys().join("`, `")
    )))
}

async fn parse(config: &Config, command: &ChangeCommand) -> anyhow::Result<Change> {
    let (name, edit) = match command {
        ChangeCommand::Deploy { module } => return deploy(config, Path::new(module)).await,
        ChangeCommand::Import { file } => return import(config, file),
        ChangeCommand::Set { name } => {
            let name = check_name(name)?.to_owned();
            return Ok(Change::Set(name, flags::plugin_settings(config)?));
        }
        ChangeCommand::Reset { name } => return Ok(Change::Reset(check_name(name)?.to_owned())),
        ChangeCommand::Enable { name } => (name, Edit::Enable),
        ChangeCommand::Disable { name } => (name, Edit::Disable),
        ChangeCommand::Grant { name, grants } => (name, Edit::Grant(listed_grants(grants))),
        ChangeCommand::Revoke { name, grants } => (name, Edit::Revoke(listed_grants(grants))),
        ChangeCommand::Rollback { name } => (name, rollback(config)?),
        ChangeCommand::Promote { name } => (name, Edit::Promote),
        ChangeCommand::Withdraw { name } => (name, Edit::Withdraw),
        ChangeCommand::Remove { name } => (name, Edit::Remove),
    };
    Ok(Change::Edit(check_name(name)?.to_owned(), edit))
}

async fn deploy(config: &Config, module: &Path) -> anyhow::Result<Change> {
    let job_settings = flags::plugin_settings(config)?;
    let mut deploy = input::module_or_job(config, module).await?;
    deploy.settings = job_settings;
    deploy.grants = flags::grants(config)?;
    deploy.canary = flags::number(config, settings::CANARY)?;
    deploy.settings_file = settings_file::for_deploy(config, module, &deploy)?;
    deploy.instance = config.text(settings::INSTANCE).map(str::to_owned);
    deploy.force = config.switch(settings::FORCE)?;
    Ok(Change::Deploy(deploy))
}

fn import(config: &Config, file: &Path) -> anyhow::Result<Change> {
    let mut import = input::bundle(file, flags::grants(config)?)?;
    import.instance = config.text(settings::INSTANCE).map(str::to_owned);
    import.force = config.switch(settings::FORCE)?;
    Ok(Change::Import(import))
}

fn rollback(config: &Config) -> anyhow::Result<Edit> {
    let to = flags::number(config, settings::REVISION)?;
    if config.switch(settings::FORCE)? {
        Ok(Edit::ForceRollback(to))
    } else {
        Ok(Edit::Rollback(to))
    }
}

fn listed_grants(lists: &[String]) -> Grants {
    let names = lists.iter().flat_map(|list| split_grants(list));
    Grants::new(names.collect(), Vec::new())
}

/// `aedile plugin export`.
pub(crate) async fn export(config: &Config, name: &str, path: &Path) -> anyhow::Result<Exit> {
    let name = check_name(name)?;
    let json = config.switch(settings::JSON)?;
    if json && input::is_stdio(path) {
        let text = "--json and the bundle cannot both go to standard output: name a file";
        return Err(refused(text));
    }
    let exported = cluster(config, None)?.export(name).await;
    let (record, bundle) = exported.map_err(locate(config))?;
    if input::is_stdio(path) {
        let written = bundle.encode(&mut std::io::stdout().lock());
        written.context("standard output cannot be written")?;
        return Ok(Exit::Ok);
    }
    bundle.write(path)?;
    let digest = record.module.digest().unwrap_or_default();
    let file = path.display();
    if json {
        output::json(&json!({
            "plugin": name,
            "version": record.version,
            "digest": digest,
            "signed": bundle.signature.is_some(),
            "file": file.to_string(),
        }))?;
    } else {
        output::line(&format!("exported {name} {}", record.version));
        output::line(&format!("  digest  {digest}\n  file    {file}"));
        output::line(&format!("  to deploy it: aedile plugin import {file}"));
    }
    Ok(Exit::Ok)
}
