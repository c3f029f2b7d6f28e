//! Remembers that a job could delete nothing, so that a lock does not look like a recovery.

use aedile_plugin::{Failure, Host, Report};

use crate::keys;

const KEY: &str = "standstill";

/// The result of a run with this `verdict`. If it `is_blind`, locks have kept it from trying the rows
/// on which the last run with this configuration may have failed.
pub(crate) fn judge(
    host: &mut impl Host,
    config: u64,
    verdict: Result<Report, Failure>,
    is_blind: bool,
) -> Result<Report, Failure> {
    let was_failing = host.get_json::<u64>(KEY).ok().flatten() == Some(config);
    match verdict {
        Ok(report) if is_blind && was_failing => Err(Failure::Reject(format!(
            "the last run could delete no row, and neither could this one: {}",
            report.summary
        ))),
        Ok(report) => {
            keys::discard_if_present(host, KEY);
            Ok(report)
        }
        Err(failure) => {
            if !was_failing {
                host.set_json(KEY, &config)?;
            }
            Err(failure)
        }
    }
}
