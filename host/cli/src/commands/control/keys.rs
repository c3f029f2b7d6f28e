//! `aedile plugin keys`.

use std::ffi::OsStr;
use std::io::{self, Read as _};

use aedile_ops::keys::{KeyChange, KeyList, Keys, MAX_VALUE_BYTES};
use aedile_ops::standalone::{Effect, log_notice};
use aedile_ops::{Outcome, check_name, format, with_log};
use aedile_state::State;
use anyhow::Context as _;
use serde_json::json;

use crate::args::KeysCommand;
use crate::commands::{self, LISTED};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::table::{Align, Table};
use crate::{output, settings};

/// Runs `aedile plugin keys ACTION`.
pub(crate) async fn keys(config: &Config, command: &KeysCommand) -> anyhow::Result<Exit> {
    match command {
        KeysCommand::List { name, prefix } => {
            list(config, name, prefix.as_deref().unwrap_or_default()).await
        }
        KeysCommand::Get { name, key } => get(config, name, key).await,
        KeysCommand::Set { name, key, value } => {
            write(
                config,
                name,
                KeyChange::Set(key.clone(), read_value(value)?),
            )
            .await
        }
        KeysCommand::Delete { name, key } => {
            write(config, name, KeyChange::Delete(key.clone())).await
        }
        KeysCommand::SetVersion { name, number } => {
            write(config, name, KeyChange::SetVersion(*number)).await
        }
    }
}

async fn write(config: &Config, name: &str, change: KeyChange) -> anyhow::Result<Exit> {
    let name = check_name(name)?;
    let json = config.switch(settings::JSON)?;
    let done = match &change {
        KeyChange::Set(key, _) => format!("set the key `{key}` of {name}"),
        KeyChange::Delete(key) => format!("deleted the key `{key}` of {name}"),
        KeyChange::SetVersion(version) => format!("set the state version of {name} to {version}"),
    };
    let cluster = commands::database(config)?;
    let outcome = with_log(&cluster, async |log| {
        let outcome = aedile_ops::keys::change(log, name, change).await?;
        log_notice(&cluster, log, Effect::of(outcome)).await;
        Ok(outcome)
    })
    .await;
    match outcome? {
        outcome if json => output::json(&json!({"plugin": name, "outcome": outcome}))?,
        Outcome::Written => output::line(&done),
        _ => output::line("unchanged: it already has this value"),
    }
    Ok(Exit::Ok)
}

fn read_value(given: &OsStr) -> anyhow::Result<Vec<u8>> {
    if given != "-" {
        return Ok(given.as_encoded_bytes().to_vec());
    }
    let mut value = Vec::new();
    let mut input = io::stdin().take(MAX_VALUE_BYTES as u64 + 1);
    input
        .read_to_end(&mut value)
        .context("standard input cannot be read")?;
    Ok(value)
}

/// The state with the keys of a job, which must exist.
async fn read_state(config: &Config, name: &str) -> anyhow::Result<State> {
    let name = check_name(name)?;
    let (view, nodes) = commands::with_reader(config, async |reader| {
        Ok((reader.view().await?, reader.nodes().await?))
    })
    .await?;
    Keys::new(&view.state, name)?.require_job(&nodes)?;
    Ok(view.state)
}

async fn get(config: &Config, name: &str, key: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let state = read_state(config, name).await?;
    let entry = Keys::new(&state, name)?.get(key)?;
    if json {
        output::json(&entry)?;
    } else {
        output::bytes(&entry.value);
    }
    Ok(Exit::Ok)
}

async fn list(config: &Config, name: &str, prefix: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let state = read_state(config, name).await?;
    let lists_all = json || config.switch(settings::EVERY)?;
    let limit = if lists_all { usize::MAX } else { LISTED };
    let list = Keys::new(&state, name)?.list(prefix, None, limit);
    if json {
        output::json(&list)?;
    } else {
        print(&list);
    }
    Ok(Exit::Ok)
}

fn print(list: &KeyList) {
    let count = format::count((list.keys.len() + list.more) as u64, "key");
    output::line(&format!(
        "{}: {count}, state version {}",
        list.plugin, list.state_version
    ));
    if list.keys.is_empty() {
        return;
    }
    let mut table = Table::new(&[("size", Align::Right), ("key", Align::Left)]);
    for entry in &list.keys {
        table.row([
            format::bytes(entry.bytes as u64),
            entry.key.escape_debug().to_string(),
        ]);
    }
    commands::plugin::print_indented(&table);
    if list.more > 0 {
        output::line(&format!("  … {} more; --all lists them", list.more));
    }
}
