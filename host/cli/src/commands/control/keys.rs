//! `aedile plugin keys`.

use std::io::{self, Read as _};

use aedile_ops::keys::{KeyChange, KeyList, Keys, MAX_VALUE_BYTES};
use aedile_ops::standalone::{Effect, log_notice};
use aedile_ops::{Outcome, format, with_log};
use anyhow::Context as _;
use clap::ArgMatches;
use serde_json::json;

use super::name;
use crate::commands::{self, LISTED};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::table::{Align, Table};
use crate::{output, settings};

/// Runs `aedile plugin keys ACTION`.
pub(crate) async fn keys(config: &Config, leaf: &ArgMatches, action: &str) -> anyhow::Result<Exit> {
    let name = name(leaf)?;
    let json = config.switch(settings::JSON)?;
    let key = || crate::text(leaf, "key").to_owned();
    let (change, done) = match action {
        "set" => (
            KeyChange::Set(key(), value(leaf)?),
            format!("set the key `{}` of {name}", key()),
        ),
        "delete" => (
            KeyChange::Delete(key()),
            format!("deleted the key `{}` of {name}", key()),
        ),
        "set-version" => {
            let version = *leaf.get_one("number").context("the version is missing")?;
            (
                KeyChange::SetVersion(version),
                format!("set the state version of {name} to {version}"),
            )
        }
        _ => return read(config, name, action, &key()).await,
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

fn value(leaf: &ArgMatches) -> anyhow::Result<Vec<u8>> {
    let given = leaf
        .get_raw("value")
        .and_then(Iterator::last)
        .unwrap_or_default();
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

async fn read(config: &Config, name: &str, action: &str, key: &str) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let (view, nodes) = commands::with_reader(config, async |reader| {
        Ok((reader.view().await?, reader.nodes().await?))
    })
    .await?;
    let keys = Keys::new(&view.state, name)?;
    keys.require_plugin(&nodes)?;
    match action {
        "get" if json => output::json(&keys.get(key)?)?,
        "get" => output::bytes(&keys.get(key)?.value),
        _ if json => output::json(&keys.list(key, None, usize::MAX))?,
        _ if config.switch(settings::EVERY)? => print(&keys.list(key, None, usize::MAX)),
        _ => print(&keys.list(key, None, LISTED)),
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
