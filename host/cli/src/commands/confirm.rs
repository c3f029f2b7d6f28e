//! `aedile store confirm` and `aedile clock accept`.

use aedile_ops::Author;
use aedile_runtime::guard::{ConfirmStore, accept_clock, confirm_store};
use aedile_storage::Store;
use serde_json::json;

use crate::commands::control::{Session, author};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::{self, format, progress};
use crate::{commands, settings};

/// Record that the configured store belongs to the database.
pub(crate) async fn store(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let Author { who, why, .. } = author(config, settings::WHY)?;
    let mut request = ConfirmStore::default();
    (request.who, request.why) = (who, why);
    request.alias = config.switch(settings::ALIAS)?;
    let store = Store::open(&config.storage()?, config.store(), commands::clock())?;
    let session = Session::open(config).await?;
    let confirming = confirm_store(&session.log, &store, request);
    let confirmed = progress::during(&session.clock, "listing", confirming, || None).await;
    session.log.close().await;
    let confirmed = confirmed?;
    if json {
        output::json(&confirmed)?;
        return Ok(Exit::Ok);
    }
    output::line(&format!(
        "confirmed {}: {} present, {} missing",
        confirmed.locations.join(" and "),
        format::count(confirmed.present, "live object"),
        format::grouped(confirmed.missing),
    ));
    if confirmed.unissued > 0 {
        output::line(&format!(
            "accepted {} with ids that this database has not issued; PicoMQ will overwrite them, \
             so copy any that you need first",
            format::count(confirmed.unissued, "object"),
        ));
    }
    Ok(Exit::Ok)
}

/// Record that the database clock is right.
pub(crate) async fn clock(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let Author { who, why, .. } = author(config, settings::WHY)?;
    let session = Session::open(config).await?;
    let accepted = accept_clock(&session.log, &session.clock, (&who, &why)).await;
    session.log.close().await;
    let now = accepted?.0;
    if json {
        output::json(&json!({ "outcome": "accepted", "now": now, "who": who }))?;
    } else {
        output::line(&format!(
            "accepted the database's time, {}",
            format::time(now)
        ));
    }
    Ok(Exit::Ok)
}
