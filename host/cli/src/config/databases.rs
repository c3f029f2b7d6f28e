//! The databases that plugins may use: `[databases.NAME]` and `AEDILE_DATABASES_NAME_KEY`.

use std::collections::BTreeMap;
use std::fmt;

use aedile_engine::value::duration_warning;
use aedile_runtime::internal::database_urls;
use aedile_runtime::{DatabaseAccess, DatabaseEntry, RuntimeError};
use aedile_sql::DatabaseUrl;

use super::{Config, ConfigError, Source, nearest, path};
use crate::secrets;

const PREFIX: &str = "AEDILE_DATABASES_";
const URL: &str = "url";
pub(super) const PLUGINS: &str = "plugins";

/// One database's unparsed values and their sources, by key.
type Table = BTreeMap<&'static str, (String, Source)>;

/// The tables by name. `Debug` shows only the names.
#[derive(Clone, Default)]
pub(super) struct Databases(BTreeMap<String, Table>);

impl Databases {
    /// The values in the process environment. An empty variable counts as unset.
    pub(super) fn from_environment() -> Result<Self, ConfigError> {
        let mut databases = Self::default();
        for (variable, value) in std::env::vars_os().filter(|(_, value)| !value.is_empty()) {
            if let Some((name, key)) = variable.to_str().and_then(parse_variable) {
                let text = value.into_string().map_err(|_| ConfigError::Value {
                    place: place(&name, key, &Source::Env),
                    reason: "the value is not UTF-8".to_owned(),
                })?;
                databases.table(&name).insert(key, (text, Source::Env));
            }
        }
        Ok(databases)
    }

    /// A database's table, which is added if need be.
    pub(super) fn table(&mut self, name: &str) -> &mut Table {
        self.0.entry(name.to_owned()).or_default()
    }

    /// Overrides single keys, so that a URL from the environment can complete a file's table.
    pub(super) fn extend(&mut self, other: Self) {
        for (name, table) in other.0 {
            self.table(&name).extend(table);
        }
    }
}

impl fmt::Debug for Databases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Config {
    /// The databases that plugins may use. [`Config::services`] leaves them out, so that a plugin
    /// test cannot reach them.
    pub(crate) fn databases(&self) -> Result<DatabaseAccess, ConfigError> {
        Ok(DatabaseAccess::new(
            &self.meta_url()?,
            self.database_entries()?,
        ))
    }

    /// The validated entries. Reads no file.
    pub(crate) fn database_entries(&self) -> Result<Vec<DatabaseEntry>, ConfigError> {
        let tables = self.databases.0.iter();
        tables
            .map(|(name, table)| self.database_entry(name, table))
            .collect()
    }

    fn database_entry(&self, name: &str, table: &Table) -> Result<DatabaseEntry, ConfigError> {
        let mut entry = default_entry(name).map_err(|reason| ConfigError::Value {
            place: "[databases]".to_owned(),
            reason,
        })?;
        for (&key, (text, source)) in table {
            let invalid = |reason| ConfigError::Value {
                place: place(name, key, source),
                reason,
            };
            let text = match text.strip_prefix("file:") {
                Some(file) => format!("file:{}", path::expand_home(file).map_err(invalid)?),
                None => text.clone(),
            };
            entry = entry.with(key, &text).map_err(reason_of).map_err(invalid)?;
        }
        Ok(entry.with_variables(&self.variables.0))
    }

    /// The URLs by name. Their passwords are masked in all later output.
    fn readable_urls(&self) -> BTreeMap<String, DatabaseUrl> {
        let urls = database_urls(&self.databases().unwrap_or_default()).into_iter();
        urls.filter_map(|(name, url)| Some((name, url.ok()?)))
            .inspect(|(_, url)| secrets::register_url(&url.expose()))
            .collect()
    }

    /// Each value of the valid entries with its source, and without passwords.
    pub(crate) fn describe_databases(&self) -> Vec<String> {
        let urls = self.readable_urls();
        let mut lines = Vec::new();
        for (name, table) in self.valid_databases() {
            let url = urls
                .get(name)
                .map_or_else(|| "***".to_owned(), ToString::to_string);
            for (&key, (text, source)) in table {
                let value = if key == URL { &url } else { text };
                lines.push(format!("databases.{name}.{key} = {value} ({source})"));
            }
        }
        lines
    }

    /// Values that are missing, or may not do what was intended.
    pub(crate) fn database_warnings(&self) -> Vec<String> {
        let urls = self.readable_urls();
        let mut warnings = Vec::new();
        for (name, table) in self.valid_databases() {
            // A file that this user cannot read may have the key.
            let is_missing = |key: &&str| !table.contains_key(*key) && self.unread.is_empty();
            for key in [URL, PLUGINS].into_iter().filter(is_missing) {
                warnings.push(format!(
                    "no plugin can use the database `{name}`: add `{key}` to [databases.{name}], or set {}",
                    variable(name, key)
                ));
            }
            for (&key, (text, source)) in table {
                let found = match (key, urls.get(name)) {
                    (URL, Some(DatabaseUrl::Postgres(url))) => url.warnings().to_vec(),
                    _ => Vec::from_iter(duration_warning(text)),
                };
                let place = place(name, key, source);
                warnings.extend(found.iter().map(|warning| format!("{place}: {warning}")));
            }
        }
        warnings
    }

    fn valid_databases(&self) -> impl Iterator<Item = (&String, &Table)> {
        let tables = self.databases.0.iter();
        tables.filter(|(name, table)| self.database_entry(name, table).is_ok())
    }
}

/// The entry of an empty table. A missing URL is like an unset variable, and stops no node.
pub(super) fn default_entry(name: &str) -> Result<DatabaseEntry, String> {
    DatabaseEntry::new(name, &format!("env:{}", variable(name, URL))).map_err(reason_of)
}

fn reason_of(error: RuntimeError) -> String {
    match error {
        RuntimeError::Option { reason, .. } => reason,
        other => other.to_string(),
    }
}

pub(super) fn keys() -> impl Iterator<Item = &'static str> {
    DatabaseEntry::KEYS.iter().copied()
}

fn place(name: &str, key: &str, source: &Source) -> String {
    match source {
        Source::Env => variable(name, key),
        _ => format!("{source}: `databases.{name}.{key}`"),
    }
}

fn variable(name: &str, key: &str) -> String {
    format!("{PREFIX}{name}_{key}")
        .to_uppercase()
        .replace('-', "_")
}

/// The database and the key that a variable sets.
pub(super) fn parse_variable(text: &str) -> Option<(String, &'static str)> {
    resembled_setting(text).filter(|(name, key)| variable(name, key) == text)
}

/// The variable that `text` is, or is probably meant to be.
pub(super) fn nearest_variable(text: &str) -> Option<String> {
    match resembled_setting(text) {
        Some((name, key)) => Some(variable(&name, key)),
        None => text.starts_with(PREFIX).then(|| variable("name", URL)),
    }
}

fn resembled_setting(variable: &str) -> Option<(String, &'static str)> {
    let words = variable.to_lowercase().replace('_', "-");
    let (section, rest) = words.strip_prefix("aedile-")?.split_once('-')?;
    nearest(section, ["databases"].into_iter())?;
    let splits = rest
        .match_indices('-')
        .map(|(at, _)| (&rest[..at], &rest[at + 1..]));
    let (_, name, key) = splits
        .filter(|(name, _)| default_entry(name).is_ok())
        .filter_map(|(name, given)| {
            let key = nearest(given, keys())?;
            Some((strsim::damerau_levenshtein(given, key), name, key))
        })
        .min()?;
    Some((name.to_owned(), key))
}
