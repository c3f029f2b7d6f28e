//! The databases that plugins may use: `[databases.NAME]` and `AEDILE_DATABASES_NAME_KEY`.

use std::collections::BTreeMap;

use aedile_connect::DatabaseUrl;
use aedile_engine::value::duration_warning;
use aedile_outbound::{DatabaseAccess, DatabaseEntry, database_urls};

use super::tables::{PLUGINS, Section, Table, reason_of};
use super::{Config, ConfigError, path};
use crate::secrets;

const SECTION: Section = Section::Databases;
const URL: &str = "url";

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
        let tables = self.tables.of(SECTION);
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
                place: SECTION.place(name, key, source),
                reason,
            };
            let text = path::expand_file(text).map_err(invalid)?;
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
                    "no job can use the database `{name}`: add `{key}` to [databases.{name}], or set {}",
                    SECTION.variable(name, key)
                ));
            }
            for (&key, (text, source)) in table {
                let found = match (key, urls.get(name)) {
                    (URL, Some(url)) => aedile_connect::url_warnings(url),
                    _ => Vec::from_iter(duration_warning(text)),
                };
                let place = SECTION.place(name, key, source);
                warnings.extend(found.iter().map(|warning| format!("{place}: {warning}")));
            }
        }
        warnings
    }

    fn valid_databases(&self) -> impl Iterator<Item = (&String, &Table)> {
        let tables = self.tables.of(SECTION);
        tables.filter(|(name, table)| self.database_entry(name, table).is_ok())
    }
}

/// The entry of an empty table. A missing URL is like an unset variable, and stops no node.
pub(super) fn default_entry(name: &str) -> Result<DatabaseEntry, String> {
    DatabaseEntry::new(name, &format!("env:{}", SECTION.variable(name, URL))).map_err(reason_of)
}
