//! Parses a jobs file: an optional group, and a `[[job]]` for each job, which is a settings file with a
//! name and, optionally, a module.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use aedile_builtins::{find_job, jobs};
use aedile_control as control;
use aedile_control::{JobSpec, Record, check_scope, instance_of, is_job_name, module_of};
use aedile_engine::Grant;
use aedile_runtime::source::{SETTINGS_KEYS, SettingsError, check_keys, settings_of, warnings_of};
use toml::de::{DeTable, DeValue};
use toml::{Table, Value};

use super::Mistake;
use super::lines::{KeyLines, LineIndex, decode};
use crate::change::module::Location;
use crate::change::settings::MIN_INTERVAL_MS;
use crate::{ErrorKind, FileSettings, check_name};

const GROUP: &str = "group";
const JOB: &str = "job";
const OWN_KEYS: [&str; 2] = ["name", "module"];
pub(super) const MAX_JOBS: usize = 10_000;

/// The entries of a jobs file.
#[derive(Clone, Debug)]
pub struct JobsFile {
    /// The name under which its jobs are applied.
    pub group: Option<String>,
    /// Its jobs, in order. No two have the same name.
    pub entries: Vec<JobEntry>,
}

/// One `[[job]]`.
#[derive(Clone, Debug)]
pub struct JobEntry {
    /// The plugin's name.
    pub name: String,
    /// A path or an `oci://` reference; `None` for a built-in job.
    pub module: Option<String>,
    pub(super) settings: JobSpec,
    pub(super) warnings: Vec<String>,
    pub(super) lines: KeyLines,
}

impl JobsFile {
    /// The size of the largest file.
    pub const MAX_BYTES: usize = 4 << 20;

    /// Parses a file.
    ///
    /// # Errors
    /// The first mistake of each entry, or the one that makes the file unreadable.
    pub fn parse(bytes: &[u8]) -> Result<Self, Vec<Mistake>> {
        let unreadable = |(line, message)| vec![Mistake::new(line, None, message)];
        let Document { group, tables } = Document::parse(bytes).map_err(unreadable)?;
        let (mut entries, mut mistakes) = (Vec::new(), Vec::new());
        let mut first_lines = BTreeMap::new();
        for (table, lines) in tables {
            let name = table.get("name").and_then(Value::as_str);
            let name = name.filter(|name| check_name(name).is_ok());
            let line = lines.line("name");
            if let Some(first) = name.and_then(|name| first_lines.insert(name.to_owned(), line)) {
                let message = format!("the job in line {first} has the same name");
                mistakes.push(Mistake::new(line, name, message));
                continue;
            }
            match JobEntry::parse(&table, lines.clone()) {
                Ok(entry) => entries.push(entry),
                Err(error) => mistakes.push(Mistake::new(lines.line(key_of(&error)), name, error)),
            }
        }
        if mistakes.is_empty() {
            Ok(Self { group, entries })
        } else {
            Err(mistakes)
        }
    }
}

/// A file that is valid TOML, and has the right keys at its top level.
#[derive(Default)]
struct Document {
    group: Option<String>,
    tables: Vec<(Table, KeyLines)>,
}

impl Document {
    /// An error has a line and a message.
    fn parse(bytes: &[u8]) -> Result<Self, (usize, String)> {
        if bytes.len() > JobsFile::MAX_BYTES {
            let limit = JobsFile::MAX_BYTES >> 20;
            return Err((1, format!("the file is larger than {limit} MiB")));
        }
        let text = decode(bytes).map_err(|(line, reason)| (line, reason.to_owned()))?;
        let index = LineIndex::new(&text);
        let syntax = |error| syntax_error(&error, &text, &index);
        let (mut document, mut lines) = (Self::default(), Vec::new());
        for (key, value) in DeTable::parse(&text).map_err(syntax)?.get_ref() {
            let fault = |message: String| (index.line(key.span().start), message);
            match (&**key.get_ref(), value.get_ref()) {
                (GROUP, DeValue::String(name)) => {
                    check_group(name).map_err(fault)?;
                    document.group = Some(name.to_string());
                }
                (GROUP, _) => {
                    return Err(fault(
                        "`group` must be a string: group = \"NAME\"".to_owned(),
                    ));
                }
                (JOB, DeValue::Array(items)) if items.len() > MAX_JOBS => {
                    return Err(fault(format!("the file has more than {MAX_JOBS} jobs")));
                }
                (JOB, DeValue::Array(items))
                    if items.iter().all(|item| item.get_ref().is_table()) =>
                {
                    lines.extend(items.iter().map(|item| KeyLines::of(item, &index)));
                }
                (JOB, _) => {
                    return Err(fault(
                        "start each job with [[job]], in two brackets".to_owned(),
                    ));
                }
                (other, _) => {
                    return Err(fault(format!(
                        "unknown key `{}`; only `group` comes before the jobs. Start each job with \
                         [[job]], and its tables with [job.schedule] or [job.config]",
                        other.escape_debug()
                    )));
                }
            }
        }
        let mut values: Table = text.parse().map_err(syntax)?;
        if let Some(Value::Array(items)) = values.remove(JOB) {
            let tables = items.into_iter().filter_map(|item| match item {
                Value::Table(table) => Some(table),
                _ => None,
            });
            document.tables = tables.zip(lines).collect();
        }
        Ok(document)
    }
}

/// The line and the message. The parser's own text quotes the line, which may have a secret.
fn syntax_error(error: &toml::de::Error, text: &str, index: &LineIndex) -> (usize, String) {
    let at = error.span().map_or(0, |span| span.start);
    let message = format!("not valid TOML: {}{}", error.message(), hint(text, at));
    (index.line(at), message)
}

/// Checks the name of a group.
pub(super) fn check_group(name: &str) -> Result<(), String> {
    if control::is_name(name) {
        return Ok(());
    }
    Err(format!(
        "`{}` is not a valid group name: use 1 to 64 characters of a-z, 0-9 and `-`, beginning \
         with a letter{}",
        name.escape_debug(),
        respelling(&name.replace('.', "-"), control::is_name)
    ))
}

/// Suggests the spelling of a name that would be valid, if there is an obvious one.
fn respelling(name: &str, is_valid: fn(&str) -> bool) -> String {
    let plain = name.to_ascii_lowercase().replace(['_', ' '], "-");
    let plain = plain.trim_matches('-');
    if is_valid(plain) {
        format!("; write \"{plain}\"")
    } else {
        String::new()
    }
}

/// Names a character that word processors and web pages put in, if the line at `offset` has one.
fn hint(text: &str, offset: usize) -> &'static str {
    let before = &text[..text.floor_char_boundary(offset)];
    let start = before.rfind('\n').map_or(0, |end| end + 1);
    let line = text[start..].lines().next().unwrap_or_default();
    if line.contains(['“', '”', '„', '‘', '’']) {
        "; use straight quotes, not typographic ones"
    } else if line.contains(['\u{a0}', '\u{200b}', '\u{feff}']) {
        "; the line has a non-breaking or an invisible space"
    } else {
        ""
    }
}

impl JobEntry {
    fn parse(table: &Table, lines: KeyLines) -> Result<Self, SettingsError> {
        if table.contains_key(GROUP) {
            return Err(invalid(
                GROUP,
                "it is the file's; move it above the first [[job]]",
            ));
        }
        check_keys(table, "", &[&OWN_KEYS[..], &SETTINGS_KEYS].concat())?;
        let name = text(table, "name")?.ok_or_else(|| invalid("name", "every job needs one"))?;
        let misspelt = |error| invalid("name", format!("{error}{}", respelling(name, is_job_name)));
        check_name(name).map_err(misspelt)?;
        let module = text(table, "module")?;
        let location = match module {
            Some(_) => Location::Store,
            None => check_builtin(name).map(|()| Location::Binary)?,
        };
        let mut settings = settings_of(table, location.default_run_limits(name))?;
        for permissions in [&mut settings.grants, &mut settings.kv_prefixes] {
            permissions.sort();
            permissions.dedup();
        }
        let shortest = Duration::from_millis(MIN_INTERVAL_MS);
        if settings
            .schedule
            .interval()
            .is_some_and(|interval| interval < shortest)
        {
            let reason = format!("must be at least {MIN_INTERVAL_MS}ms");
            return Err(invalid("schedule.interval", reason));
        }
        for grant in &settings.grants {
            grant
                .parse::<Grant>()
                .map_err(|error| invalid("grants", error))?;
            check_scope(grant).map_err(|reason| invalid("grants", reason))?;
        }
        Ok(Self {
            name: name.to_owned(),
            module: module.map(str::to_owned),
            settings,
            warnings: warnings_of(table),
            lines,
        })
    }

    /// Its settings and the permissions that it lists, without its module.
    pub(super) fn record(&self) -> Record {
        control::builtin_record(self.settings.clone(), self.settings.grants.clone())
    }

    pub(super) fn file_settings(&self) -> FileSettings {
        FileSettings::new(Path::new(&self.name), self.settings.clone(), true)
    }

    /// What the entries with the same module have in common.
    pub(super) fn module_key(&self) -> String {
        match &self.module {
            Some(module) => format!("module {module}"),
            None => module_of(&self.name).to_owned(),
        }
    }

    /// A mistake in the line of `key`.
    pub fn mistake(&self, key: &str, kind: ErrorKind, message: String) -> Mistake {
        Mistake {
            kind,
            ..Mistake::new(self.lines.line(key), Some(&self.name), message)
        }
    }
}

fn check_builtin(name: &str) -> Result<(), SettingsError> {
    let module = module_of(name);
    let reason = match (find_job(module), instance_of(name)) {
        (Some(_), Some(_)) => return Ok(()),
        (Some(_), None) => format!("a built-in job needs a suffix, as in \"{module}.nightly\""),
        (None, _) => {
            let forms: Vec<_> = jobs()
                .iter()
                .map(|job| format!("{}.NAME", job.name))
                .collect();
            format!(
                "`{module}` is not a built-in job; use one of {}, or add `module`",
                forms.join(", ")
            )
        }
    };
    Err(invalid("name", reason))
}

fn text<'a>(table: &'a Table, key: &str) -> Result<Option<&'a str>, SettingsError> {
    match table.get(key) {
        None => Ok(None),
        Some(Value::String(text)) if !text.is_empty() => Ok(Some(text)),
        Some(_) => Err(invalid(key, "must be a string that is not empty")),
    }
}

fn invalid(key: &str, reason: impl ToString) -> SettingsError {
    SettingsError::Value {
        key: key.to_owned(),
        reason: reason.to_string(),
    }
}

fn key_of(error: &SettingsError) -> &str {
    match error {
        SettingsError::UnknownKey { key, .. } | SettingsError::Value { key, .. } => key,
        SettingsError::Syntax(_) => "name",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const FILE: &str = "\
# Größe
[[job]]
name = \"sql.totals\"
schedule = { cron = \"0 3 * * *\" }
[job.config]
database = \"app\"
statements = [
  \"DELETE FROM a\",
  '''INSERT INTO a
  SELECT 'é' ''',
]

[[job]]
name = \"rollup\"
module = \"rollup.wasm\"
grants = [\"sql.query\"]
";

    fn lines_of(bytes: &[u8]) -> Vec<usize> {
        let mistakes = JobsFile::parse(bytes).expect_err("a mistake");
        mistakes.iter().map(|mistake| mistake.line).collect()
    }

    #[test]
    fn every_usual_encoding_gives_the_same_jobs_and_lines() {
        let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
        for bytes in [
            FILE.into(),
            FILE.replace('\n', "\r").into(),
            windows.clone().into(),
            windows
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect::<Vec<_>>(),
            windows
                .encode_utf16()
                .flat_map(u16::to_be_bytes)
                .collect::<Vec<_>>(),
        ] {
            let entries = JobsFile::parse(&bytes).expect("valid").entries;
            let statements = json!(["DELETE FROM a", "INSERT INTO a\n  SELECT 'é' "]);
            assert_eq!(entries[0].settings.config["statements"], statements);
            assert_eq!(entries[1].lines.line("module"), 15);
        }
        assert_eq!(lines_of(b"[[job]]\r\nname = \"\xe9\""), [2]);
        assert_eq!(lines_of(b"[\0[\0j\0"), [1]);
        assert!(
            JobsFile::parse(b"# none yet")
                .expect("valid")
                .entries
                .is_empty()
        );
    }

    #[test]
    fn a_built_in_job_has_three_attempts_unless_it_says_otherwise() {
        for (keys, expected) in [
            ("", Some(3)),
            ("schedule.attempts = 5", Some(5)),
            ("schedule.attempts = \"none\"", None),
            ("schedule.on-demand = true", None),
            ("module = \"http.wasm\"", None),
        ] {
            let text = format!("[[job]]\nname = \"http.a\"\n{keys}");
            let file = JobsFile::parse(text.as_bytes()).expect(keys);
            assert_eq!(
                file.entries[0].settings.run_limits.attempts, expected,
                "{keys}"
            );
        }
    }

    #[test]
    fn each_mistake_has_its_line() {
        for (old, new, expected) in [
            ("# Größe", "version = 1", &[1][..]),
            ("# Größe", "group = 1", &[1]),
            ("# Größe", "\ngroup = ''", &[2]),
            ("# Größe", "[group]", &[1]),
            ("module =", "group = 'a'\nmodule =", &[15]),
            ("[job.config]", "[config]", &[5]),
            ("sql.totals", "sql", &[3]),
            ("sql.totals", "squeal.totals", &[3]),
            ("sql.totals", "sql.Totals", &[3]),
            ("\"sql.totals\"", "“sql.totals”", &[3]),
            ("\"rollup\"", "\"sql.totals\"", &[14]),
            ("name = \"rollup\"", "", &[13]),
            ("name =", "nam =", &[3, 14]),
            ("0 3 * * *", "often", &[4]),
            ("cron = \"0 3 * * *\"", "interval = \"0s\"", &[4]),
            ("cron =", "attempts = 0, cron =", &[4]),
            ("\"rollup.wasm\"", "1", &[15]),
            ("sql.query", "sql.read", &[16]),
            ("sql.query", "records.append", &[16]),
        ] {
            assert_eq!(
                lines_of(FILE.replace(old, new).as_bytes()),
                expected,
                "{new}"
            );
        }
        assert_eq!(lines_of(b"\n[job]\nname = \"sql.a\""), [2]);
        assert_eq!(lines_of(&vec![b' '; JobsFile::MAX_BYTES + 1]), [1]);
        assert_eq!(
            lines_of(format!("job = {}", "[".repeat(100_000)).as_bytes()),
            [1]
        );
    }

    #[test]
    fn an_invalid_name_gets_the_spelling_that_would_work() {
        for (text, expected) in [
            ("group = 'Team_A.jobs'", "\"team-a-jobs\""),
            ("[[job]]\nname = 'sql.Daily_totals'", "\"sql.daily-totals\""),
        ] {
            let mistakes = JobsFile::parse(text.as_bytes()).expect_err(text);
            assert!(mistakes[0].message.ends_with(expected), "{mistakes:?}");
        }
    }

    #[test]
    fn a_syntax_error_does_not_quote_its_line() {
        let mistakes = JobsFile::parse(b"token = \"s3cret").expect_err("no closing quote");
        assert!(!mistakes[0].message.contains("s3cret"));
    }

    #[test]
    fn a_message_about_the_configuration_gets_the_line_of_its_key() {
        let entries = JobsFile::parse(FILE.as_bytes()).expect("valid").entries;
        let blamed =
            |entry: &JobEntry, text| entry.lines.blamed_by(text, &entry.settings.config_value());
        for (message, line) in [
            ("the database `app` is not listed", 6),
            ("`database` is empty, unlike `statements`", 6),
            ("/statements/0: want string", 8),
            ("statement 2: no such table", 9),
            ("something else", 5),
        ] {
            assert_eq!(blamed(&entries[0], message), line, "{message}");
        }
        assert_eq!(blamed(&entries[1], "it trapped"), 14);
    }
}
