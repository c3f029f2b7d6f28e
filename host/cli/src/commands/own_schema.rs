//! Stops a command whose database URL leads to another cluster's schema.

use aedile_ops::ErrorKind;
use aedile_ops::standalone::check_own_schema;

use crate::config::{Config, Source};
use crate::{commands, settings};

/// Invalid or missing settings are left for the command to report.
pub(crate) async fn check(path: &[&str], config: &Config) -> anyhow::Result<()> {
    let checks_itself = matches!(path, ["run" | "check"]);
    let only_validates = path == ["apply"] && config.switch(settings::CHECK)?;
    if checks_itself || only_validates || needs_no_cluster(path) {
        return Ok(());
    }
    let mut config = config.clone();
    // The variable tells which cluster is meant, also to a command that has no use for a store.
    let variable = std::env::var(settings::STORAGE.env).unwrap_or_default();
    let is_given = matches!(
        config.source(settings::STORAGE),
        Some(Source::Flag | Source::Env)
    );
    if !is_given && !variable.is_empty() {
        crate::secrets::register_url(&variable);
        config.set(settings::STORAGE, variable);
    }
    let (Ok(url), Ok(storage)) = (config.meta_url(), config.storage()) else {
        return Ok(());
    };
    match check_own_schema(&url, &storage, &commands::clock()).await {
        // A watch only reads, and outlasts an outage.
        Err(error) if error.kind() == ErrorKind::Database && config.switch(settings::WATCH)? => {
            Ok(())
        }
        checked => Ok(checked?),
    }
}

/// Whether a command works without the cluster's tables, and never writes to them.
fn needs_no_cluster(path: &[&str]) -> bool {
    const AUTHORING: [&str; 10] = [
        "bench", "build", "check", "dev", "inspect", "new", "pull", "push", "test", "verify",
    ];
    match path {
        ["plugin", action] => AUTHORING.contains(action),
        _ => matches!(path, ["bench" | "demo" | "probe", ..]),
    }
}
