//! Reloads the allowed origins of a running node.

use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use aedile_clock::Workers;
use aedile_runtime::HttpAccess;
use clap::ArgMatches;
use tokio::signal::unix::Signal;

use crate::config::Config;
use crate::{commands, settings};

const POLL: Duration = Duration::from_secs(1);

/// Reloads on each `hangup`, and once the configuration file has changed and stayed unchanged.
pub(super) async fn follow(
    leaf: &ArgMatches,
    config: &Config,
    access: HttpAccess,
    mut hangup: Option<&mut Signal>,
) -> Infallible {
    let clock = commands::clock();
    let file = config.file();
    let mut entries = config.text(settings::HTTP_ALLOW).map(str::to_owned);
    // The file may have changed since the node read it.
    let mut loaded = None;
    let mut seen = None;
    loop {
        let signalled = tokio::select! {
            biased;
            Some(()) = async { hangup.as_mut()?.recv().await } => true,
            () = clock.sleep(POLL) => false,
        };
        let before = std::mem::replace(&mut seen, contents(file, clock.workers()).await);
        if !signalled && (seen != before || seen == loaded) {
            continue;
        }
        loaded.clone_from(&seen);
        let reload = || {
            let config = Config::load(leaf)?;
            anyhow::Ok((
                config.text(settings::HTTP_ALLOW).map(str::to_owned),
                config.services()?.http,
            ))
        };
        match reload() {
            Ok((new, _)) if new == entries && !signalled => {}
            Ok((new, rules)) => {
                if new != entries {
                    access.reload(&rules);
                }
                entries = new;
                tracing::info!("reloaded http-allow; other settings need a restart");
            }
            Err(error) => tracing::warn!(
                "keeping the allowed origins, because the configuration is invalid: {error:#}"
            ),
        }
    }
}

async fn contents(file: Option<&Path>, workers: Workers) -> Option<String> {
    let file = file?.to_owned();
    // Reading a pipe could block forever.
    let read = move || {
        file.is_file()
            .then(|| aedile_supply::file::read_text(&file).ok())?
    };
    workers.run(read).await.ok()?
}
