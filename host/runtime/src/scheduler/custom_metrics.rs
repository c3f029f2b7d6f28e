//! The counters and gauges that one plugin version has published on this node.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use aedile_engine::series;

use super::TickResult;
use super::status::TickStatus;

/// Series kept per plugin. It exceeds what one tick may publish.
const MAX_SERIES: usize = series::MAX_SERIES + 256;

/// Total bytes of their keys, which every heartbeat carries.
const MAX_KEY_BYTES: usize = 256 << 10;

#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    value: f64,
    labeled_gauge: bool,
    /// The tick that last updated it.
    tick: u64,
}

/// A bounded set of series. When it is full, the least recently updated are evicted.
#[derive(Debug, Default)]
pub(super) struct CustomMetrics {
    samples: BTreeMap<String, Sample>,
    ticks: u64,
    /// The last tick that succeeded with no work remaining.
    completed: u64,
}

impl CustomMetrics {
    pub(super) fn record(&mut self, result: &TickResult) {
        self.ticks += 1;
        for (key, &by) in &result.counters {
            let sample = self.samples.entry(key.clone()).or_default();
            sample.value += by as f64;
            sample.tick = self.ticks;
        }
        for (key, &value) in &result.gauges {
            let sample = Sample {
                value,
                labeled_gauge: series::name(key) != key,
                tick: self.ticks,
            };
            self.samples.insert(key.clone(), sample);
        }
        if result.status() == TickStatus::Finished {
            // Otherwise the gauge of a deleted stream, say, would be exported forever.
            let previous = std::mem::replace(&mut self.completed, self.ticks);
            self.samples
                .retain(|_, sample| !sample.labeled_gauge || sample.tick > previous);
        }
        self.evict();
    }

    fn evict(&mut self) {
        let mut by_age: Vec<_> = self.samples.iter().collect();
        by_age.sort_by_key(|(key, sample)| (Reverse(sample.tick), key.len()));
        let mut bytes = 0;
        let evicted: BTreeSet<String> = by_age
            .into_iter()
            .enumerate()
            .skip_while(|(kept, (key, _))| {
                bytes += key.len();
                *kept < MAX_SERIES && bytes <= MAX_KEY_BYTES
            })
            .map(|(_, (key, _))| key.clone())
            .collect();
        self.samples.retain(|key, _| !evicted.contains(key));
    }

    /// The current values by series key.
    pub(super) fn values(&self) -> BTreeMap<String, f64> {
        self.samples
            .iter()
            .map(|(key, sample)| (key.clone(), sample.value))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tick(gauges: impl IntoIterator<Item = impl Into<String>>, more: bool) -> TickResult {
        let mut ticked = TickResult::for_test("", None, false);
        ticked.gauges = gauges.into_iter().map(|key| (key.into(), 1.0)).collect();
        ticked.counters = [("runs".to_owned(), 1)].into();
        if more {
            ticked.end.outcome = aedile_control::RunOutcome::More;
        }
        ticked
    }

    #[test]
    fn new_series_evict_the_least_recently_updated() {
        let mut metrics = CustomMetrics::default();
        for round in 0..30 {
            metrics.record(&tick((0..60).map(|n| format!("g{round}_{n}")), false));
        }
        let values = metrics.values();
        assert_eq!((values.len(), values["runs"]), (MAX_SERIES, 30.0));
        assert!(values.contains_key("g29_59") && !values.contains_key("g0_0"));
    }

    #[test]
    fn a_labeled_gauge_lasts_until_a_complete_run_omits_it() {
        let a = r#"g{s="a"}"#;
        let b = r#"g{s="b"}"#;
        let mut metrics = CustomMetrics::default();
        metrics.record(&tick([a, "plain"], true));
        metrics.record(&tick([b], false));
        metrics.record(&TickResult::for_test("", None, true));
        assert!(metrics.values().keys().eq([a, b, "plain", "runs"]));
        metrics.record(&tick([b], false));
        assert!(metrics.values().keys().eq([b, "plain", "runs"]));
    }
}
