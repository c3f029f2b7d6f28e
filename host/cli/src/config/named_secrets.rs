//! The secrets that plugins may read: `[secrets.NAME]` and `AEDILE_SECRETS_NAME_KEY`.

use aedile_engine::credentials::MASK;
use aedile_outbound::SecretEntry;

use super::tables::{PLUGINS, Section, Table, reason_of};
use super::{Config, ConfigError, path};

const SECTION: Section = Section::Secrets;
const FILE: &str = "file";
const ENV: &str = "env";
pub(super) const KEYS: &[&str] = &[FILE, ENV, PLUGINS];

impl Config {
    /// The validated entries. Reads no file.
    pub(crate) fn secret_entries(&self) -> Result<Vec<SecretEntry>, ConfigError> {
        let tables = self.tables.of(SECTION);
        tables
            .filter_map(|(name, table)| self.secret_entry(name, table).transpose())
            .collect()
    }

    /// A table without a source has no entry, and stops no node.
    fn secret_entry(&self, name: &str, table: &Table) -> Result<Option<SecretEntry>, ConfigError> {
        let place = |key: &str| SECTION.place(name, key, &table[key].1);
        let invalid = |key: &str, reason| ConfigError::Value {
            place: place(key),
            reason,
        };
        let text = |key: &str| table.get(key).map(|(text, _)| text.trim());
        let entry = match (text(FILE), text(ENV)) {
            (Some(file), None) => path::expand_home(file)
                .and_then(|path| SecretEntry::file(name, path).map_err(reason_of))
                .map_err(|reason| invalid(FILE, reason))?,
            (None, Some(variable)) => {
                SecretEntry::env(name, variable).map_err(|error| invalid(ENV, reason_of(error)))?
            }
            (Some(_), Some(_)) => {
                let reason = format!("a secret has one source; remove this or {}", place(FILE));
                return Err(invalid(ENV, reason));
            }
            (None, None) => return Ok(None),
        };
        let entry = entry
            .with_plugins(text(PLUGINS).unwrap_or_default())
            .map_err(|error| invalid(PLUGINS, reason_of(error)))?;
        Ok(Some(entry.with_variables(&self.variables.0)))
    }

    /// Each key of the valid entries with its source. The name of a file or a variable is hidden,
    /// because it may be the secret by mistake.
    pub(crate) fn describe_secrets(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (name, table) in self.tables.of(SECTION) {
            let Ok(Some(_)) = self.secret_entry(name, table) else {
                continue;
            };
            for (&key, (text, source)) in table {
                let value = if key == PLUGINS { text } else { MASK };
                lines.push(format!("secrets.{name}.{key} = {value} ({source})"));
            }
        }
        lines
    }

    /// The keys that entries lack.
    pub(crate) fn secret_warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        // A file that this user cannot read may have them.
        if !self.unread.is_empty() {
            return warnings;
        }
        for (name, table) in self.tables.of(SECTION) {
            for choices in [&[FILE, ENV][..], &[PLUGINS]] {
                if !choices.iter().any(|key| table.contains_key(key)) {
                    warnings.push(format!(
                        "no job can read the secret `{name}`: add `{}` to [secrets.{name}], or set {}",
                        choices.join("` or `"),
                        SECTION.variable(name, choices[0])
                    ));
                }
            }
        }
        warnings
    }
}
