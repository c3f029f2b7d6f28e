//! `aedile store` and `aedile clock accept`.

use aedile_ops::Subject;
use aedile_ops::describe;
use aedile_storage::{StorageUri, Store};

use crate::commands::control::author;
use crate::config::{Config, Source};
use crate::exit::Exit;
use crate::output::{self, format, progress};
use crate::{commands, settings};

/// Record that the configured store belongs to the database.
pub(crate) async fn store(config: &Config) -> anyhow::Result<Exit> {
    if config.switch(settings::NEW_CLUSTER)? {
        return Box::pin(new_cluster(config)).await;
    }
    let json = config.switch(settings::JSON)?;
    let author = author(config, settings::WHY)?;
    let alias = config.switch(settings::ALIAS)?;
    let mut cluster = commands::recovery::cluster(config)?;
    cluster.wal = match reachable_wal(config).await {
        // The comparison only informs, so a value from the environment cannot prevent a confirmation.
        Err(error) if config.source(settings::WAL) != Some(&Source::Flag) => {
            tracing::warn!(
                "ignoring the write-ahead log's store: {}",
                describe(&*error)
            );
            None
        }
        result => result?,
    };
    let controls = cluster.controls(&author);
    let confirming = controls.confirm_store(alias);
    let (confirmed, listing) =
        progress::during(&cluster.clock, "listing", confirming, || None).await?;
    if json {
        output::json(&confirmed)?;
        return Ok(Exit::Ok);
    }
    let locations = confirmed.locations.join(" and ");
    let objects = [confirmed.present, confirmed.missing];
    if listing.shows(Subject::PicomqFigures(&objects)) {
        output::line(&format!(
            "confirmed {locations}: {} present, {} missing",
            format::count(confirmed.present, "live object"),
            format::grouped(confirmed.missing),
        ));
    } else {
        output::line(&format!("confirmed {locations} as this cluster's store"));
    }
    if let Some(chain) = &confirmed.superseded {
        output::line(&format!(
            "gave up the archived history; `aedile restore --chain {}` goes back to it while that chain is readable and not pruned",
            chain.escape_debug()
        ));
    }
    if confirmed.unissued > 0 {
        output::line(&format!(
            "accepted {} with ids that this database has not issued; PicoMQ will overwrite them, \
             so copy any that you need first",
            format::count(confirmed.unissued, "object"),
        ));
    }
    Ok(Exit::Ok)
}

/// `aedile store confirm --new-cluster`.
async fn new_cluster(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let author = author(config, settings::WHY)?;
    if config.switch(settings::ALIAS)? {
        let reason = "cannot be used with --new-cluster, which needs another store";
        return Err(config.invalid(settings::ALIAS, reason.to_owned()).into());
    }
    let cluster = commands::recovery::cluster(config)?;
    let created = aedile_ops::standalone::new_cluster(&cluster, &author).await?;
    if json {
        output::json(&created)?;
        return Ok(Exit::Ok);
    }
    output::line(&format!("confirmed {} for a new cluster", created.location));
    for name in &created.disabled {
        output::line(&format!("  disabled   {name}"));
    }
    for id in &created.cancelled_runs {
        output::line(&format!("  cancelled  {id}"));
    }
    Ok(Exit::Ok)
}

async fn reachable_wal(config: &Config) -> anyhow::Result<Option<StorageUri>> {
    let wal = config.wal()?;
    if let Some(uri) = &wal {
        let store = Store::open(uri, config.store(), commands::clock())?;
        store.check().await?;
    }
    Ok(wal)
}

/// Record that the database is no copy.
pub(crate) async fn trust_database(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let author = author(config, settings::WHY)?;
    let cluster = commands::database(config)?;
    let (outcome, text) = if cluster.controls(&author).trust_database().await? {
        let text = "jobs with effects may run at this address; SQL writes and files still wait for the store";
        ("trusted", text)
    } else {
        (
            "unchanged",
            "no address is recorded, so no job waits for that",
        )
    };
    if json {
        output::json(&serde_json::json!({"outcome": outcome}))?;
    } else {
        output::line(text);
    }
    Ok(Exit::Ok)
}

#[derive(serde::Serialize)]
struct Accepted<'a> {
    outcome: &'a str,
    now: i64,
    who: &'a str,
}

/// Record that the database clock is right.
pub(crate) async fn clock(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let author = author(config, settings::WHY)?;
    let now = commands::database(config)?
        .controls(&author)
        .accept_clock()
        .await?;
    if json {
        output::json(&Accepted {
            outcome: "accepted",
            now,
            who: &author.who,
        })?;
    } else {
        output::line(&format!(
            "accepted the database's time, {}",
            format::time(now)
        ));
    }
    Ok(Exit::Ok)
}
