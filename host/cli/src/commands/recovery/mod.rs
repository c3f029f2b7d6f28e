//! The commands that get data back.

pub(crate) mod backup;
pub(crate) mod rename;
pub(crate) mod restore;
pub(crate) mod undelete;

use aedile_ops::Cluster;
use aedile_ops::recovery::{Offsets, Progress};

use crate::commands;
use crate::config::Config;
use crate::output::style::Style;
use crate::output::{self, progress};

/// The configured database and store.
pub(super) fn cluster(config: &Config) -> anyhow::Result<Cluster> {
    let mut cluster = commands::database(config)?;
    cluster.storage = Some(config.storage()?);
    Ok(cluster)
}

/// Runs an operation while showing its progress.
async fn reporting<T>(work: impl AsyncFnOnce(&Progress) -> T) -> T {
    let state = Progress::default();
    progress::reporting(&commands::clock(), Box::pin(work(&state)), || state.get()).await
}

fn ranges(offsets: &[Offsets]) -> String {
    offsets
        .iter()
        .map(Offsets::to_string)
        .collect::<Vec<_>>()
        .join(" ")
}

fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        output::line(&Style::stdout().warn(&format!("warning: {warning}")));
    }
}
