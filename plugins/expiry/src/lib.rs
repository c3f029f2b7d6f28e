//! Expires reservations that are past their deadline. Proposes one command if there are
//! any, and nothing otherwise.
//!
//! A reservation is an object id allocated for an upload. It is left behind if the upload
//! never commits. The host supplies the time, so neither this plugin nor a node's clock
//! decides what expires.

#[cfg(test)]
mod tests;

use std::time::Duration;

use aedile_plugin::{Answer, Failure, Host, Plugin, Report};
use serde::Deserialize;

/// Upper bound on the reservation count in the report.
const MAX_COUNT: u32 = 2000;

/// The plugin.
#[derive(Debug)]
pub struct Expiry;

/// There is nothing to configure.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {}

impl Plugin for Expiry {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn tick(host: &mut impl Host, _config: &Config) -> Result<Report, Failure> {
        let lapsed = host.lapsed_count(MAX_COUNT);
        if lapsed == 0 {
            return Ok(Report::idle());
        }
        let report = |summary, done| Report {
            summary,
            done,
            ..Report::idle()
        };
        match host.expire_reservations()? {
            Answer::Applied => {
                host.count("expired", u64::from(lapsed));
                let (at_least, s) = (
                    if lapsed == MAX_COUNT { "at least " } else { "" },
                    if lapsed == 1 { "" } else { "s" },
                );
                let summary = format!("expired {at_least}{lapsed} reservation{s}");
                Ok(report(summary, u64::from(lapsed)))
            }
            // Another lease holder or a PicoMQ node already expired them.
            Answer::Redundant => Ok(Report::idle()),
            Answer::Unknown => Ok(report(
                "proposed an expiry; the result is unknown".to_owned(),
                0,
            )),
            Answer::Rejected(rule) => Err(Failure::retry(
                Duration::ZERO,
                format!("the expiry was rejected: {rule}"),
            )),
        }
    }
}

aedile_plugin::export!(Expiry);
