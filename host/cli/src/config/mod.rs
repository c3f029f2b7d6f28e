//! Configuration. The order of precedence is flags, environment, file, defaults.
//!
//! Values are collected as text with their source and parsed only here, so errors are
//! worded the same for every source and name the flag, variable, or file and line.

mod admin;
mod databases;
mod deletes;
mod error;
mod file;
mod http;
mod local;
mod machine;
mod named_secrets;
mod path;
mod picomq;
mod source;
mod supply;
mod tables;
mod time;
mod warnings;

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

pub(crate) use admin::Admin;
use aedile_control::{Builtin, JobSpec, Quotas, nearest};
use aedile_engine::value;
use aedile_lease::LeaseOptions;
use aedile_log::MetaUrl;
use aedile_outbound::{SecretAccess, Services};
use aedile_storage::{StorageUri, StoreOptions};
use clap::ArgMatches;
use clap::parser::ValueSource;
pub(crate) use error::ConfigError;
pub(crate) use machine::FOLDER_VARIABLE;
use machine::{ServiceFiles, Variables};
pub(crate) use source::Source;
use tables::Tables;
pub(crate) use time::parse_timestamp;

use crate::settings::{self, Setting};
use crate::{builtins, secrets};

/// Checks the syntax, keys and plugin tables of an `aedile.toml`. Other values are validated by
/// the command that uses them.
///
/// # Errors
/// Returns the first error, prefixed with `path` and the line number.
pub fn check_file(path: &Path, text: &str) -> anyhow::Result<()> {
    file::parse(path, text)?;
    Ok(())
}

/// Unparsed setting values and their sources.
#[derive(Clone, Debug, Default)]
pub(crate) struct Config {
    values: BTreeMap<&'static str, (String, Source)>,
    plugins: BTreeMap<&'static str, JobSpec>,
    tables: Tables,
    file: Option<PathBuf>,
    credentials: Option<PathBuf>,
    /// Variables of the service that are not Aedile settings.
    variables: Variables,
    file_warnings: Vec<String>,
    unread: Vec<String>,
    /// The command's flags, and their environment variables.
    flags: ArgMatches,
}

impl Config {
    /// Collects the flags, the environment and one configuration file: `--config`,
    /// otherwise `./aedile.toml`, otherwise the system service's files.
    pub(crate) fn load(flags: &ArgMatches) -> Result<Self, ConfigError> {
        Ok(Self {
            flags: flags.clone(),
            ..Self::read(flags)?
        })
    }

    /// The same flags, with the files as they are now.
    pub(crate) fn reload(&self) -> Result<Self, ConfigError> {
        Self::load(&self.flags)
    }

    /// Each value of a repeatable flag.
    pub(crate) fn each(&self, setting: Setting) -> impl Iterator<Item = &OsStr> {
        let values = self.flags.try_get_raw(setting.name).unwrap_or_default();
        values.into_iter().flatten()
    }

    fn read(matches: &ArgMatches) -> Result<Self, ConfigError> {
        let mut values = BTreeMap::new();
        for setting in settings::ALL {
            if let Some((text, source)) = given(matches, setting)? {
                values.insert(setting.name, (text, source));
            }
        }
        let named = values.get(settings::CONFIG.name).map(|(text, _)| {
            path::expand_home(text)
                .unwrap_or_else(|_| text.clone())
                .into()
        });
        #[cfg(feature = "simulation")]
        if let Some(process) = crate::simulation::process() {
            let values = crate::simulation::settings(&*process, values);
            return Self::with_file(values, named, Path::new(""), ServiceFiles::default);
        }
        let mut config =
            Self::with_file(values, named, Path::new(file::DEFAULT), ServiceFiles::read)?;
        config.tables.extend(Tables::from_environment()?);
        config.fall_back_to_local()?;
        Ok(config)
    }

    fn with_file(
        values: BTreeMap<&'static str, (String, Source)>,
        named: Option<PathBuf>,
        fallback: &Path,
        machine: impl FnOnce() -> ServiceFiles,
    ) -> Result<Self, ConfigError> {
        let path = match named {
            None if fallback.is_file() => Some(fallback.to_owned()),
            named => named,
        };
        let machine = match path {
            Some(_) => ServiceFiles::default(),
            None => machine(),
        };
        let path = path.or(machine.file);
        let file = match &path {
            Some(path) => file::read(path)?,
            None => file::File::default(),
        };
        let mut config = Self {
            values: file.values,
            plugins: file.plugins,
            tables: file.tables,
            file: path,
            credentials: machine.credentials,
            variables: machine.variables,
            file_warnings: [file.warnings, machine.warnings].concat(),
            unread: machine.unread,
            flags: ArgMatches::default(),
        };
        // As for the service itself, its environment overrides its file.
        config.tables.extend(machine.tables);
        config.values.extend(machine.values);
        config.values.extend(values);
        config.fall_back_to_picomq();
        config.expand_paths()?;
        for setting in settings::ALL.iter().filter(|setting| setting.secret) {
            if let Some(text) = config.text(*setting) {
                if [
                    settings::REGISTRY_PASSWORD,
                    settings::ADMIN_TOKEN,
                    settings::PICOMQ_TOKEN,
                ]
                .contains(setting)
                {
                    secrets::register(text);
                }
                secrets::register_url(text);
            }
        }
        Ok(config)
    }

    /// Take the database and storage from PicoMQ's variables if nothing else sets them.
    fn fall_back_to_picomq(&mut self) {
        for (setting, name) in [
            (settings::META_URL, "PICO_META_URL"),
            (settings::STORAGE, "PICO_STORAGE"),
            (settings::WAL, "PICO_WAL"),
        ] {
            let value = std::env::var(name).ok().filter(|value| !value.is_empty());
            if let Some(value) = value.or_else(|| self.variables.0.get(name).cloned()) {
                self.values
                    .entry(setting.name)
                    .or_insert((value, Source::Picomq(name)));
            }
        }
    }

    /// The configuration file in use, if any.
    pub(crate) fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }

    /// The configuration file and the credentials file, as far as they apply. Without a
    /// configuration file, these include the places where one would be found.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let mut files: Vec<_> = self.file.iter().chain(&self.credentials).cloned().collect();
        if let (None, Some(credentials)) = (&self.file, &self.credentials) {
            files.extend([
                file::DEFAULT.into(),
                credentials.with_file_name(file::DEFAULT),
            ]);
        }
        files
    }

    /// A message for each of the system service's files that could not be read.
    pub(crate) fn unread(&self) -> &[String] {
        &self.unread
    }

    /// The source of a setting, or `None` if it has its default.
    pub(crate) fn source(&self, setting: Setting) -> Option<&Source> {
        self.values.get(setting.name).map(|(_, source)| source)
    }

    /// Overrides a setting as if it had been given as a flag.
    pub(crate) fn set(&mut self, setting: Setting, value: String) {
        self.values.insert(setting.name, (value, Source::Flag));
    }

    /// The text of a setting.
    pub(crate) fn text(&self, setting: Setting) -> Option<&str> {
        self.values.get(setting.name).map(|(text, _)| text.as_str())
    }

    /// Whether a switch is on. Consent from anything but a flag is an error.
    pub(crate) fn switch(&self, setting: Setting) -> Result<bool, ConfigError> {
        let is_on = self.text(setting).map_or(Ok(false), value::boolean);
        let is_on = is_on.map_err(|reason| self.invalid(setting, reason))?;
        if is_on && setting.is_consent() && self.source(setting) != Some(&Source::Flag) {
            let reason = format!(
                "only the command line can give consent, so nothing was done; remove {}, and pass \
                 --{} to the command that needs it",
                setting.env, setting.name
            );
            return Err(self.invalid(setting, reason));
        }
        Ok(is_on)
    }

    /// A duration within bounds.
    pub(crate) fn duration(
        &self,
        setting: Setting,
        least: Duration,
        most: Duration,
    ) -> Result<Option<Duration>, ConfigError> {
        let Some(text) = self.text(setting) else {
            return Ok(None);
        };
        let value = value::duration(text).map_err(|reason| self.invalid(setting, reason))?;
        if value < least || value > most {
            let reason = format!(
                "`{text}` is outside the range {} to {}",
                humantime::format_duration(least),
                humantime::format_duration(most)
            );
            return Err(self.invalid(setting, reason));
        }
        Ok(Some(value))
    }

    /// An integer from `min` to `max` inclusive.
    pub(crate) fn count<T>(
        &self,
        setting: Setting,
        min: T,
        max: T,
    ) -> Result<Option<T>, ConfigError>
    where
        T: FromStr + PartialOrd + Display,
    {
        let Some(text) = self.text(setting) else {
            return Ok(None);
        };
        match text.trim().parse::<T>() {
            Ok(value) if min <= value && value <= max => Ok(Some(value)),
            _ => Err(self.invalid(
                setting,
                format!("`{text}` is not an integer from {min} to {max}"),
            )),
        }
    }

    /// The error for a required setting that is not set.
    pub(crate) fn missing(&self, setting: Setting) -> ConfigError {
        ConfigError::Missing { setting }
    }

    /// The metadata database.
    pub(crate) fn meta_url(&self) -> Result<MetaUrl, ConfigError> {
        let invalid = |reason| self.invalid(settings::META_URL, reason);
        let text = path::expand_file(self.required(settings::META_URL)?).map_err(invalid)?;
        let url = text
            .parse::<MetaUrl>()
            .map_err(|error| invalid(error.to_string()))?;
        secrets::register_url(&url.expose());
        Ok(url)
    }

    /// The object storage.
    pub(crate) fn storage(&self) -> Result<StorageUri, ConfigError> {
        self.storage_uri(settings::STORAGE, self.required(settings::STORAGE)?)
    }

    /// The store for a command that does not need one, and so may lack the flag and its variable.
    pub(crate) fn optional_storage(&self) -> Option<StorageUri> {
        let variable = std::env::var(settings::STORAGE.env).unwrap_or_default();
        let is_given = matches!(
            self.source(settings::STORAGE),
            Some(Source::Flag | Source::Env | Source::Local)
        );
        if is_given || variable.is_empty() {
            self.storage().ok()
        } else {
            self.storage_uri(settings::STORAGE, &variable).ok()
        }
    }

    /// The store of the write-ahead log. One in PicoMQ's database is not a store.
    pub(crate) fn wal(&self) -> Result<Option<StorageUri>, ConfigError> {
        let text = self
            .text(settings::WAL)
            .filter(|text| !text.starts_with("postgres"));
        text.map(|text| self.storage_uri(settings::WAL, text))
            .transpose()
    }

    fn storage_uri(&self, setting: Setting, text: &str) -> Result<StorageUri, ConfigError> {
        let uri = text
            .parse::<StorageUri>()
            .map_err(|error| self.invalid(setting, error.to_string()))?;
        Ok(uri.with_variables(self.variables.0.clone()))
    }

    /// The store options that commands start from.
    pub(crate) fn store(&self) -> StoreOptions {
        StoreOptions::default()
    }

    /// What each job may store.
    pub(crate) fn quotas(&self) -> Result<Quotas, ConfigError> {
        let append_bytes = self
            .text(settings::APPEND_BYTES)
            .map(append_bytes)
            .transpose();
        let file_bytes = self.text(settings::FILE_BYTES).map(value::size).transpose();
        Ok(Quotas {
            append_bytes: append_bytes
                .map_err(|reason| self.invalid(settings::APPEND_BYTES, reason))?,
            file_bytes: file_bytes.map_err(|reason| self.invalid(settings::FILE_BYTES, reason))?,
        })
    }

    /// The built-in modules that run by command, with their settings in the file.
    fn standby(&self) -> Vec<Builtin> {
        let mut standby = aedile_builtins::standby();
        for builtin in &mut standby {
            builtin.settings = self.plugin(&builtin.name);
        }
        standby
    }

    /// The outside services that the runtime uses, except for [`Config::databases`].
    pub(crate) fn services(&self) -> Result<Services, ConfigError> {
        Ok(Services {
            picomq: self.picomq()?,
            secrets: SecretAccess::new(self.secret_entries()?),
            http: self.http()?,
            standby: self.standby(),
            ..Services::default()
        })
    }

    /// The node's name.
    pub(crate) fn node(&self) -> Result<String, ConfigError> {
        let name = match self.text(settings::NODE) {
            Some(name) => name.to_owned(),
            None => nix::unistd::gethostname()
                .ok()
                .and_then(|name| name.into_string().ok())
                .filter(|name| !name.is_empty())
                .ok_or(ConfigError::Missing {
                    setting: settings::NODE,
                })?,
        };
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if name.is_empty() || name.len() > 128 || !name.chars().all(plain) {
            return Err(self.invalid(
                settings::NODE,
                format!(
                    "`{}` is not a valid name: use 1 to 128 letters, digits, `-`, `_` or `.`",
                    name.escape_debug()
                ),
            ));
        }
        Ok(name)
    }

    /// The path of the stop file, which need not exist.
    pub(crate) fn stop_file(&self) -> Option<PathBuf> {
        self.text(settings::STOP_FILE).map(PathBuf::from)
    }

    /// Number of failed ticks after which a new revision is rolled back.
    pub(crate) fn roll_back_after(&self) -> Result<Option<u32>, ConfigError> {
        self.count(settings::ROLL_BACK_AFTER, 0, 1000)
    }

    /// The options of the Wasm engine.
    pub(crate) fn engine(&self) -> Result<aedile_engine::EngineOptions, ConfigError> {
        let least = Duration::from_secs(1);
        let most = Duration::from_secs(600);
        let mut options = aedile_engine::EngineOptions::default();
        if let Some(timeout) = self.duration(settings::COMPILE_TIMEOUT, least, most)? {
            options.compile_timeout = timeout;
        }
        Ok(options)
    }

    /// This executable compiles the large modules.
    pub(crate) fn compile(&self) -> aedile_engine::CompileOptions {
        let mut options = aedile_engine::CompileOptions {
            program: machine::own_executable(),
            ..aedile_engine::CompileOptions::default()
        };
        if let Some(dir) = self.text(settings::CACHE_DIR) {
            match value::boolean(dir) {
                Ok(true) => {}
                Ok(false) => options.cache_dir = None,
                Err(_) if ["none", "disabled"].contains(&&*dir.to_lowercase()) => {
                    options.cache_dir = None
                }
                Err(_) => options.cache_dir = Some(dir.into()),
            }
        }
        options
    }

    /// The plugin directory, which must exist.
    pub(crate) fn plugin_dir(&self) -> Result<Option<PathBuf>, ConfigError> {
        let Some(path) = self.text(settings::PLUGIN_DIR).map(PathBuf::from) else {
            return Ok(None);
        };
        match std::fs::metadata(&path) {
            Ok(metadata) if metadata.is_dir() => Ok(Some(path)),
            Ok(_) => Err(self.invalid(
                settings::PLUGIN_DIR,
                format!("{} is not a directory", path.display()),
            )),
            Err(error) => Err(self.invalid(
                settings::PLUGIN_DIR,
                format!(
                    "the directory {} cannot be read: {error}; create it or correct the path",
                    path.display()
                ),
            )),
        }
    }

    /// How long the lease lasts.
    pub(crate) fn ttl(&self) -> Result<Duration, ConfigError> {
        let ttl = self.duration(
            settings::TTL,
            Duration::from_secs(2),
            Duration::from_secs(300),
        )?;
        Ok(ttl.unwrap_or_else(|| LeaseOptions::default().ttl))
    }

    /// How often the heartbeat row is written.
    pub(crate) fn heartbeat(&self) -> Result<Option<Duration>, ConfigError> {
        self.duration(
            settings::HEARTBEAT,
            Duration::from_secs(1),
            Duration::from_secs(3600),
        )
    }

    /// How long to wait for the lease.
    pub(crate) fn wait(&self) -> Result<Option<Duration>, ConfigError> {
        self.duration(
            settings::WAIT,
            Duration::ZERO,
            Duration::from_secs(7 * 24 * 3600),
        )
    }

    /// Number of log rows between snapshots.
    pub(crate) fn snapshot_every(&self) -> Result<Option<u64>, ConfigError> {
        let Some(text) = self.text(settings::SNAPSHOT_EVERY) else {
            return Ok(None);
        };
        match text.trim().parse() {
            Ok(rows @ 16..=10_000_000) => Ok(Some(rows)),
            _ => Err(self.invalid(
                settings::SNAPSHOT_EVERY,
                format!(
                    "`{text}` is not a row count from 16 to 10000000; leave it unset to write \
                     no snapshots beside PicoMQ, or one every 1024 rows without it"
                ),
            )),
        }
    }

    /// The settings of a built-in plugin.
    pub(crate) fn plugin(&self, name: &str) -> JobSpec {
        self.plugins.get(name).cloned().unwrap_or_else(|| JobSpec {
            enabled: builtins::on_by_default(name),
            ..JobSpec::default()
        })
    }

    /// Whether the configuration file has a section for a built-in plugin.
    pub(crate) fn has_plugin(&self, name: &str) -> bool {
        self.plugins.contains_key(name)
    }

    /// Overrides a built-in plugin's settings as if the file had them.
    pub(crate) fn set_plugin(&mut self, name: &str, settings: JobSpec) {
        self.plugins.extend(
            builtins::names()
                .find(|known| *known == name)
                .zip(Some(settings)),
        );
    }

    /// The optional built-in plugins named by `--enable`.
    pub(crate) fn enabled(&self) -> Result<Vec<&'static str>, ConfigError> {
        let text = self.text(settings::ENABLE).unwrap_or_default();
        text.split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty())
            .map(|name| {
                builtins::off().find(|known| *known == name).ok_or_else(|| {
                    let known: Vec<_> = builtins::off().collect();
                    self.invalid(
                        settings::ENABLE,
                        format!(
                            "`{}` is not an optional built-in plugin; choose from {}",
                            name.escape_debug(),
                            known.join(", ")
                        ),
                    )
                })
            })
            .collect()
    }

    /// The error for an invalid value, naming its source and masking secrets.
    pub(crate) fn invalid(&self, setting: Setting, reason: String) -> ConfigError {
        ConfigError::Value {
            place: source::place(setting, self.source(setting)),
            reason: secrets::mask(&reason).into_owned(),
        }
    }

    fn required(&self, setting: Setting) -> Result<&str, ConfigError> {
        let Some(text) = self.text(setting) else {
            return Err(match self.advice_for_missing(setting) {
                Some(advice) => ConfigError::MissingHere { setting, advice },
                None if setting == settings::META_URL && !self.names_cluster() => {
                    ConfigError::NoCluster { setting }
                }
                None => ConfigError::Missing { setting },
            });
        };
        if text.starts_with("--") {
            // The value was omitted, so clap consumed the next flag.
            return Err(self.invalid(
                setting,
                "the value is missing: another flag follows it".to_owned(),
            ));
        }
        Ok(text)
    }
}

/// A setting's value from the flags or the environment. An empty variable counts as unset,
/// because Compose files pass unset variables that way.
fn given(matches: &ArgMatches, setting: &Setting) -> Result<Option<(String, Source)>, ConfigError> {
    if !matches!(matches.try_contains_id(setting.name), Ok(true)) {
        return Ok(None);
    }
    let source = match matches.value_source(setting.name) {
        Some(ValueSource::CommandLine) => Source::Flag,
        Some(ValueSource::EnvVariable) => Source::Env,
        _ => return Ok(None),
    };
    let raw = matches.try_get_raw(setting.name).ok().flatten();
    let values: Vec<&OsStr> = raw.into_iter().flatten().collect();
    match values.last() {
        None => Ok(None),
        Some(_) if setting.is_list() => text(&values.join(OsStr::new(",")), setting, source),
        Some(value) => text(value, setting, source),
    }
}

fn text(
    value: &OsStr,
    setting: &Setting,
    source: Source,
) -> Result<Option<(String, Source)>, ConfigError> {
    let place = || source::place(*setting, Some(&source));
    let Some(value) = value.to_str() else {
        return Err(ConfigError::Value {
            place: place(),
            reason: "the value is not UTF-8".to_owned(),
        });
    };
    match (value.is_empty(), &source) {
        (true, Source::Env) => Ok(None),
        (true, _) => Err(ConfigError::Value {
            place: place(),
            reason: "the value is empty".to_owned(),
        }),
        (false, _) => Ok(Some((value.to_owned(), source))),
    }
}

/// Likely misspellings of Aedile's variables, each with its correction. They are not
/// errors, because other tools may also set `AEDILE_*` variables.
pub(crate) fn misspelt_variables() -> Vec<(String, String)> {
    other_variables()
        .filter_map(|name| meant_variable(&name).map(|meant| (name, meant)))
        .collect()
}

/// The `AEDILE` variables of this process that are not in the table of settings.
fn other_variables() -> impl Iterator<Item = String> {
    std::env::vars_os()
        .filter_map(|(name, _)| name.into_string().ok())
        .filter(|name| name.starts_with("AEDILE"))
        .filter(|name| settings::ALL.iter().all(|setting| setting.env != name))
}

/// The correction of a variable's name, if it is nearly one of Aedile's.
fn meant_variable(name: &str) -> Option<String> {
    if !name.to_uppercase().starts_with("AEDILE") {
        return None;
    }
    let general = settings::ALL.iter().map(|setting| setting.env);
    tables::nearest_variable(name)
        .or_else(|| nearest(name, general).map(str::to_owned))
        .filter(|meant| meant != name)
}

fn append_bytes(text: &str) -> Result<u64, String> {
    match value::size(text)? {
        ..0x10_0000 => Err(format!("`{text}` is too small: use at least 1MiB")),
        bytes => Ok(bytes),
    }
}

#[cfg(test)]
mod tests;
