//! `aedile usage`: what the store holds, and how to reclaim it.

mod render;

use aedile_ops::usage::{Price, Progress, Scan};

use crate::commands::control;
use crate::config::Config;
use crate::exit::Exit;
use crate::output::{self, format, progress};
use crate::{secrets, settings};

/// Measures the store and prints the breakdown, even an incomplete one.
pub(crate) async fn run(config: &Config) -> anyhow::Result<Exit> {
    let (json, save) = (
        config.switch(settings::JSON)?,
        config.switch(settings::SAVE)?,
    );
    let price = config
        .text(settings::PRICE)
        .map(str::parse::<Price>)
        .transpose();
    let price = price.map_err(|reason| config.invalid(settings::PRICE, reason))?;
    let mut cluster = control::cluster(config, None)?;
    cluster.storage = Some(config.storage()?);
    cluster.orphans = config.orphans()?;
    cluster.version_grace = config.grace(settings::VERSION_GRACE)?;
    let mut scan = Scan::default();
    if config.switch(settings::EVERY)? {
        scan.streams = usize::MAX;
    }

    let work = Box::pin(cluster.usage(&scan));
    let mut usage = progress::reporting(&cluster.clock, work, || status(scan.progress())).await?;
    for text in usage.problems.iter_mut().chain(&mut usage.notes) {
        *text = secrets::mask(text).into_owned();
    }
    if let Some(price) = &price {
        price.apply(&mut usage);
    }
    if json {
        output::json(&usage)?;
    } else {
        render::print(&usage, price.as_ref());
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
