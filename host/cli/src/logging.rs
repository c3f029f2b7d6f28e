//! Log lines: on standard error, as text or as JSON, without secrets.

use aedile_engine::TRACES;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{FilterExt as _, LevelFilter, Targets, filter_fn};
use tracing_subscriber::layer::{Layer as _, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, fmt};
use url::Url;

use crate::config::{Config, ConfigError};
use crate::output::stderr::LogWriter;
use crate::output::style::Style;
use crate::secrets;
use crate::settings;
use crate::traces::Traces;

/// Finds a bare word that is not a log level. `EnvFilter` would read it as a module name,
/// so a typo would silence every other module.
fn invalid_level(filter: &str) -> Option<&str> {
    filter
        .split(',')
        .map(str::trim)
        .filter(|word| !word.is_empty() && !word.contains(['=', '[']))
        .find(|word| word.parse::<LevelFilter>().is_err())
}

/// Whether a filter may enable an event. The database driver quotes statements with their rows, a
/// server's notices, and a malformed line of the password file.
fn is_safe_to_log(event: &Metadata<'_>) -> bool {
    match event.target() {
        "sqlx::query" | "sqlx::explain" | "sqlx::postgres::notice" => false,
        "sqlx_postgres::options::pgpass" => event.fields().field("line").is_none(),
        _ => true,
    }
}

/// Start logging, and sending traces if there is a collector for them.
pub(crate) fn start(
    config: &Config,
    default_level: &str,
    collector: Option<&Url>,
) -> Result<Option<Traces>, ConfigError> {
    secrets::register_environment();
    let level = config.text(settings::LOG_LEVEL).unwrap_or(default_level);
    // A bare level applies only to Aedile, because its dependencies are too verbose.
    let directives = match level {
        "error" | "warn" => level.to_owned(),
        "info" | "debug" | "trace" => format!("warn,aedile={level}"),
        other => other.to_owned(),
    };
    // Trace spans go to the collector and stay out of log lines.
    let filter = format!("{directives},{TRACES}=off");
    let unknown = |word: &str| {
        config.invalid(
            settings::LOG_LEVEL,
            format!(
                "`{}` is not a log level; use error, warn, info, debug, trace, or a list such \
                 as info,aedile_lease=debug",
                word.escape_debug()
            ),
        )
    };
    if let Some(word) = invalid_level(level) {
        return Err(unknown(word));
    }
    let filter = EnvFilter::builder()
        .parse(&filter)
        .map_err(|_| unknown(level))?;
    let lines = fmt::layer().with_writer(|| LogWriter);
    let lines = match config.text(settings::LOG_FORMAT).unwrap_or("text") {
        "text" => lines.with_ansi(Style::stderr().enabled()).boxed(),
        "json" => lines.json().flatten_event(true).with_ansi(false).boxed(),
        other => {
            return Err(config.invalid(
                settings::LOG_FORMAT,
                format!("`{other}` is neither text nor json"),
            ));
        }
    };
    let traces = match collector {
        Some(collector) => Some(Traces::start(collector, config.node()?)),
        None => None,
    };
    let spans = traces.as_ref().and_then(|traces| {
        let only = Targets::new().with_target(TRACES, Level::INFO);
        Some(traces.as_ref().ok()?.layer().with_filter(only))
    });
    // Without a hint, the level of the other filter would not limit the work either.
    let safe = filter_fn(is_safe_to_log).with_max_level_hint(LevelFilter::TRACE);
    // If logging is initialised twice, as in tests, the first subscriber stays.
    let _ = tracing_subscriber::registry()
        .with(lines.with_filter(filter.and(safe)))
        .with(spans)
        .try_init();
    Ok(traces.transpose().unwrap_or_else(|error| {
        tracing::warn!(%error, "failed to start the trace exporter; traces are disabled");
        None
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_levels_are_rejected_and_filters_accepted() {
        for (filter, word) in [
            ("warning", "warning"),
            ("info,inof", "inof"),
            ("aedile_log=debug,loud", "loud"),
        ] {
            assert_eq!(invalid_level(filter), Some(word), "{filter:?}");
        }
        for filter in [
            "error",
            "info,",
            "info,aedile_log=debug",
            "warn, aedile::demo=trace",
            "warn,aedile[tick{plugin=cleaner}]=info",
        ] {
            assert_eq!(invalid_level(filter), None, "{filter:?}");
        }
    }
}
