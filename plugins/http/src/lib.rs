//! `http`: sends the request in its configuration, with the run's id as `Idempotency-Key`.

mod config;
mod pause;
mod status;
#[cfg(test)]
mod tests;

use std::time::Duration;

use aedile_endpoint::DRY_RUN;
use aedile_plugin::{Failure, Host, Plugin, Report, duration};

pub use crate::config::Config;
use crate::status::Verdict;

/// A tick has used less than this of its wall limit when it starts, so a timeout may equal the limit.
const START_UP: Duration = Duration::from_secs(5);

/// The plugin.
#[derive(Debug)]
pub struct HttpJob;

impl Plugin for HttpJob {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.check()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        let wall = host.wall_left();
        let started = Duration::from_millis(host.now().try_into().unwrap_or_default());
        let origin = aedile_endpoint::origin(config.url()).unwrap_or_default();
        let run = host.current_run()?;
        let is_dry_run = run.id == DRY_RUN;
        if is_dry_run {
            // A pause must not fail the preflight of a change.
            review(host, config, wall)?;
        } else {
            pause::observe(host, origin, started)?;
        }

        let response = host.http_send(&config.request(&run.id))?;
        let now = started + wall.saturating_sub(host.wall_left());
        let request = format!("{} {origin}", config.method());
        let answer = format!("{request} answered {}", response.status);
        match status::judge(&response, &config.accepted_statuses, now) {
            Verdict::Success => Ok(Report {
                summary: if is_dry_run {
                    format!("would send {request}")
                } else {
                    answer
                },
                done: 1,
                failed: 0,
                more: false,
            }),
            Verdict::RetryAfter(length) => Err(pause::begin(host, origin, now, length, &answer)),
            Verdict::Retry => Err(Failure::retry(Duration::ZERO, answer)),
            Verdict::Reject => Err(Failure::Reject(format!(
                "{answer}, which is not in `accepted-statuses`"
            ))),
        }
    }
}

aedile_plugin::export!(HttpJob);

/// Finds the mistakes that validation cannot, because it has no limits and no log.
fn review(host: &impl Host, config: &Config, wall: Duration) -> Result<(), Failure> {
    if config.has_header("Authorization") || config.has_header("Cookie") {
        host.warn(
            "anyone who can read the metadata can read `headers`; move the credential to a secret \
             header in `http-allow`",
        );
    }
    match config.timeout {
        Some(timeout) if timeout > wall + START_UP => Err(Failure::Reject(format!(
            "`timeout` exceeds the job's `wall` limit; raise that above {}",
            duration::format(timeout)
        ))),
        _ => Ok(()),
    }
}
