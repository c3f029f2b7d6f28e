//! `aedile usage`: what the store holds, and how to reclaim it.

mod render;

use aedile_control::RuntimeOptions;
use aedile_ops::usage::{Price, Progress, Scan};
use aedile_outbound::Services;

use crate::commands::in_force::InForce;
use crate::commands::{self, control};
use crate::config::Config;
use crate::exit::Exit;
use crate::output::{self, format, progress};
use crate::settings;

/// Measures the store and prints the breakdown, even an incomplete one.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let json = config.switch(settings::JSON)?;
    let save = config.switch(settings::SAVE)?;
    let price = config
        .text(settings::PRICE)
        .map(str::parse::<Price>)
        .transpose();
    let price = price.map_err(|reason| config.invalid(settings::PRICE, reason))?;
    let mut cluster = control::cluster(config, None)?;
    cluster.storage = Some(config.storage()?);
    let in_force = in_force(config).await?;
    cluster.orphans = in_force.config.orphans()?;
    cluster.min_age = in_force.config.min_age()?;
    cluster.version_grace = in_force.config.grace(settings::VERSION_GRACE)?;
    cluster.wal_version_grace = in_force.config.grace(settings::WAL_VERSION_GRACE)?;
    let mut scan = Scan::default();
    if config.switch(settings::EVERY)? {
        scan.streams = usize::MAX;
    }

    let work = Box::pin(cluster.usage(&scan));
    let (mut usage, listing) =
        progress::reporting(&cluster.clock, work, || status(scan.progress())).await?;
    for text in usage.problems.iter_mut().chain(&mut usage.notes) {
        *text = output::diagnostic(text);
    }
    if let Some(price) = &price {
        price.apply(&mut usage);
    }
    if json {
        in_force.json(&usage)?;
    } else {
        render::print(&usage, price.as_ref(), &in_force.notes, &listing);
    }
    let exit = if usage.complete {
        Exit::Ok
    } else {
        Exit::Storage
    };
    if save {
        cluster.save_usage(usage).await?;
        if !json {
            output::heading("Saved for the dashboard.");
        }
    }
    Ok(exit)
}

/// The settings that decide what counts as reclaimable.
async fn in_force(config: &Config) -> anyhow::Result<InForce> {
    let mut own = Services::default().node_config(&RuntimeOptions {
        min_age: config.min_age()?.unwrap_or_default(),
        gc: config.gc()?,
        ..RuntimeOptions::default()
    });
    own.values.retain(|name, _| {
        name == "min-age" || name.starts_with("orphan-") || name.ends_with("version-grace")
    });
    commands::with_reader(config, async |reader| {
        Ok(InForce::read(config, &own, reader).await)
    })
    .await
}

fn status(progress: Progress) -> String {
    if progress.objects == 0 {
        return "reading the catalog and its composites".to_owned();
    }
    let percent = progress
        .percent
        .map(|percent| format!(" (about {}%)", percent.min(99)));
    format!(
        "listed {}, {}{}",
        format::count(progress.objects, "object"),
        format::bytes(progress.bytes),
        percent.unwrap_or_default()
    )
}
