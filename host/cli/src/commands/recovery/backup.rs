//! `aedile backup`.

use aedile_ops::recovery::Backups;
use aedile_storage::{Store, StoreOptions};

use super::{cluster, reporting};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::style::Style;
use crate::output::table::Align::{Left, Right};
use crate::output::table::Table;
use crate::output::{self, format};
use crate::{commands, settings};

/// Brings the archive up to date.
pub(crate) async fn now(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let cluster = cluster(config)?;
    let chain = reporting(async |progress| cluster.back_up(progress).await).await?;
    if json {
        output::json(&chain)?;
    } else {
        let [_, last] = chain.rows.unwrap_or_default();
        output::line(&format!(
            "backed up to row {last}, in the chain {}",
            chain.name.escape_debug()
        ));
    }
    Ok(Exit::Ok)
}

/// Lists the archive. With `verify`, replays it and fails unless all of it can be restored.
pub(crate) async fn run(config: &Config, verify: bool) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let store = Store::open(
        &config.storage()?,
        StoreOptions::default(),
        commands::clock(),
    )?;
    let backups = reporting(async |progress| Backups::read(&store, verify, progress).await).await?;
    if json {
        output::json(&backups)?;
    } else {
        print(&backups);
    }
    let damaged = backups.chains.iter().any(|chain| chain.problem.is_some());
    let failed = verify && (damaged || backups.chains.is_empty());
    Ok(if failed { Exit::Storage } else { Exit::Ok })
}

fn print(backups: &Backups) {
    if backups.chains.is_empty() {
        output::line(
            "the store has no backup; if there should be one, see that an Aedile node leads, \
             that the store is mounted and that --storage is right",
        );
        return;
    }
    let mut table = Table::new(&[
        ("chain", Left),
        ("from", Left),
        ("to", Left),
        ("rows", Right),
        ("files", Right),
        ("size", Right),
    ]);
    for chain in &backups.chains {
        let [from, to] = chain
            .times
            .map(|times| times.map(format::time))
            .unwrap_or_default();
        let rows = chain.rows.map(|[first, last]| format!("{first}-{last}"));
        table.row([
            chain.name.escape_debug().to_string(),
            from,
            to,
            rows.unwrap_or_default(),
            format::grouped(chain.files),
            format::bytes(chain.bytes),
        ]);
    }
    table.print(0);
    output::line("");
    let mut summary = format!(
        "{}, {}",
        format::count(backups.chains.len() as u64, "chain"),
        format::bytes(backups.bytes)
    );
    let mut intact = backups.verified;
    for chain in &backups.chains {
        if let Some(problem) = &chain.problem {
            let text = format!("{} is damaged: {problem}", chain.name.escape_debug());
            output::line(&Style::stdout().bad(&text));
            intact = false;
        }
    }
    if intact {
        summary += "; every file is intact and every chain replays";
    }
    output::line(&summary);
}
