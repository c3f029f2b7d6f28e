//! `http`: sends the request in its configuration, with the run's id as `Idempotency-Key`.

mod config;
mod excerpt;
mod pause;
mod status;
#[cfg(test)]
mod tests;

use std::time::Duration;

use aedile_endpoint::DRY_RUN;
use aedile_plugin::{
    CallError, ErrorKind, Failure, Host, HttpOptions, Plugin, Redirects, Report, Retry, duration,
};

pub use crate::config::Config;
use crate::status::Verdict;

/// A tick has used less than this of its wall limit when it starts, so a timeout may equal the limit.
const START_UP: Duration = Duration::from_secs(5);
const READABLE_BODY: HttpOptions = HttpOptions {
    redirects: Redirects::Follow,
    decompress: true,
};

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

        let request = config.request(&run.id);
        let response = if config.reads_body() {
            let exchanged = host.http_exchange(&request, READABLE_BODY);
            exchanged.map(|exchanged| exchanged.response)
        } else {
            host.http_send(&request)
        };
        let response = response.map_err(name_timeout)?;
        let now = started + wall.saturating_sub(host.wall_left());
        let target = format!("{} {origin}", config.method());
        let answer = format!("{target} answered {}", response.status);
        let is_invented = is_dry_run && response.body.is_empty();
        let mut failure = match status::judge(&response, &config.accepted_statuses, now) {
            Verdict::Success if !is_invented && config.misses_text(&response.body) => {
                Failure::Reject(format!("{answer}, but the body lacks `expect-text`"))
            }
            Verdict::Success => {
                return Ok(Report {
                    summary: if is_dry_run {
                        format!("would send {target}")
                    } else {
                        answer
                    },
                    done: 1,
                    ..Report::idle()
                });
            }
            Verdict::RetryAfter(length) => pause::begin(host, origin, now, length, &answer),
            Verdict::Retry => Failure::retry(Duration::ZERO, answer),
            Verdict::Reject => {
                Failure::Reject(format!("{answer}, which is not in `accepted-statuses`"))
            }
        };
        if config.show_response {
            let (Failure::Reject(reason) | Failure::Retry(Retry { reason, .. })) = &mut failure;
            *reason += &excerpt::describe(&request, &response.body);
        }
        Err(failure)
    }
}

aedile_plugin::export!(HttpJob);

fn name_timeout(mut error: CallError) -> CallError {
    if error.kind == ErrorKind::Timeout {
        error.message += "; if the service needs longer, raise the job's `timeout`";
    }
    error
}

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
