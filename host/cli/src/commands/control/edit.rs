//! The changes that need no new module: each makes one revision out of the
//! newest.

use std::time::{Duration, UNIX_EPOCH};

use aedile_clock::UnixMillis;
use aedile_engine::Grant;
use aedile_log::View;
use aedile_runtime::control::{self, Action, ModuleRef, Record, check_prefix};
use clap::ArgMatches;
use serde_json::json;

use super::{By, Current, Done, Session, changes, check_seen, diff, known, name, refused, wait};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::{builtins, output, settings};

/// How a prefix is written among grants.
const PREFIX: &str = "kv-prefix=";

/// Make the next revision, write it, tell what became of it.
async fn change(
    config: &Config,
    leaf: &ArgMatches,
    make: impl FnOnce(&View, &Current, &str) -> anyhow::Result<(Record, Vec<String>)>,
) -> anyhow::Result<Exit> {
    let name = name(leaf)?;
    let by = By::new(config)?;
    let wait = wait::limit(config)?;
    let session = Session::open(config).await?;
    let written = async {
        let view = session.view();
        let current = known(config, &view, name)?;
        let (record, notes) = make(&view, &current, name)?;
        let action = record.action;
        let record = record.by(action, &by.who, &by.why);
        let mut done = Done::write(&session, name, current.previous, record).await?;
        done.notes = notes;
        anyhow::Ok((done, session.log.database_now().await?.0))
    }
    .await;
    session.log.close().await;
    let (done, now) = written?;
    done.finish(config, now, wait).await
}

/// Let a plugin run.
pub(crate) async fn enable(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    change(config, leaf, |_, current, name| {
        Ok((current.switched(name, Action::Enable)?, Vec::new()))
    })
    .await
}

/// Let a plugin rest.
pub(crate) async fn disable(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    change(config, leaf, |_, current, name| {
        Ok((current.switched(name, Action::Disable)?, Vec::new()))
    })
    .await
}

/// What the arguments name: grants and prefixes.
fn named(leaf: &ArgMatches) -> anyhow::Result<(Vec<Grant>, Vec<String>)> {
    let (mut grants, mut prefixes) = (Vec::new(), Vec::new());
    for text in leaf.get_many::<String>("grants").into_iter().flatten() {
        match text.strip_prefix(PREFIX) {
            Some(prefix) => prefixes.push(prefix.to_owned()),
            None => grants.push(changes::grant(text)?),
        }
    }
    Ok((grants, prefixes))
}

/// Give a plugin grants.
pub(crate) async fn grant(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    let (grants, prefixes) = named(leaf)?;
    for prefix in &prefixes {
        check_prefix(prefix).map_err(refused)?;
    }
    change(config, leaf, move |_, current, name| {
        let mut record = Record {
            action: Action::Grant,
            ..current.wanted(name)?
        };
        let mut notes = Vec::new();
        for grant in grants {
            if grant.destructive() && !record.grants.contains(&grant.to_string()) {
                notes.push(destructive(grant));
            }
            changes::add(&mut record.grants, grant.to_string());
        }
        for prefix in prefixes {
            changes::add(&mut record.kv_prefixes, prefix);
        }
        Ok((record, notes))
    })
    .await
}

/// What an operator should know who gives a destructive grant.
pub(super) fn destructive(grant: Grant) -> String {
    Style::stdout().warn(&format!(
        "  {grant} is destructive: it can take live data out of the catalog"
    ))
}

/// Take grants from a plugin.
pub(crate) async fn revoke(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    let (grants, prefixes) = named(leaf)?;
    change(config, leaf, move |_, current, name| {
        let mut record = Record {
            action: Action::Revoke,
            ..current.wanted(name)?
        };
        let taken: Vec<String> = grants.iter().map(Grant::to_string).collect();
        record.grants.retain(|grant| !taken.contains(grant));
        record.kv_prefixes.retain(|known| !prefixes.contains(known));
        Ok((record, Vec::new()))
    })
    .await
}

/// Let a built-in plugin run the module of its binary again.
pub(crate) async fn reset(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    change(config, leaf, |_, current, name| {
        let manifest = builtins::modules()
            .find(|(known, _)| *known == name)
            .map(|(_, bytes)| {
                super::module::engine()?
                    .inspect(bytes)
                    .map_err(anyhow::Error::from)
            })
            .transpose()?
            .map(|found| found.manifest);
        let Some(manifest) = manifest else {
            return Err(refused(format!(
                "`{name}` is not built in, so there is nothing to reset it to; built in are {}. \
                 `aedile plugin rollback {name}` goes back to an earlier module, `aedile plugin \
                 remove {name}` takes it off",
                builtins::names().collect::<Vec<_>>().join(", ")
            )));
        };
        let mut record = Record {
            action: Action::Reset,
            module: ModuleRef::Embedded,
            version: String::new(),
            canary: 0,
            ..current.wanted(name)?
        };
        // What is built in needs no approval.
        for grant in manifest.grants {
            changes::add(&mut record.grants, grant.to_string());
        }
        Ok((record, Vec::new()))
    })
    .await
}

/// Take a plugin off every node.
pub(crate) async fn remove(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    change(config, leaf, |_, current, name| {
        if current.previous == 0 {
            return Err(refused(format!(
                "`{name}` was never deployed, so there is nothing to remove; `aedile plugin list` \
                 shows what runs. A plugin of a node's plugin directory goes with its file, and a \
                 built-in one is stopped by `aedile plugin disable`"
            )));
        }
        let record = match &current.removed {
            Some(removal) => removal.record.clone(),
            None => current.wanted(name)?,
        };
        let mut notes = Vec::new();
        if builtins::names().any(|known| known == name) {
            notes.push(format!(
                "  {name} is built in: it runs from each node's binary, as the node's own \
                 configuration says"
            ));
        }
        let record = Record {
            action: Action::Remove,
            removed: true,
            canary: 0,
            ..record
        };
        Ok((record, notes))
    })
    .await
}

/// Go back to an earlier revision.
pub(crate) async fn rollback(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    let to = match config.text(settings::REVISION) {
        None => None,
        Some(text) => Some(text.parse::<u64>().map_err(|_| {
            let reason = format!("`{text}` is no number of a revision");
            config.wrong(settings::REVISION, reason)
        })?),
    };
    let name = name(leaf)?.to_owned();
    let by = By::new(config)?;
    let wait = wait::limit(config)?;
    let session = Session::open(config).await?;
    let written = async {
        let view = session.view();
        let back = control::back(&view.state, &name, to)?;
        check_seen(config, &name, back.previous)?;
        let record = back.record.by(Action::Rollback, &by.who, &by.why);
        let mut done = Done::write(&session, &name, back.previous, record).await?;
        done.notes = back.notes.iter().map(|note| format!("  {note}")).collect();
        anyhow::Ok((done, session.log.database_now().await?.0))
    }
    .await;
    session.log.close().await;
    let (done, now) = written?;
    done.finish(config, now, wait).await
}

/// Change configuration, schedule or limits.
pub(crate) async fn set(config: &Config, leaf: &ArgMatches) -> anyhow::Result<Exit> {
    let name = name(leaf)?.to_owned();
    let by = By::new(config)?;
    let wait = wait::limit(config)?;
    let dry = config.switch(settings::DRY_RUN)?;
    let plugin_config = changes::plugin_config(config)?;
    let session = Session::open(config).await?;
    let written = async {
        let view = session.view();
        let current = known(config, &view, &name)?;
        let before = current.wanted(&name)?;
        let mut record = before.clone().by(Action::Set, &by.who, &by.why);
        let mut said = changes::schedule(config, &mut record.schedule)?;
        said |= changes::limits(leaf, &mut record.limits)?;
        if let Some(fenced) = changes::fenced(config)? {
            record.fenced = fenced;
            said = true;
        }
        changes::lease(config, &name, &mut record)?;
        said |= config.source(settings::LEASE).is_some();
        let new_config = plugin_config.is_some();
        if let Some(values) = plugin_config {
            record.config = values;
            said = true;
        }
        if !said {
            return Err(refused(
                "nothing to set: name a schedule, a limit, --fenced, --lease or --plugin-config",
            ));
        }
        if new_config || record.limits != before.limits {
            super::deploy::check_stored(config, &session, &name, &record).await?;
        }
        if dry {
            show_dry(config, &name, &before, &record)?;
            return Ok(None);
        }
        let done = Done::write(&session, &name, current.previous, record).await?;
        Ok(Some((done, session.log.database_now().await?.0)))
    }
    .await;
    session.log.close().await;
    match written? {
        Some((done, now)) => done.finish(config, now, wait).await,
        None => Ok(Exit::Ok),
    }
}

/// A line with the next three run times, if the command sets a cron schedule.
pub(super) fn next_runs(config: &Config, now: i64) -> Option<String> {
    let runs = aedile_runtime::next_cron_runs(config.text(settings::CRON)?, UnixMillis(now), 3);
    let times: Vec<String> = runs
        .into_iter()
        .map(|run| UNIX_EPOCH + Duration::from_millis(run.0.unsigned_abs()))
        .map(|time| humantime::format_rfc3339_seconds(time).to_string())
        .collect();
    Some(format!("  next runs {}", times.join(", ")))
}

/// What a change would do.
fn show_dry(config: &Config, name: &str, before: &Record, record: &Record) -> anyhow::Result<()> {
    let outcome = if before.same_setting(record) {
        "unchanged"
    } else {
        "fits"
    };
    if config.switch(settings::JSON)? {
        return output::json(&json!({
            "outcome": outcome,
            "plugin": name,
            "previous": before,
            "record": record,
        }));
    }
    diff::print(Some(before), record);
    if let Some(line) = next_runs(config, crate::commands::clock().unix().0) {
        output::line(&line);
    }
    output::line("nothing was written");
    Ok(())
}
