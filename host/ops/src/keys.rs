//! Reads and changes a plugin's own keys, and the version of its state.
//!
//! Keys are relative to `aedile/kv/<plugin>/`, so no other key can be reached.

use aedile_control as control;
use aedile_control::{
    ChangeError, Heartbeat, mark_edit, nonce, put_state_version, state_version, write_keys,
};
use aedile_guard::{MAX_KEY_BYTES, PLUGIN_KEYS};
use aedile_log::{Log, NodeRecord};
use aedile_state::{Command, Mode, State};
use serde::Serialize;

use crate::change::{local, rollout};
use crate::{Error, Outcome, check_name, format};

/// The largest value that an operator can set, in bytes.
pub const MAX_VALUE_BYTES: usize = 1 << 20;

/// A page of a plugin's keys.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyList {
    /// The plugin's name.
    pub plugin: String,
    /// The version of its stored state; 0 if no module has declared one.
    pub state_version: u32,
    /// The keys, in byte order.
    pub keys: Vec<KeyEntry>,
    /// The number of keys that follow this page.
    pub more: usize,
}

/// A key and the size of its value.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyEntry {
    /// The key, without the plugin's prefix.
    pub key: String,
    /// The size of the value.
    pub bytes: usize,
}

/// A key and its value.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyValue {
    /// The key, without the plugin's prefix.
    pub key: String,
    /// The value as text; null unless it is UTF-8.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub text: Option<String>,
    /// The value's bytes.
    #[serde(rename = "base64", with = "crate::change::request::base64_bytes")]
    #[cfg_attr(feature = "openapi", schema(value_type = String, content_encoding = "base64"))]
    pub value: Vec<u8>,
}

/// A change to a plugin's stored state.
#[derive(Clone, Debug)]
pub enum KeyChange {
    /// Create or replace a key.
    Set(String, Vec<u8>),
    /// Delete a key that exists.
    Delete(String),
    /// Declare which version the state has, after converting it.
    SetVersion(u32),
}

/// One plugin's keys in a view of the log.
#[derive(Debug)]
pub struct Keys<'a> {
    state: &'a State,
    plugin: &'a str,
    prefix: String,
}

impl<'a> Keys<'a> {
    /// The keys of a plugin, which need not exist.
    ///
    /// # Errors
    /// The name is invalid.
    pub fn new(state: &'a State, plugin: &'a str) -> Result<Self, Error> {
        let prefix = format!("{PLUGIN_KEYS}{}/", check_name(plugin)?);
        Ok(Self {
            state,
            plugin,
            prefix,
        })
    }

    /// Checks that the plugin is built in, is reported by a node, or has a revision or state.
    ///
    /// # Errors
    /// There is no such plugin.
    pub fn require_job(&self, nodes: &[NodeRecord]) -> Result<(), Error> {
        let name = self.plugin;
        let exists = aedile_builtins::find(name).is_some()
            || control::latest(self.state, name).is_some()
            || self.state.kv_scan(&self.prefix, None).next().is_some()
            || state_version(self.state, name) > 0
            || nodes
                .iter()
                .any(|node| Heartbeat::of(node).plugin(name).is_some());
        if exists {
            return Ok(());
        }
        let text = format!("there is no job `{name}`; see `aedile plugin list`");
        Err(ChangeError::Unknown(text).into())
    }

    /// Lists up to `limit` keys that begin with `prefix` and follow `after`.
    pub fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> KeyList {
        let prefix = format!("{}{prefix}", self.prefix);
        let after = after.map(|key| format!("{}{key}", self.prefix));
        let mut entries = self.state.kv_scan(&prefix, after.as_deref());
        let page = entries.by_ref().take(limit).map(|(key, value)| KeyEntry {
            key: key[self.prefix.len()..].to_owned(),
            bytes: value.len(),
        });
        KeyList {
            plugin: self.plugin.to_owned(),
            state_version: state_version(self.state, self.plugin),
            keys: page.collect(),
            more: entries.count(),
        }
    }

    /// Reads a key.
    ///
    /// # Errors
    /// The key is invalid or does not exist.
    pub fn get(&self, key: &str) -> Result<KeyValue, Error> {
        let Some(value) = self.state.kv_get(&self.full_key(key)?) else {
            return Err(Error::Precondition(format!(
                "`{0}` has no key `{1}`; see `aedile plugin keys list {0}`",
                self.plugin,
                key.escape_debug()
            )));
        };
        Ok(KeyValue {
            key: key.to_owned(),
            text: String::from_utf8(value.to_vec()).ok(),
            value: value.to_vec(),
        })
    }

    fn full_key(&self, key: &str) -> Result<String, Error> {
        let prefix = &self.prefix;
        let full = format!("{prefix}{key}");
        if key.is_empty() || full.len() > MAX_KEY_BYTES {
            let most = MAX_KEY_BYTES - prefix.len();
            return Err(Error::Invalid(format!("a key must have 1 to {most} bytes")));
        }
        if key.starts_with(PLUGIN_KEYS) && self.state.kv_get(&full).is_none() {
            let text = format!("keys are relative to `{prefix}`; omit that prefix");
            return Err(Error::Invalid(text));
        }
        Ok(full)
    }

    /// Refuses a write that would grow the keys beyond the plugin's `kv-bytes` limit.
    fn check_size(&self, key: &str, value: &[u8], nodes: &[NodeRecord]) -> Result<(), Error> {
        if value.len() > MAX_VALUE_BYTES {
            let most = format::bytes(MAX_VALUE_BYTES as u64);
            return Err(Error::Invalid(format!("a value can have at most {most}")));
        }
        let limit = match aedile_control::Versions::of(self.state, self.plugin, None).live {
            Some(live) => live.record.spec.limits.kv_bytes,
            None => nodes
                .iter()
                .find_map(|node| rollout::loaded(node, self.plugin)?.limits.kv_bytes),
        };
        let limit = limit.unwrap_or(aedile_engine::Limits::default().kv_bytes);
        let others = self
            .state
            .kv_scan(&self.prefix, None)
            .filter(|(other, _)| *other != key);
        let others: usize = others.map(|(key, value)| key.len() + value.len()).sum();
        let total = (others + key.len() + value.len()) as u64;
        let grows = self
            .state
            .kv_get(key)
            .is_none_or(|old| old.len() < value.len());
        if grows && total > limit {
            return Err(Error::Precondition(format!(
                "the keys of `{}` would take {total} bytes, over its limit of {limit}; delete keys \
                 or raise the limit `kv-bytes`",
                self.plugin
            )));
        }
        Ok(())
    }

    /// The command for a change; `None` if it would change nothing.
    fn command(&self, change: KeyChange, nodes: &[NodeRecord]) -> Result<Option<Command>, Error> {
        self.require_job(nodes)?;
        Ok(match change {
            KeyChange::Set(key, value) => {
                let key = self.full_key(&key)?;
                self.check_size(&key, &value, nodes)?;
                if self.state.kv_get(&key) == Some(&value) {
                    return Ok(None);
                }
                Some(Command::PutKv { key, value })
            }
            KeyChange::Delete(key) => {
                self.get(&key)?;
                let key = self.full_key(&key)?;
                Some(Command::DeleteKv { key })
            }
            KeyChange::SetVersion(version) => {
                if state_version(self.state, self.plugin) == version {
                    return Ok(None);
                }
                Some(put_state_version(self.plugin, version))
            }
        })
    }
}

/// Writes a change. A tick that is in progress does not see it and may overwrite it, so disable the
/// plugin first.
///
/// # Errors
/// The plugin is unknown, the change is invalid or exceeds a limit, or the database fails.
pub async fn change(log: &Log, plugin: &str, change: KeyChange) -> Result<Outcome, Error> {
    let nodes = local::live_nodes(log).await?;
    let view = log.catch_up(rollout::CATCH_UP_TIMEOUT).await?;
    let Some(command) = Keys::new(&view.state, plugin)?.command(change, &nodes)? else {
        return Ok(Outcome::Unchanged);
    };
    let mut commands = vec![command];
    if Mode::of(&view.state).reloads_after_lost_rows() {
        let now = log.database_now().await?.0;
        commands.extend(mark_edit(&view.state, plugin, now, nonce(log.clock())));
    }
    write_keys(log, commands).await?;
    Ok(Outcome::Written)
}
