//! Parses `aedile.toml`, keeping each key's position so that errors name the file and line.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use aedile_control::{JobSpec, module_of, nearest};
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::builtins;
use crate::config::tables::{PLUGINS, Section, Tables};
use crate::config::{ConfigError, Source};
use crate::settings::{self, Setting};

/// The default file name.
pub(crate) const DEFAULT: &str = "aedile.toml";

/// The contents of a configuration file.
#[derive(Debug, Default)]
pub(crate) struct File {
    /// Values by the name of the setting.
    pub(crate) values: BTreeMap<&'static str, (String, Source)>,
    /// Settings of the built-in plugins by name.
    pub(crate) plugins: BTreeMap<&'static str, JobSpec>,
    /// The databases and secrets that plugins may use.
    pub(super) tables: Tables,
    /// Warnings about the plugin settings.
    pub(crate) warnings: Vec<String>,
}

/// Read and check a file.
pub(crate) fn read(path: &Path) -> Result<File, ConfigError> {
    let text = aedile_supply::file::read_text(path).map_err(|error| ConfigError::Unreadable {
        path: path.to_owned(),
        reason: error.to_string(),
    })?;
    parse(path, &text)
}

/// Check a file's text; `path` is for messages.
pub(crate) fn parse(path: &Path, text: &str) -> Result<File, ConfigError> {
    let at = Document { path, text };
    let table = DeTable::parse(text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        // Do not quote the source line, which may contain a secret.
        at.error(start..start, format!("not valid TOML: {}", error.message()))
    })?;
    let mut file = File::default();
    for (key, value) in table.get_ref() {
        let name: &str = key.get_ref();
        match name {
            "plugins" => plugins(at, value, &mut file)?,
            "databases" => named_tables(at, Section::Databases, value, &mut file.tables)?,
            "secrets" => named_tables(at, Section::Secrets, value, &mut file.tables)?,
            _ => {
                let setting = known(at, key.span(), name)?;
                let text = setting_text(at, setting, value)?;
                file.values
                    .insert(setting.name, (text, at.source(&key.span())));
            }
        }
    }
    Ok(file)
}

fn known(at: Document<'_>, span: Range<usize>, name: &str) -> Result<Setting, ConfigError> {
    if let Some(setting) = settings::ALL.iter().find(|setting| setting.name == name) {
        if setting.in_file {
            return Ok(*setting);
        }
        return Err(ConfigError::NotInFile {
            path: at.path.to_owned(),
            line: at.line(&span),
            setting: *setting,
        });
    }
    let names = settings::ALL
        .iter()
        .filter(|setting| setting.in_file)
        .map(|setting| setting.name);
    let hint = match nearest(
        name,
        names.clone().chain(["plugins", "databases", "secrets"]),
    ) {
        Some(known) => format!("did you mean `{known}`?"),
        None => format!(
            "valid keys are {}, [plugins.NAME], [databases.NAME] and [secrets.NAME]",
            names.collect::<Vec<_>>().join(", ")
        ),
    };
    Err(at.unknown(&span, name, Some(hint)))
}

fn setting_text(
    at: Document<'_>,
    setting: Setting,
    value: &Spanned<DeValue<'_>>,
) -> Result<String, ConfigError> {
    let text = if setting.is_list() {
        list(value)
    } else {
        scalar(value)
    };
    let what = setting.value.map_or("true or false", |_| "a string");
    text.map_err(|span| at.error(span, format!("`{}` must be {what}", setting.name)))
}

/// A value as a variable would have it, or the position of one that has another type.
fn scalar(value: &Spanned<DeValue<'_>>) -> Result<String, Range<usize>> {
    match value.get_ref() {
        DeValue::String(text) => Ok(text.to_string()),
        DeValue::Integer(number) => Ok(number.to_string()),
        DeValue::Boolean(truth) => Ok(truth.to_string()),
        _ => Err(value.span()),
    }
}

/// Like [`scalar`], but joins the items of an array with commas.
fn list(value: &Spanned<DeValue<'_>>) -> Result<String, Range<usize>> {
    match value.get_ref() {
        DeValue::Array(items) => Ok(items
            .iter()
            .map(list)
            .collect::<Result<Vec<_>, _>>()?
            .join(",")),
        _ => scalar(value),
    }
}

fn named_tables(
    at: Document<'_>,
    section: Section,
    value: &Spanned<DeValue<'_>>,
    all: &mut Tables,
) -> Result<(), ConfigError> {
    let title = section.name();
    let DeValue::Table(tables) = value.get_ref() else {
        return Err(at.error(value.span(), needs_tables(section)));
    };
    for (header, table) in tables {
        let name: &str = header.get_ref();
        let DeValue::Table(table) = table.get_ref() else {
            return Err(at.error(header.span(), needs_tables(section)));
        };
        section
            .check_name(name)
            .map_err(|reason| at.error(header.span(), reason))?;
        let values = all.table(section, name);
        for (key, value) in table {
            let path = format!("{title}.{name}.{}", key.get_ref());
            let known = table_key(section, key.get_ref())
                .map_err(|hint| at.unknown(&key.span(), &path, Some(hint)))?;
            let (text, what) = match known {
                PLUGINS => (list(value), "a list of strings"),
                _ => (scalar(value), "a string, an integer or a boolean"),
            };
            let text = text.map_err(|span| at.error(span, format!("`{path}` must be {what}")))?;
            values.insert(known, (text, at.source(&key.span())));
        }
    }
    Ok(())
}

fn needs_tables(section: Section) -> String {
    let (title, key) = (section.name(), section.main_key());
    format!("`{title}` must contain tables, such as [{title}.app] with `{key}` and `plugins`")
}

/// A key of a section's tables, or a hint.
fn table_key(section: Section, name: &str) -> Result<&'static str, String> {
    let is_general = settings::ALL
        .iter()
        .any(|setting| setting.in_file && setting.name == name);
    match nearest(name, section.keys().iter().copied()) {
        Some(known) if known == name => Ok(known),
        _ if is_general => Err("move this setting above the first table".to_owned()),
        Some(known) => Err(format!("did you mean `{known}`?")),
        None => Err(format!("valid keys are {}", section.keys().join(", "))),
    }
}

fn plugins(
    at: Document<'_>,
    value: &Spanned<DeValue<'_>>,
    file: &mut File,
) -> Result<(), ConfigError> {
    let DeValue::Table(tables) = value.get_ref() else {
        return Err(at.error(
            value.span(),
            "`plugins` must contain tables, such as [plugins.cleaner]".to_owned(),
        ));
    };
    for (key, value) in tables {
        let name: &str = key.get_ref();
        let Some(known) = builtins::names().find(|known| *known == name) else {
            let hint = hint_for_unknown_plugin(name);
            return Err(at.unknown(&key.span(), &format!("plugins.{name}"), Some(hint)));
        };
        let DeValue::Table(table) = value.get_ref() else {
            return Err(at.error(key.span(), format!("`plugins.{known}` must be a table")));
        };
        let line = || at.line(&key.span());
        if let Some((key, _)) = table
            .iter()
            .find(|(key, _)| key.get_ref().as_ref() == "grants")
        {
            return Err(at.error(
                key.span(),
                "a built-in plugin has the grants that it needs; remove `grants`".to_owned(),
            ));
        }
        let has_key = |name: &str| table.iter().any(|(key, _)| key.get_ref().as_ref() == name);
        let mut settings = toml::to_string(&plain(table))
            .map_err(|error| error.to_string())
            .and_then(|text| {
                for warning in aedile_runtime::source::settings_warnings(&text) {
                    let place = format!("{}:{}", at.path.display(), line());
                    file.warnings
                        .push(format!("{place}: [plugins.{known}]: {warning}"));
                }
                aedile_runtime::source::parse_settings(&text).map_err(|error| error.to_string())
            })
            .map_err(|reason| ConfigError::Line {
                path: at.path.to_owned(),
                line: line(),
                reason: format!("[plugins.{known}]: {reason}"),
            })?;
        if !has_key("enabled") {
            settings.enabled = builtins::on_by_default(known);
        }
        file.plugins.insert(known, settings);
    }
    Ok(())
}

fn hint_for_unknown_plugin(name: &str) -> String {
    if builtins::is_job(module_of(name)) {
        return "a built-in job belongs in a file for `aedile apply`".to_owned();
    }
    match nearest(name, builtins::names()) {
        Some(known) => format!("did you mean `plugins.{known}`?"),
        None => "only built-in plugins are configured here; a plugin in --plugin-dir has its \
                 own NAME.toml"
            .to_owned(),
    }
}

/// Copies a table without its source positions.
fn plain(table: &DeTable<'_>) -> toml::Table {
    table
        .iter()
        .map(|(key, value)| (key.get_ref().to_string(), plain_value(value.get_ref())))
        .collect()
}

fn plain_value(value: &DeValue<'_>) -> toml::Value {
    match value {
        DeValue::String(text) => toml::Value::String(text.to_string()),
        // An out-of-range number becomes a string, which the settings parser rejects.
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map_or_else(
                |_| toml::Value::String(number.to_string()),
                toml::Value::Integer,
            ),
        DeValue::Float(number) => number.as_str().parse().map_or_else(
            |_| toml::Value::String(number.to_string()),
            toml::Value::Float,
        ),
        DeValue::Boolean(truth) => toml::Value::Boolean(*truth),
        DeValue::Datetime(time) => toml::Value::Datetime(*time),
        DeValue::Array(items) => toml::Value::Array(
            items
                .iter()
                .map(|item| plain_value(item.get_ref()))
                .collect(),
        ),
        DeValue::Table(table) => toml::Value::Table(plain(table)),
    }
}

/// A file's text and where it came from.
#[derive(Clone, Copy)]
struct Document<'a> {
    path: &'a Path,
    text: &'a str,
}

impl Document<'_> {
    fn line(&self, span: &Range<usize>) -> usize {
        let before = self.text.as_bytes().get(..span.start).unwrap_or_default();
        before.iter().filter(|byte| **byte == b'\n').count() + 1
    }

    fn source(&self, span: &Range<usize>) -> Source {
        Source::File {
            path: self.path.to_owned(),
            line: self.line(span),
        }
    }

    fn error(&self, span: Range<usize>, reason: String) -> ConfigError {
        ConfigError::Line {
            path: PathBuf::from(self.path),
            line: self.line(&span),
            reason,
        }
    }

    fn unknown(&self, span: &Range<usize>, key: &str, hint: Option<String>) -> ConfigError {
        ConfigError::UnknownKey {
            path: PathBuf::from(self.path),
            line: self.line(span),
            key: key.to_owned(),
            hint,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn refused(text: &str) -> String {
        parse(Path::new("/etc/aedile.toml"), text)
            .expect_err(text)
            .to_string()
    }

    #[test]
    fn values_keep_their_place() {
        let file = parse(
            Path::new("a.toml"),
            "\nttl = \"20s\"\nsnapshot-every = 64\ntake-over = true\n",
        )
        .expect("valid");
        let (value, source) = &file.values["ttl"];
        assert_eq!(
            (value.as_str(), source.to_string()),
            ("20s", "a.toml:2".to_owned())
        );
        assert_eq!(file.values["snapshot-every"].0, "64");
        assert_eq!(file.values["take-over"].0, "true");
    }

    #[test]
    fn a_mistake_is_named_by_file_and_line() {
        for (text, expect) in [
            (
                "meta_url = \"x\"",
                "/etc/aedile.toml:1: unknown key `meta_url`; did you mean `meta-url`?",
            ),
            (
                "\n\nstorag = \"x\"",
                ":3: unknown key `storag`; did you mean `storage`?",
            ),
            ("colour = 1", "valid keys are meta-url, storage"),
            (
                "until-idle = true",
                "`until-idle` cannot be set in a file; pass --until-idle or set \
                 AEDILE_UNTIL_IDLE",
            ),
            ("ttl = 3.5", ":1: `ttl` must be a string"),
            ("take-over = []", "`take-over` must be true or false"),
            ("ttl = \"1s\"\nttl = \"2s\"", ":2: not valid TOML"),
            ("ttl = ", ":1: not valid TOML"),
            (
                "[plugins.claener]",
                ":1: unknown key `plugins.claener`; did you mean `plugins.cleaner`?",
            ),
            ("[plugins.custom]", "has its own NAME.toml"),
            (
                "[plugins.cleaner]\ngrants = []",
                ":2: a built-in plugin has the grants",
            ),
            (
                "ttl = \"1s\"\n[plugins.cleaner.schedule]\nintervall = \"1s\"",
                "did you mean `schedule.interval`?",
            ),
            ("plugins = 1", "must contain tables"),
        ] {
            let error = refused(text);
            assert!(error.contains(expect), "{text}: {error}");
        }
    }

    #[test]
    fn a_secret_in_a_broken_line_is_not_repeated() {
        let error = refused("meta-url = \"postgres://u:hunter2@h/d\" x");
        assert!(!error.contains("hunter2"), "{error}");
    }

    #[test]
    fn built_in_plugins_are_set_up() {
        let file = parse(
            Path::new("a.toml"),
            "[plugins.cleaner]\nenabled = false\n[plugins.cleaner.schedule]\ninterval = \"5s\"\n",
        )
        .expect("valid");
        let cleaner = &file.plugins["cleaner"];
        assert!(!cleaner.enabled);
        assert_eq!(cleaner.schedule.interval(), Some(Duration::from_secs(5)));
    }

    #[test]
    fn a_destructive_plugin_is_off_until_the_file_says_so() {
        let of = |text: &str| parse(Path::new("a.toml"), text).expect(text).plugins;
        let silent = of("[plugins.orphans.schedule]\ninterval = \"2h\"\n[plugins.cleaner]\n");
        assert!(!silent["orphans"].enabled && silent["cleaner"].enabled);
        assert!(of("[plugins.trimmed]\nenabled = true\n")["trimmed"].enabled);
    }

    #[test]
    fn the_example_for_operators_suits_released_picomq() {
        let page = include_str!("../../../../docs/start/install.md");
        let (_, example) = page.split_once("```toml\n").expect("an example");
        let (example, _) = example.split_once("```").expect("its end");
        let values = parse(Path::new("a.toml"), example).expect("valid").values;
        let set = |name| values.get(name).map(|(value, _)| value.as_str());
        assert_eq!(set("take-over"), None);
        assert!(set("meta-url").is_some() && set("storage").is_some());
    }

    #[test]
    fn the_reference_file_sets_what_is_the_default() {
        let text = include_str!("../../reference.toml");
        let commented = parse(Path::new("reference.toml"), text).expect("valid as it is");
        assert!(
            commented.values.is_empty(),
            "every line of the reference is a comment"
        );
        // Each `#: key = value` line must be valid when uncommented.
        let live: String = text
            .lines()
            .filter_map(|line| line.strip_prefix("#: "))
            .map(|line| format!("{line}\n"))
            .collect();
        let file = parse(Path::new("reference.toml"), &live).expect("valid when uncommented");
        let missing: Vec<_> = settings::ALL
            .iter()
            .filter(|setting| setting.in_file && !file.values.contains_key(setting.name))
            .map(|setting| setting.name)
            .collect();
        assert!(missing.is_empty(), "not in reference.toml: {missing:?}");
    }
}
