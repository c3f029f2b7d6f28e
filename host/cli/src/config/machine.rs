//! The system service's configuration and credentials. Other commands on the same machine
//! use them when no other configuration file applies.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::tables::{self, Tables};
use super::{Source, file, meant_variable};
use crate::{secrets, settings};

/// The default directory, overridden by [`FOLDER_VARIABLE`].
const FOLDER: &str = "/etc/aedile";
/// The variable that systemd sets from `ConfigurationDirectory=`.
pub(crate) const FOLDER_VARIABLE: &str = "CONFIGURATION_DIRECTORY";
/// The environment file that holds the service's secrets.
const CREDENTIALS: &str = "credentials";

/// The settings found in the service's files.
#[derive(Debug, Default)]
pub(super) struct ServiceFiles {
    /// The configuration file, if it exists and is readable.
    pub(super) file: Option<PathBuf>,
    /// Values from the credentials file, by setting name.
    pub(super) values: BTreeMap<&'static str, (String, Source)>,
    /// The credentials file, which need not exist.
    pub(super) credentials: Option<PathBuf>,
    /// Its values for the databases and secrets that plugins may use.
    pub(super) tables: Tables,
    /// The other variables, such as `AWS_*` and `PICO_*`.
    pub(super) variables: Variables,
    /// A message for each file that exists but cannot be read.
    pub(super) unread: Vec<String>,
    /// A message for each line of the credentials file that has no effect.
    pub(super) warnings: Vec<String>,
}

/// Environment variables. `Debug` shows only their names.
#[derive(Clone, Default)]
pub(super) struct Variables(pub(super) BTreeMap<String, String>);

impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl ServiceFiles {
    /// Reads whichever of the files exist.
    pub(super) fn read() -> Self {
        let folder = std::env::var_os(FOLDER_VARIABLE)
            .and_then(|folders| std::env::split_paths(&folders).next())
            .filter(|folder| !folder.as_os_str().is_empty());
        Self::of(&folder.unwrap_or_else(|| FOLDER.into()))
    }

    fn of(folder: &Path) -> Self {
        let mut machine = Self::default();
        let path = folder.join(file::DEFAULT);
        machine.file = machine.optional(&path, File::open(&path)).map(|_| path);
        let path = folder.join(CREDENTIALS);
        if let Some(text) = machine.optional(&path, aedile_supply::file::read_text(&path)) {
            machine.read_credentials(&path, &text);
        }
        machine.credentials = Some(path);
        machine
    }

    /// Unwraps the result of reading an optional file, recording any error except "not
    /// found".
    fn optional<T>(&mut self, path: &Path, read: io::Result<T>) -> Option<T> {
        match read {
            Ok(read) => Some(read),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                let text = format!("{} cannot be read: {error}", path.display());
                self.unread.push(text);
                None
            }
        }
    }

    fn read_credentials(&mut self, path: &Path, text: &str) {
        let others = &mut self.variables.0;
        for (line, text) in (1..).zip(text.lines()) {
            if let Some(reason) = ignored(text) {
                let place = format!("{}:{line}", path.display());
                self.warnings
                    .push(format!("{place}: this line is ignored: {reason}"));
                continue;
            }
            // An empty variable counts as one that is not set.
            let Some((name, value)) = variable(text).filter(|(_, value)| !value.is_empty()) else {
                continue;
            };
            let path = path.to_owned();
            let source = Source::File { path, line };
            if let Some(setting) = settings::ALL.iter().find(|setting| setting.env == name) {
                self.values.insert(setting.name, (value, source));
            } else if let Some((section, entry, key)) = tables::parse_variable(name) {
                self.tables
                    .table(section, &entry)
                    .insert(key, (value, source));
            } else {
                secrets::register_variable(name, &value);
                others.insert(name.to_owned(), value);
            }
        }
        let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"];
        if !keys.iter().all(|key| others.contains_key(*key)) {
            if let Some(only) = keys.iter().find(|key| others.contains_key(**key)) {
                self.warnings.push(format!(
                    "{}: {only} is ignored: set both {}",
                    path.display(),
                    keys.join(" and ")
                ));
            }
            others.retain(|name, _| !keys.contains(&name.as_str()));
        }
    }
}

/// Why a line has no effect. It never quotes the line, which may hold a secret.
///
/// Accepting what systemd ignores would give commands other settings than the service has.
fn ignored(line: &str) -> Option<String> {
    let line = line.trim();
    if line.is_empty() || line.starts_with(['#', ';']) {
        return None;
    }
    if line.split_whitespace().next() == Some("export") {
        return Some("remove `export`, which systemd does not accept".to_owned());
    }
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let Some((name, _)) = variable(line).filter(|(name, _)| is_name(name)) else {
        return Some("write it as NAME=value".to_owned());
    };
    meant_variable(name).map(|meant| format!("did you mean {meant}?"))
}

/// The variable that a line sets, as systemd reads it in an `EnvironmentFile=`.
fn variable(line: &str) -> Option<(&str, String)> {
    let line = line.trim();
    if line.starts_with(['#', ';']) {
        return None;
    }
    let (name, value) = line.split_once('=')?;
    Some((name.trim_end(), unquoted(value.trim_start())))
}

/// A value without its quotes and backslashes.
fn unquoted(value: &str) -> String {
    let within = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    if let Some(value) = within('\'') {
        return value.to_owned();
    }
    let quoted = within('"');
    let mut unquoted = String::new();
    let mut rest = quoted.unwrap_or(value).chars().peekable();
    while let Some(letter) = rest.next() {
        let escaped = (letter == '\\')
            .then(|| rest.next_if(|next| quoted.is_none() || "\"\\`$".contains(*next)))
            .flatten();
        unquoted.push(escaped.unwrap_or(letter));
    }
    unquoted
}

/// The running build, even if its file on disk has been replaced.
pub(super) fn own_executable() -> Option<std::path::PathBuf> {
    let own = std::path::Path::new("/proc/self/exe");
    if own.exists() {
        Some(own.to_owned())
    } else {
        std::env::current_exe().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_read_as_systemd_reads_it() {
        for (line, name, value) in [
            ("A=b", "A", "b"),
            (" A = b c ", "A", "b c"),
            ("A=postgres://u:p=1#2@h/d", "A", "postgres://u:p=1#2@h/d"),
            (r#"A="b \"c\" \d""#, "A", r#"b "c" \d"#),
            (r"A='b\c'", "A", r"b\c"),
            (r"A=b\\c\d", "A", r"b\cd"),
            ("A='", "A", "'"),
            ("A=", "A", ""),
        ] {
            assert_eq!(variable(line), Some((name, value.to_owned())), "{line}");
        }
        for line in ["", "# A=b", "; A=b", "A"] {
            assert_eq!(variable(line), None, "{line}");
        }
    }

    #[test]
    fn line_without_effect_is_reported_without_its_value() {
        for (text, remedy) in [
            ("export AEDILE_MIN_AGE=hunter2", "credentials:1: this line"),
            ("\nexport\tA=hunter2", "credentials:2: this line"),
            ("AEDILE_MIN_AGE: hunter2", "NAME=value"),
            ("meta-url = hunter2", "NAME=value"),
            ("AEDILE_MINAGE=hunter2", "did you mean AEDILE_MIN_AGE?"),
            ("AWS_SECRET_ACCESS_KEY=hunter2", "set both"),
        ] {
            let mut machine = ServiceFiles::default();
            machine.read_credentials(Path::new("credentials"), text);
            let [warning] = &machine.warnings[..] else {
                panic!("{text}: {:?}", machine.warnings);
            };
            assert!(warning.contains(remedy), "{warning}");
            assert!(!warning.contains("hunter2"), "{warning}");
        }
        for line in ["", "# export A=b", "AEDILE_MIN_AGE=1h", "PGPASSWORD=a b"] {
            assert_eq!(ignored(line), None, "{line}");
        }
    }

    #[test]
    fn incomplete_storage_credentials_are_ignored() {
        let of = |text: &str| {
            let mut machine = ServiceFiles::default();
            machine.read_credentials(Path::new("credentials"), text);
            machine.variables.0
        };
        assert!(of("AWS_ACCESS_KEY_ID=AKIA\n").is_empty());
        let found = of("AWS_ACCESS_KEY_ID=AKIA\nAWS_SECRET_ACCESS_KEY=x/y+z\n");
        assert_eq!(found["AWS_SECRET_ACCESS_KEY"], "x/y+z");
    }
}
