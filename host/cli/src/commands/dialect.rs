//! The dialect settings, the advice that depends on the dialect, and `aedile log convert`.

use aedile_log::DialectOptions;
use aedile_runtime::compat::DialectStatus;
use aedile_runtime::status::is_gone;
use aedile_runtime::{Builtin, LOG_TRIM_WARNING, Services};
use aedile_state::{Dialect, NodeId, PICOMQ_PREFIXES, Registry, State};

use crate::commands::{self, control::refused};
use crate::config::{Config, ConfigError};
use crate::exit::Exit;
use crate::output::{self, figures};
use crate::settings;

/// The configured dialect options.
pub(crate) fn options(config: &Config) -> Result<DialectOptions, ConfigError> {
    let mut options = DialectOptions::default();
    options.trust = config.switch(settings::TRUST_DIALECT)?;
    if let Some(text) = config.text(settings::DIALECT) {
        let dialect = text.parse::<Dialect>();
        options.dialect =
            Some(dialect.map_err(|error| config.wrong(settings::DIALECT, error.to_string()))?);
    }
    if let Some(text) = config.text(settings::SENDER_ID) {
        let Ok(id @ 0..) = text.trim().parse::<i32>() else {
            let reason = format!("`{text}` is not a node id from 0 to {}", i32::MAX);
            return Err(config.wrong(settings::SENDER_ID, reason));
        };
        options.sender_id = Some(NodeId(id));
    }
    Ok(options)
}

/// The dialect and its last verification, in one line.
pub(crate) fn line(status: &DialectStatus, now: i64) -> String {
    match (status.name, status.verified_index.zip(status.verified_at)) {
        (None, _) => "none: the log is empty".to_owned(),
        (Some(name), None) => format!("{name}, not verified against a snapshot yet"),
        (Some(name), Some((index, at))) => format!(
            "{name}, verified {} against the snapshot at index {}",
            figures::ago(at, now),
            figures::grouped(index)
        ),
    }
}

/// The warning for a log whose dialect is only the default.
pub(crate) fn guess_warning(state: &State) -> Option<&'static str> {
    (state.configured_dialect().is_none()
        && state.counts().nodes == 0
        && state.dialect().is_prerelease())
    .then_some(
        "no PicoMQ node has started on this log, so any change is written in dialect `base`, which \
         PicoMQ 0.1.2 and later cannot read; start PicoMQ first or set --dialect. \
         `aedile log convert --dialect NAME` converts what was written",
    )
}

/// Checks the enabled built-in plugins against the cluster, and returns the warnings.
///
/// # Errors
/// A `kv-ttl` rule reaches the keys of a released PicoMQ.
pub(crate) fn review(
    builtins: &[Builtin],
    services: &Services,
    state: &State,
) -> anyhow::Result<Vec<String>> {
    let dialect = state.dialect();
    let rules = |plugin: &'static str, key: &'static str| {
        let enabled = builtins
            .iter()
            .filter(move |builtin| builtin.name == plugin && builtin.settings.enabled);
        enabled
            .filter_map(|builtin| builtin.settings.config["rules"].as_array())
            .flatten()
            .filter_map(move |rule| rule[key].as_str())
    };
    let mut warnings = Vec::new();
    for prefix in rules("kv-ttl", "prefix") {
        if let Some(own) = PICOMQ_PREFIXES
            .iter()
            .find(|own| own.starts_with(prefix) || prefix.starts_with(**own))
        {
            let text = format!(
                "the kv-ttl rule for {prefix:?} reaches PicoMQ's own keys under {own:?}; expiring \
                 them can make acknowledged writes unreachable"
            );
            if !dialect.is_prerelease() {
                return Err(refused(format!("{text}. Remove the rule")));
            }
            warnings.push(text);
        } else if state.kv_scan(prefix, None).next().is_none() {
            warnings.push(format!("the kv-ttl rule for {prefix:?} matches no key"));
        }
    }
    let registry = std::cell::LazyCell::new(|| Registry::of(state));
    let through_log = services.picomq.is_none();
    if through_log && !dialect.has_senders() && rules("retention", "streams").next().is_some() {
        warnings.push(LOG_TRIM_WARNING.to_owned());
    }
    for prefix in rules("retention", "streams") {
        if through_log && dialect.has_senders() {
            warnings.push(format!(
                "the retention rule for {prefix:?} cannot act in dialect {dialect}, where only a \
                 stream's live owner may trim it; set --picomq-url, or use PicoMQ's own retention"
            ));
        } else if !registry.iter().any(|(_, name)| name.starts_with(prefix)) {
            warnings.push(format!(
                "the retention rule for {prefix:?} matches no stream"
            ));
        }
    }
    Ok(warnings)
}

/// `aedile log convert`.
pub(crate) async fn convert(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let dialect = options(config)?
        .dialect
        .ok_or_else(|| config.missing(settings::DIALECT))?;
    let clock = commands::clock();
    let reader = commands::reader(config, &clock).await?;
    let (now, nodes) = (reader.database_now().await, reader.nodes().await);
    reader.close().await;
    let now = now?.0;
    if let Some(node) = nodes?
        .iter()
        .find(|node| node.status["role"] != "stopped" && !is_gone(node, now))
    {
        return Err(refused(format!(
            "node {} is running; stop every Aedile node before converting",
            node.node
        )));
    }
    let keys = aedile_log::convert(&config.meta_url()?, dialect, &clock).await?;
    if json {
        output::json(&serde_json::json!({ "dialect": dialect.name(), "keys": keys }))?;
    } else {
        output::line(&format!(
            "converted {} to dialect {dialect}",
            figures::count(keys as u64, "key")
        ));
    }
    Ok(Exit::Ok)
}
