//! Settings that come in named tables: `[SECTION.NAME]` and `AEDILE_SECTION_NAME_KEY`.

use std::collections::BTreeMap;
use std::fmt;

use aedile_control::{RuntimeError, nearest};
use aedile_outbound::{DatabaseEntry, check_secret_name};

use super::{ConfigError, Source, databases, named_secrets};

/// The key that lists the plugins which may use an entry.
pub(super) const PLUGINS: &str = "plugins";

/// A kind of table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Section {
    Databases,
    Secrets,
}

impl Section {
    const ALL: [Self; 2] = [Self::Databases, Self::Secrets];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Databases => "databases",
            Self::Secrets => "secrets",
        }
    }

    pub(super) fn keys(self) -> &'static [&'static str] {
        match self {
            Self::Databases => DatabaseEntry::KEYS,
            Self::Secrets => named_secrets::KEYS,
        }
    }

    /// The key to show in a hint.
    pub(super) fn main_key(self) -> &'static str {
        self.keys()[0]
    }

    pub(super) fn check_name(self, name: &str) -> Result<(), String> {
        match self {
            Self::Databases => databases::default_entry(name).map(drop),
            Self::Secrets => check_secret_name(name),
        }
    }

    /// The variable or file position to name in a message about a key.
    pub(super) fn place(self, name: &str, key: &str, source: &Source) -> String {
        match source {
            Source::Env => self.variable(name, key),
            _ => format!("{source}: `{}.{name}.{key}`", self.name()),
        }
    }

    pub(super) fn variable(self, name: &str, key: &str) -> String {
        format!("{}{name}_{key}", self.prefix())
            .to_uppercase()
            .replace('-', "_")
    }

    fn prefix(self) -> String {
        format!("AEDILE_{}_", self.name().to_uppercase())
    }

    fn resembled_setting(self, variable: &str) -> Option<(String, &'static str)> {
        // Longer than any valid variable. Trying every split takes quadratic time.
        const MAX_BYTES: usize = 256;
        if variable.len() > MAX_BYTES {
            return None;
        }
        let words = variable.to_lowercase().replace('_', "-");
        let (section, rest) = words.strip_prefix("aedile-")?.split_once('-')?;
        nearest(section, [self.name()])?;
        let splits = rest
            .match_indices('-')
            .map(|(at, _)| (&rest[..at], &rest[at + 1..]));
        let (_, name, key) = splits
            .filter(|(name, _)| self.check_name(name).is_ok())
            .filter_map(|(name, given)| {
                let key = nearest(given, self.keys().iter().copied())?;
                Some((strsim::damerau_levenshtein(given, key), name, key))
            })
            .min()?;
        Some((name.to_owned(), key))
    }
}

/// One entry's unparsed values and their sources, by key.
pub(super) type Table = BTreeMap<&'static str, (String, Source)>;

/// The tables of all sections. `Debug` shows only their names.
#[derive(Clone, Default)]
pub(super) struct Tables(BTreeMap<(Section, String), Table>);

impl Tables {
    /// The values in the process environment. An empty variable counts as unset.
    pub(super) fn from_environment() -> Result<Self, ConfigError> {
        let mut tables = Self::default();
        for (variable, value) in std::env::vars_os().filter(|(_, value)| !value.is_empty()) {
            if let Some((section, name, key)) = variable.to_str().and_then(parse_variable) {
                let text = value.into_string().map_err(|_| ConfigError::Value {
                    place: section.variable(&name, key),
                    reason: "the value is not UTF-8".to_owned(),
                })?;
                tables
                    .table(section, &name)
                    .insert(key, (text, Source::Env));
            }
        }
        Ok(tables)
    }

    /// An entry's table, which is added if need be.
    pub(super) fn table(&mut self, section: Section, name: &str) -> &mut Table {
        self.0.entry((section, name.to_owned())).or_default()
    }

    /// The tables of one section, by name.
    pub(super) fn of(&self, section: Section) -> impl Iterator<Item = (&String, &Table)> {
        let own = self.0.iter().filter(move |((own, _), _)| *own == section);
        own.map(|((_, name), table)| (name, table))
    }

    /// Overrides single keys, so that a URL from the environment can complete a file's table.
    pub(super) fn extend(&mut self, other: Self) {
        for ((section, name), table) in other.0 {
            self.table(section, &name).extend(table);
        }
    }
}

impl fmt::Debug for Tables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The section, entry and key that a variable sets.
pub(super) fn parse_variable(text: &str) -> Option<(Section, String, &'static str)> {
    Section::ALL.into_iter().find_map(|section| {
        let (name, key) = section.resembled_setting(text)?;
        (section.variable(&name, key) == text).then_some((section, name, key))
    })
}

/// The variable that `text` is, or is probably meant to be.
pub(super) fn nearest_variable(text: &str) -> Option<String> {
    Section::ALL
        .into_iter()
        .find_map(|section| match section.resembled_setting(text) {
            Some((name, key)) => Some(section.variable(&name, key)),
            None => text
                .starts_with(&section.prefix())
                .then(|| section.variable("name", section.main_key())),
        })
}

/// Why an entry refuses a value, without the name of the key.
pub(super) fn reason_of(error: RuntimeError) -> String {
    match error {
        RuntimeError::Option { reason, .. } => reason,
        other => other.to_string(),
    }
}
