//! Builds the environment for plugin tests and benchmarks from the command line.

use std::path::Path;
use std::str::FromStr as _;
use std::sync::Arc;

use aedile_clock::{SharedClock, UnixMillis};
use aedile_control::{JobSpec, RunLimits, RuntimeOptions};
use aedile_engine::{Engine, Inspection};
use aedile_log::{MetaUrl, Reader, View};
use aedile_ops::with_reader;
use aedile_storage::{StorageUri, Store, StoreOptions};
use aedile_testkit::{Subject, TestEnvironment};
use anyhow::Context as _;
use tempfile::TempDir;

use super::capture::{self, Capture};
use crate::commands::control::flags;
use crate::commands::{self, settings_file};
use crate::config::{Config, parse_timestamp};
use crate::settings;

/// The magic bytes of a SQLite file.
const SQLITE: &[u8] = b"SQLite format 3\0";

/// A module with its settings.
pub(super) struct Plugin {
    pub(super) subject: Subject,
    pub(super) inspection: Inspection,
    /// The file with its settings, if there is one.
    pub(super) settings_file: Option<String>,
}

impl Plugin {
    /// The error for a module that cannot run with these settings.
    pub(super) fn refused(&self, file: &Path, reason: impl std::fmt::Display) -> super::Refused {
        let settings = describe_settings(self.settings_file.as_deref());
        super::Refused {
            what: file.display().to_string(),
            reason: format!("{reason} ({settings})"),
        }
    }
}

/// A test environment, which owns a temporary store if none was configured.
pub(super) struct Prepared {
    pub(super) environment: TestEnvironment,
    _empty: Option<TempDir>,
}

/// Reads a module and its settings, from `--settings` or the adjacent TOML file.
pub(super) fn plugin(config: &Config, engine: &Engine, file: &Path) -> anyhow::Result<Plugin> {
    plugin_from(config, engine, file, commands::plugin::bytes(file)?)
}

/// Like [`plugin`], with `bytes` in place of the contents of `file`.
pub(super) fn plugin_from(
    config: &Config,

    engine: &Engine,
    file: &Path,
    bytes: Arc<[u8]>,
) -> anyhow::Result<Plugin> {
    let inspection = engine
        .inspect(&bytes)
        .with_context(|| format!("{} is refused", file.display()))?;
    settings_file::warn_if_overlooked(config, file, &inspection.manifest.name);
    let found = settings_file::find(config, file);
    let read = found
        .as_ref()
        .map(|file| settings_file::read(file, RunLimits::default()))
        .transpose()?;

    let mut settings = read.unwrap_or_default();
    let settings_file = found.map(|file| file.path.display().to_string());
    let granted = flags(config, &mut settings)?;
    Ok(Plugin {
        subject: Subject {
            bytes,
            // Without explicit grants, the plugin gets those that it requests.
            grant_wanted: settings_file.is_none() && !granted,
            settings,
        },
        inspection,
        settings_file,
    })
}

/// Applies the configuration, limit and grant flags. Returns whether they added a grant.
fn flags(config: &Config, settings: &mut JobSpec) -> anyhow::Result<bool> {
    let mut given = flags::plugin_settings(config)?;
    if let Some(values) = given.config.take() {
        settings.config = values;
    }
    given
        .apply_limits(&mut settings.limits)
        .map_err(flags::locate(config))?;
    let before = settings.grants.len();
    flags::grants(config)?
        .add_to(settings)
        .map_err(flags::locate(config))?;
    Ok(settings.grants.len() > before)
}

/// The line that says where a plugin's settings came from.
pub(super) fn describe_settings(file: Option<&str>) -> String {
    file.map_or("no settings file".to_owned(), |file| {
        format!("settings from {file}")
    })
}

/// Creates an engine with production options.
pub(super) fn engine(config: &Config, clock: &SharedClock) -> anyhow::Result<Arc<Engine>> {
    Ok(Arc::new(Engine::with_compiler(
        config.engine()?,
        config.compile(),
        clock.clone(),
    )?))
}

/// Loads the state, time and store to test against.
pub(super) async fn prepare(
    config: &Config,
    clock: &SharedClock,
    engine: Arc<Engine>,
    inspection: &Inspection,
) -> anyhow::Result<Prepared> {
    let mut capture = match config.text(settings::STATE) {
        Some(text) => read(config, clock, text).await?,
        None => Capture {
            view: View::default(),
            now: clock.unix().0,
        },
    };
    // A test changes nothing, so it need not wait for the dialect to be verified.
    capture.view.state.set_verified();
    let now = match config.text(settings::AT) {
        Some(text) => {
            parse_time(text, capture.now).map_err(|reason| config.invalid(settings::AT, reason))?
        }
        None => capture.now,
    };
    let (store, empty) = store(config, clock, inspection)?;
    Ok(Prepared {
        environment: TestEnvironment {
            clock: clock.clone(),
            engine,
            view: capture.view,
            now: UnixMillis(now),
            store,
            options: RuntimeOptions {
                confirm_empty_store: config.switch(settings::CONFIRM_EMPTY_STORE)?,
                gc: config.gc()?,
                quotas: config.quotas()?,
                ..RuntimeOptions::default()
            },
        },
        _empty: empty,
    })
}

/// An empty state over an empty store.
pub(super) fn empty(clock: &SharedClock, engine: Arc<Engine>) -> anyhow::Result<Prepared> {
    let empty = tempfile::tempdir()?;
    let uri = format!("file://{}", empty.path().display()).parse()?;
    Ok(Prepared {
        environment: TestEnvironment {
            clock: clock.clone(),
            engine,
            view: View::default(),
            now: clock.unix(),
            store: Store::open(&uri, StoreOptions::default(), clock.clone())?,
            options: RuntimeOptions {
                confirm_empty_store: true,
                ..RuntimeOptions::default()
            },
        },
        _empty: Some(empty),
    })
}

/// The state of a database, or of a file that was exported.
async fn read(config: &Config, clock: &SharedClock, text: &str) -> anyhow::Result<Capture> {
    let wrong = |reason: String| config.invalid(settings::STATE, reason);
    let path = Path::new(text);
    if !path.is_file() && text.contains(':') {
        let url = MetaUrl::from_str(text).map_err(|error| wrong(error.to_string()))?;
        return read_database(config, &url, clock).await;
    }
    let file = read_state_file(path).map_err(|error| {
        wrong(format!(
            "`{text}` cannot be read: {error}; pass a file written by `aedile state export`, \
             or a database URL"
        ))
    })?;
    if file.starts_with(SQLITE) {
        let url = format!("sqlite:{text}");
        let url = MetaUrl::from_str(&url).map_err(|error| wrong(error.to_string()))?;
        return read_database(config, &url, clock).await;
    }
    Ok(Capture::decode(&file).map_err(|error| {
        let hint = match error {
            capture::CaptureError::Foreign => ", nor a SQLite database",
            _ => "",
        };
        wrong(format!("`{text}`: {error}{hint}"))
    })?)
}

/// Reads a state export, or only the first bytes of any other file.
fn read_state_file(path: &Path) -> std::io::Result<Vec<u8>> {
    use std::io::Read as _;
    let mut file = std::fs::File::open(path)?;
    let mut bytes = Vec::new();
    let header = capture::MAX_HEADER as u64;
    file.by_ref().take(header).read_to_end(&mut bytes)?;
    if let Some(length) = capture::declared_length(&bytes) {
        // A little more shows whether the file has extra data.
        file.take(length).read_to_end(&mut bytes)?;
    }
    Ok(bytes)
}

async fn read_database(
    config: &Config,
    url: &MetaUrl,
    clock: &SharedClock,
) -> anyhow::Result<Capture> {
    let dialect = crate::commands::dialect::options(config)?;
    let open = async { anyhow::Ok(Reader::open(url, clock).await?.with_dialect(dialect)) };
    with_reader(open, async |reader| {
        Ok(Capture {
            now: reader.database_now().await?.0,
            view: reader.view().await?,
        })
    })
    .await
}

/// Parses an RFC 3339 timestamp, Unix milliseconds, or `+DURATION` relative to `from`.
fn parse_time(text: &str, from: i64) -> Result<i64, String> {
    let time = match text.strip_prefix('+') {
        Some(offset) => time_after(from, offset),
        None => parse_timestamp(text),
    };
    time.ok_or_else(|| {
        format!(
            "`{text}` is not a time: write 2026-12-31T23:59:59Z, Unix milliseconds, or an \
             offset such as +90m"
        )
    })
}

fn time_after(from: i64, offset: &str) -> Option<i64> {
    let offset = aedile_engine::value::duration(offset).ok()?;
    from.checked_add(i64::try_from(offset.as_millis()).ok()?)
}

/// Opens the store from a URI or a directory path. It is optional for a plugin without
/// storage imports.
fn store(
    config: &Config,
    clock: &SharedClock,
    inspection: &Inspection,
) -> anyhow::Result<(Store, Option<TempDir>)> {
    let (uri, empty) = match config.text(settings::STORAGE) {
        Some(text) if !text.contains("://") => {
            let path = Path::new(text);
            if !path.is_dir() {
                return Err(config
                    .invalid(settings::STORAGE, format!("`{text}` is not a directory"))
                    .into());
            }
            (directory_uri(path)?, None)
        }
        Some(_) => (config.storage()?, None),
        None if asks_for_storage(inspection) => {
            return Err(config.missing(settings::STORAGE).into());
        }
        None => {
            let empty = tempfile::tempdir()?;
            (directory_uri(empty.path())?, Some(empty))
        }
    };
    Ok((Store::open(&uri, config.store(), clock.clone())?, empty))
}

fn directory_uri(path: &Path) -> anyhow::Result<StorageUri> {
    let path = std::path::absolute(path)?;
    Ok(format!("file://{}", path.display()).parse()?)
}

fn asks_for_storage(inspection: &Inspection) -> bool {
    inspection
        .imports
        .iter()
        .any(|grant| grant.to_string().starts_with("storage."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_three_ways() {
        for (text, expected) in [
            ("1796000000000", 1_796_000_000_000),
            ("+90s", 91_000),
            ("1970-01-01T00:00:05Z", 5_000),
            ("1970-01-01 00:00:05", 5_000),
        ] {
            assert_eq!(parse_time(text, 1_000), Ok(expected), "{text}");
        }
        for text in ["tomorrow", "+soon", "1969-01-01T00:00:00Z", "+99999999999y"] {
            let error = parse_time(text, 0).expect_err(text);
            assert!(error.contains("write 2026-12-31T23:59:59Z"), "{error}");
        }
    }
}
