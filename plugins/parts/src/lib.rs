//! Has the host delete the parts of destroyed composites, which PicoMQ leaves in the store.
//!
//! Parts that must wait never fail a tick: the plugin is on by default, and they are no worse off
//! than without it.

use aedile_plugin::{Failure, Host, Plugin, Report};
use serde::Deserialize;

/// Each call handles up to 1000 parts, and a tick may make 100,000 storage requests.
const CALLS_PER_TICK: usize = 10;

/// The plugin.
#[derive(Debug)]
pub struct Parts;

/// There is nothing to configure.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {}

impl Plugin for Parts {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn tick(host: &mut impl Host, _: &Config) -> Result<Report, Failure> {
        let (mut report, mut bytes, mut problem) = (Report::idle(), 0, None);
        for _ in 0..CALLS_PER_TICK {
            let parts = host.reclaim_parts()?;
            host.gauge("waiting", parts.waiting as f64);
            report.done += parts.deleted;
            report.failed += parts.failed;
            report.more = parts.more;
            bytes += parts.bytes;
            problem = problem.or(parts.problem);
            if !report.more || host.should_stop() {
                break;
            }
        }
        let deleted = (report.done > 0)
            .then(|| format!("deleted {} leaked parts ({bytes} bytes)", report.done));
        let problem = problem.map(|problem| format!("leaked parts wait: {problem}"));
        report.summary = Vec::from_iter(deleted.into_iter().chain(problem)).join("; ");
        Ok(report)
    }
}

aedile_plugin::export!(Parts);

#[cfg(test)]
mod tests {
    use aedile_plugin::{ReclaimedParts, testing};

    use super::*;

    #[test]
    fn a_tick_adds_up_its_calls_and_reports_what_waits() {
        assert_eq!(testing::check_manifest::<Parts>("0.1.0"), Ok(()));
        let mut host = testing::Host::new("parts");
        let step = |more, problem: Option<&str>| ReclaimedParts {
            deleted: 2,
            bytes: 10,
            failed: 0,
            waiting: 3,
            more,
            problem: problem.map(str::to_owned),
        };
        host.external().reclaimed_parts = [step(true, None), step(false, Some("denied"))].into();
        let report = host.tick::<Parts>("{}").expect("a report");
        assert_eq!(
            report.summary,
            "deleted 4 leaked parts (20 bytes); leaked parts wait: denied"
        );
        assert_eq!((report.more, host.gauges["waiting"]), (false, 3.0));
        assert_eq!(host.tick::<Parts>("{}"), Ok(Report::idle()));
    }
}
