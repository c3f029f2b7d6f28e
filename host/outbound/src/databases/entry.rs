//! The settings of one database.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aedile_app_db::{Options, PoolMode, Trust};
use aedile_control::node::pattern::JobPattern;
use aedile_control::{RuntimeError, is_name};
use aedile_engine::value;

use super::address::parse_url;
use crate::secret_source::{Rotating, Source};

const HOUR: Duration = Duration::from_hours(1);
const CENTURY: Duration = Duration::from_hours(876_600);

/// The settings of one database, as in the table `[databases.NAME]` of `aedile.toml`.
///
/// Errors quote no value, because any may be a URL by mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseEntry {
    pub(super) name: String,
    pub(super) url: Source,
    pub(super) plugins: BTreeSet<JobPattern>,
    pub(super) options: Options,
}

impl DatabaseEntry {
    /// The keys that [`Self::with`] accepts.
    pub const KEYS: &[&str] = &[
        "url",
        "plugins",
        "trusted",
        "max-connections",
        "lock-timeout",
        "idle-transaction-timeout",
        "key-retention",
        "pool-mode",
    ];

    /// A database that no plugin may use yet. `url` is `env:VARIABLE`, `file:PATH` or the URL itself.
    /// The first two are read for each connection, not here.
    ///
    /// # Errors
    /// The name or the URL is malformed.
    pub fn new(name: &str, url: &str) -> Result<Self, RuntimeError> {
        if !is_name(name) {
            let reason =
                "a database's name has 1 to 64 of a-z, 0-9 and `-`, and starts with a letter";
            return Err(invalid("databases", reason.to_owned()));
        }
        Ok(Self {
            name: name.to_owned(),
            url: source(url).map_err(|reason| invalid("url", reason))?,
            plugins: BTreeSet::new(),
            options: Options::default(),
        })
    }

    /// Sets one of [`Self::KEYS`]. `plugins` takes names and `NAME.*`, separated by commas.
    ///
    /// # Errors
    /// The key is unknown, or the value is malformed or out of range.
    pub fn with(mut self, key: &str, value: &str) -> Result<Self, RuntimeError> {
        let option = Self::KEYS.iter().copied().find(|known| *known == key);
        match self.set(key, value.trim()) {
            Ok(()) => Ok(self),
            Err(reason) => Err(invalid(option.unwrap_or("databases"), reason)),
        }
    }

    /// Takes `env:VARIABLE` from `variables`, unless the process environment sets it.
    #[must_use]
    pub fn with_variables(mut self, variables: &BTreeMap<String, String>) -> Self {
        self.url.fall_back_to(variables);
        self
    }

    pub(super) fn lists(&self, plugin: &str) -> bool {
        self.plugins.iter().any(|pattern| pattern.matches(plugin))
    }

    fn set(&mut self, key: &str, text: &str) -> Result<(), String> {
        let options = &mut self.options;
        let timeout = || duration(text, Duration::from_millis(1), HOUR);
        match key {
            "url" => self.url = source(text)?,
            "plugins" => self.plugins = JobPattern::parse_list(text)?,
            "trusted" => {
                options.trust = match value::boolean(text) {
                    Ok(true) => Trust::Trusted,
                    Ok(false) => Trust::Restricted,
                    Err(_) => return Err("expected true or false".to_owned()),
                }
            }
            "max-connections" => {
                let count = text.parse().ok().filter(|count| (1..=100).contains(count));
                options.max_connections = count.ok_or("expected an integer from 1 to 100")?;
            }
            "lock-timeout" => options.set_lock_timeout(timeout()?),
            "idle-transaction-timeout" => options.set_idle_transaction_timeout(timeout()?),
            "key-retention" => options.key_retention = duration(text, HOUR, CENTURY)?,
            "pool-mode" => {
                options.pool_mode = match text.to_ascii_lowercase().as_str() {
                    "transaction" => PoolMode::Transaction,
                    "session" => PoolMode::Session,
                    _ => return Err("expected transaction or session".to_owned()),
                }
            }
            _ => return Err(format!("valid keys are {}", Self::KEYS.join(", "))),
        }
        Ok(())
    }
}

fn invalid(option: &'static str, reason: String) -> RuntimeError {
    RuntimeError::Option { option, reason }
}

fn source(text: &str) -> Result<Source, String> {
    if let Some(source) = Source::parse(text) {
        return Ok(source);
    }
    let literal = Rotating::new(Source::Literal(text.to_owned()));
    match literal.read("url", parse_url) {
        Ok(_) => Ok(literal.source),
        Err(reason) => Err(format!(
            "not env:VARIABLE, file:PATH or a valid URL: {reason}"
        )),
    }
}

fn duration(text: &str, least: Duration, most: Duration) -> Result<Duration, String> {
    match value::duration(text) {
        Ok(duration) if (least..=most).contains(&duration) => Ok(duration),
        _ => {
            let [least, most] = [least, most].map(humantime::format_duration);
            Err(format!(
                "expected a duration with a unit, from {least} to {most}"
            ))
        }
    }
}
