//! The commands, each in a file or folder, and what they share.

pub(crate) mod author;
pub(crate) mod bench;
pub(crate) mod check;
pub(crate) mod confirm;
pub(crate) mod control;
pub(crate) mod demo;
pub(crate) mod dialect;
pub(crate) mod explain;
mod health;
pub(crate) mod hold;
mod in_force;
pub(crate) mod install;
pub(crate) mod lease;
pub(crate) mod log;
pub(crate) mod own_schema;
pub(crate) mod parked;
pub(crate) mod plan;
pub(crate) mod plugin;
pub(crate) mod probe;
mod proposed;
pub(crate) mod recovery;
pub(crate) mod run;
pub(crate) mod runs;
pub(crate) mod sample;
mod settings_file;
mod start;
pub(crate) mod state;
pub(crate) mod status;
pub(crate) mod supply;
pub(crate) mod task;
pub(crate) mod uninstall;
pub(crate) mod usage;
mod watch;

use std::sync::Arc;

use aedile_backup::admission::Refusal;
use aedile_clock::{SharedClock, SystemClock};
use aedile_log::{NodeRecord, Reader, View, following};
use aedile_ops::Cluster;
use aedile_ops::overview::Overview;
use aedile_state::State;

use crate::config::Config;
use crate::settings;

/// Name of the lease that elects Aedile's leader.
pub(crate) const SHARED_LEASE: &str = "shared";

/// Number of entries per list without `--all`.
const LISTED: usize = 20;

/// What a report calls a command if it counts no other kind. SQL and HTTP requests are not commands.
const METADATA_COMMAND: &str = "metadata command";

/// The machine's clock.
pub(crate) fn clock() -> SharedClock {
    #[cfg(feature = "simulation")]
    if let Some(process) = crate::simulation::process() {
        return process.clock();
    }
    Arc::new(SystemClock)
}

/// Opens the configured database read-only.
async fn reader(config: &Config, clock: &SharedClock) -> anyhow::Result<Reader> {
    let dialect = dialect::options(config)?;
    Ok(Reader::open(&config.meta_url()?, clock)
        .await?
        .with_dialect(dialect))
}

/// Does `work` with a reader of the configured database, and closes it.
async fn with_reader<T>(
    config: &Config,
    work: impl AsyncFnOnce(&Reader) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    aedile_ops::with_reader(reader(config, &clock()), work).await
}

/// As [`with_reader`], for work that reads several views.
async fn with_following_reader<T>(
    config: &Config,
    work: impl AsyncFnOnce(&Reader) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let open = async { reader(config, &clock()).await.map(following) };
    aedile_ops::with_reader(open, work).await
}

/// Reads what the database says about the nodes and their plugins.
async fn read_overview(config: &Config) -> anyhow::Result<Overview> {
    with_following_reader(config, async |reader| {
        Ok(Overview::read(reader, &database(config)?).await?)
    })
    .await
}

/// Prints why a standalone database runs no job.
fn print_refusal(refusal: Option<&Refusal>) {
    if let Some(refusal) = refusal {
        status::alert("refused", &refusal.reason);
    }
}

/// Reads the current metadata state.
async fn read_state(config: &Config) -> anyhow::Result<State> {
    with_reader(config, async |reader| Ok(reader.view().await?.state)).await
}

/// Reads the current view, and the time of the database.
async fn read_view(config: &Config) -> anyhow::Result<(View, i64)> {
    with_reader(config, async |reader| {
        Ok((reader.view().await?, reader.database_now().await?.0))
    })
    .await
}

/// Prints the first warning about each plugin in a dry run's commands.
fn print_warnings(commands: &[aedile_runtime::plan::PlannedCommand]) {
    let mut reported = std::collections::BTreeSet::new();
    for command in commands {
        if let Some(warning) = command.warning()
            && reported.insert(&command.plugin)
        {
            let text = format!("{}: {warning}", command.plugin);
            crate::output::line(&crate::output::style::Style::stdout().warn(&text));
        }
    }
}

/// Prints what a plugin says of its tick in a dry run. Its warnings have been logged already.
fn print_tick(label: &str, tick: &aedile_runtime::plan::TickReport) {
    if !tick.summary.is_empty() {
        crate::output::line(&format!("{label}{}", tick.summary));
    }
}

/// Asks a question on the terminal. Any answer but yes is no.
fn ask(question: &str) -> std::io::Result<bool> {
    crate::output::stderr::line(&format!("{question} [y/N]"));
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// The configured cluster, for actions that need only its database.
fn database(config: &Config) -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::new(config.meta_url()?);
    cluster.dialect = dialect::options(config)?;
    cluster.clock = clock();
    cluster.storage = config.optional_storage();
    Ok(cluster)
}

/// Parses the status in a node's heartbeat row. Returns `None` if another version wrote it
/// in an unknown format.
pub(crate) fn node_status(record: &NodeRecord) -> Option<aedile_control::Status> {
    serde_json::from_value(record.status.clone()).ok()
}

/// How many entries of a list to show. `None` stands for all.
fn list_limit(config: &Config) -> anyhow::Result<Option<usize>> {
    if config.switch(settings::EVERY)? {
        return Ok(None);
    }
    Ok(Some(LISTED))
}
