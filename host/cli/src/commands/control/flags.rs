//! Translates flags into requests, and request errors back into flag names.

use std::io::Read as _;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use aedile_ops::{Author, Error, Grants, Settings};
use encoding_rs::UTF_8;
use serde_json::{Map, Value};

use super::{input, refused};
use crate::config::{Config, ConfigError};
use crate::settings::{self, Setting};

const MAX_CONFIG_BYTES: u64 = 1 << 20;
const TERMINAL_WAIT: Duration = Duration::from_secs(30);
const MAX_WAIT: Duration = Duration::from_secs(3600);

/// Names the flag, variable or file line that caused an error.
pub(crate) fn locate(config: &Config) -> impl Fn(Error) -> anyhow::Error {
    |error| {
        let located = match &error {
            Error::NoStorage => config.storage().err(),
            Error::Setting { name, reason } => {
                let setting = settings::ALL.iter().find(|setting| setting.name == *name);
                setting.map(|setting| config.invalid(*setting, reason.clone()))
            }
            _ => None,
        };
        located.map_or_else(|| error.into(), Into::into)
    }
}

/// All values of a repeatable flag, split at commas.
pub(super) fn values(config: &Config, setting: Setting) -> anyhow::Result<Vec<String>> {
    let not_utf8 = || refused(format!("--{}: the value is not UTF-8", setting.name));
    let mut values = Vec::new();
    for value in config.each(setting) {
        let parts = value.to_str().ok_or_else(not_utf8)?.split(',');
        values.extend(parts.map(|part| part.trim().to_owned()));
    }
    values.retain(|value| !value.is_empty());
    Ok(values)
}

pub(super) fn number<T: FromStr>(config: &Config, flag: Setting) -> Result<Option<T>, ConfigError> {
    let invalid =
        |text: &str| config.invalid(flag, format!("`{text}` is not a valid whole number"));
    let parse = |text: &str| text.parse().map_err(|_| invalid(text));
    config.text(flag).map(parse).transpose()
}

pub(super) fn author(config: &Config) -> anyhow::Result<Author> {
    let mut author = super::author(config, settings::WHY)?;
    author.if_revision = number(config, settings::IF_REVISION)?;
    Ok(author)
}

/// How long to wait for the nodes.
pub(super) fn wait(config: &Config) -> Result<Duration, ConfigError> {
    Ok(
        match config.duration(settings::WAIT, Duration::ZERO, MAX_WAIT)? {
            Some(given) => given,
            None if crate::output::is_terminal() => TERMINAL_WAIT,
            None => Duration::ZERO,
        },
    )
}

/// Reads `--grant` and `--kv-prefix`.
pub(crate) fn grants(config: &Config) -> anyhow::Result<Grants> {
    let names = values(config, settings::GRANT)?;
    Ok(Grants::new(names, values(config, settings::KV_PREFIX)?))
}

/// Reads the flags for a plugin's schedule, limits, lease and configuration.
pub(crate) fn plugin_settings(config: &Config) -> anyhow::Result<Settings> {
    let mut given = Map::new();
    for &flag in settings::OF_JOB {
        let value = match (config.text(flag), flag.value) {
            (None, _) => continue,
            (Some(text), Some(_)) => text.into(),
            (Some(_), None) => config.switch(flag)?.into(),
        };
        given.insert(flag.name.replace('-', "_"), value);
    }
    let mut set: Settings = serde_json::from_value(given.into())?;
    for limit in values(config, settings::LIMIT)? {
        let Some((name, value)) = limit.split_once('=') else {
            let text = format!("--limit {limit}: write NAME=VALUE, such as memory=32MiB");
            return Err(refused(text));
        };
        set.limits.insert(name.trim().to_owned(), value.to_owned());
    }
    if let Some(argument) = config.text(settings::PLUGIN_CONFIG) {
        let invalid = |reason| config.invalid(settings::PLUGIN_CONFIG, reason);
        set.config = Some(plugin_config(argument).map_err(invalid)?);
    }
    Ok(set)
}

/// Parses inline JSON, or the contents of a file or standard input.
fn plugin_config(argument: &str) -> Result<Map<String, Value>, String> {
    let mut bytes = Vec::new();
    if argument.trim_start().starts_with('{') {
        bytes.extend(argument.bytes());
    } else {
        input::open(Path::new(argument))
            .and_then(|file| file.take(MAX_CONFIG_BYTES + 1).read_to_end(&mut bytes))
            .map_err(|error| {
                format!("`{argument}` is neither a JSON object nor a readable file ({error})")
            })?;
    }
    if bytes.len() as u64 > MAX_CONFIG_BYTES {
        return Err(format!("the value is larger than {MAX_CONFIG_BYTES} bytes"));
    }
    let (json, _, is_malformed) = UTF_8.decode(&bytes);
    if is_malformed {
        return Err(format!("`{argument}` is not UTF-8; save the file as UTF-8"));
    }
    match serde_json::from_str(&json) {
        Ok(Value::Object(values)) => Ok(values),
        Ok(_) => Err("expected a JSON object: {\"key\": value}".to_owned()),
        Err(error) => Err(format!("the value is not JSON: {error}")),
    }
}
