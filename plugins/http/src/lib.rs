//! `http`: sends the request in its configuration, with the run's id as `Idempotency-Key`.

mod config;
mod excerpt;
mod location;
mod once;
mod pause;
mod redirect;
mod status;
#[cfg(test)]
mod tests;

use std::time::Duration;

use aedile_endpoint::DRY_RUN;
use aedile_plugin::{
    CallError, Declaration, ErrorKind, Failure, Host, Plugin, Report, Request, Retry, duration,
};

pub use crate::config::Config;
use crate::redirect::Ending;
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
        let (run, attempt) = (host.current_run()?, host.current_attempt());
        // A run is one request, so every summary describes it whole.
        host.run_totals();
        let call = Call {
            config,
            request: config.request(&run.id),
            origin: aedile_endpoint::origin(config.url()).unwrap_or_default(),
            is_dry_run: run.id == DRY_RUN,
            started: Duration::from_millis(host.now().try_into().unwrap_or_default()),
            wall,
        };
        if call.is_dry_run {
            check_timeout(config, wall)?;
        }
        if attempt.retry.and_then(|retry| retry.declared) == Some(Declaration::Done) {
            return Ok(once::declare_done(host, &run.id, &call));
        }
        if !attempt.is_idempotent && matches!(&*call.request.method, "POST" | "PATCH") {
            return once::send(host, &run.id, &call);
        }
        call.observe_pause(host)?;
        call.send(host).map_err(|failed| failed.failure)
    }
}

aedile_plugin::export!(HttpJob);

/// A run's request.
struct Call<'a> {
    config: &'a Config,
    request: Request,
    origin: &'a str,
    is_dry_run: bool,
    /// The tick's time since the Unix epoch, and what its wall limit left then.
    started: Duration,
    wall: Duration,
}

/// A request that has not succeeded.
struct Failed {
    /// The end of the tick, if the request may be repeated.
    failure: Failure,
    /// The status of its response, if it got one.
    status: Option<u16>,
}

impl Call<'_> {
    fn target(&self) -> String {
        format!("{} {}", self.request.method, self.origin)
    }

    /// A pause must not fail the preflight of a change.
    fn observe_pause(&self, host: &impl Host) -> Result<(), Failure> {
        if self.is_dry_run {
            return Ok(());
        }
        pause::observe(host, self.origin, self.started)
    }

    fn send(&self, host: &mut impl Host) -> Result<Report, Failed> {
        let (config, request) = (self.config, &self.request);
        let ending = redirect::exchange(host, request, config.reads_body());
        let ending = ending.map_err(|error| Failed {
            failure: name_timeout(error).into(),
            status: None,
        })?;
        let Ending::Answered { response, declined } = ending else {
            return Ok(postponed());
        };
        let now = self.started + self.wall.saturating_sub(host.wall_left());
        let answer = format!("{} answered {}", self.target(), response.status);
        let is_invented = self.is_dry_run && response.body.is_empty();
        let mut failure = match status::judge(&response, &config.accepted_statuses, now) {
            Verdict::Success if !is_invented && config.misses_text(&response.body) => {
                Failure::Reject(format!("{answer}, but the body lacks `expect-text`"))
            }
            Verdict::Success if self.is_dry_run => {
                return Ok(success(format!("would send {}", self.target())));
            }
            Verdict::Success => return Ok(success(answer)),
            Verdict::RetryAfter(length) => pause::begin(host, self.origin, now, length, &answer),
            Verdict::Retry => Failure::retry(Duration::ZERO, answer),
            Verdict::Reject => {
                Failure::Reject(format!("{answer}, which is not in `accepted-statuses`"))
            }
        };
        let (Failure::Reject(reason) | Failure::Retry(Retry { reason, .. })) = &mut failure;
        if let Some(target) = declined {
            let target = location::describe(request, &target);
            *reason +=
                &format!("; it redirects to {target} as a GET, so check `url` and the login");
        }
        if config.show_response {
            *reason += &excerpt::describe(request, &response.body);
        }
        let status = Some(response.status);
        Err(Failed { failure, status })
    }
}

fn success(summary: String) -> Report {
    Report {
        summary,
        done: 1,
        ..Report::idle()
    }
}

/// Leaves the request to the next tick.
fn postponed() -> Report {
    Report {
        more: true,
        ..Report::idle()
    }
}

fn name_timeout(mut error: CallError) -> CallError {
    if error.kind == ErrorKind::Timeout {
        error.message += "; if the service needs longer, raise the job's `timeout`";
    }
    error
}

/// Validation cannot find this mistake, because it has no limits.
fn check_timeout(config: &Config, wall: Duration) -> Result<(), Failure> {
    match config.timeout {
        Some(timeout) if timeout > wall + START_UP => Err(Failure::Reject(format!(
            "`timeout` exceeds the job's `wall` limit; raise that above {}",
            duration::format(timeout)
        ))),
        _ => Ok(()),
    }
}
