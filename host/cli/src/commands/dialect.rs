//! The dialect settings and `aedile log convert`.

use aedile_log::DialectOptions;
use aedile_ops::rollout;
use aedile_state::{Dialect, NodeId};

use crate::commands::{self, control::refused};
use crate::config::{Config, ConfigError};
use crate::exit::Exit;
use crate::output::{self, format};
use crate::settings;

/// The configured dialect options.
pub(crate) fn options(config: &Config) -> Result<DialectOptions, ConfigError> {
    let mut options = DialectOptions {
        trust: config.switch(settings::TRUST_DIALECT)?,
        ..DialectOptions::default()
    };
    if let Some(text) = config.text(settings::DIALECT) {
        let dialect = text.parse::<Dialect>();
        options.dialect =
            Some(dialect.map_err(|error| config.invalid(settings::DIALECT, error.to_string()))?);
    }
    if let Some(text) = config.text(settings::SENDER_ID) {
        let Ok(id @ 0..) = text.trim().parse::<i32>() else {
            let reason = format!("`{text}` is not a node id from 0 to {}", i32::MAX);
            return Err(config.invalid(settings::SENDER_ID, reason));
        };
        options.sender_id = Some(NodeId(id));
    }
    Ok(options)
}

/// `aedile log convert`.
pub(crate) async fn convert(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let dialect = options(config)?
        .dialect
        .ok_or_else(|| config.missing(settings::DIALECT))?;
    let clock = commands::clock();
    let (now, nodes) = commands::with_reader(config, async |reader| {
        Ok((reader.database_now().await?.0, reader.nodes().await?))
    })
    .await?;
    if let Some(node) = rollout::live(&nodes, now).next() {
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
            format::count(keys as u64, "key")
        ));
    }
    Ok(Exit::Ok)
}
