//! Records a node's metrics and replays them through the Prometheus rule engine.

use std::collections::BTreeMap;

use aedile_tests_support::tools::{passes, program, root, text};
use serde_json::{Value, json};

/// The alerting rules under test.
const RULES: &str = "examples/monitoring/alerts.yaml";
/// Gauges that measure how long a condition has lasted, and so grow while it persists.
const LASTING: [&str; 4] = [
    "aedile_job_failing_seconds",
    "aedile_lease_leaderless_seconds",
    "aedile_destroyed_oldest_seconds",
    "aedile_reservation_overdue_seconds",
];
/// Seconds for which the replay extends the final state.
const AFTER: u32 = 4 * 3600;

/// Recorded scrapes of one node.
///
/// The replay extends the last one for hours, so the rules are tested with their real durations
/// and thresholds.
#[derive(Debug)]
pub struct Recording {
    rules: String,
    /// Seconds between samples in the replay.
    every: u32,
    taken: usize,
    series: BTreeMap<String, Vec<Option<f64>>>,
}

impl Recording {
    /// Creates an empty recording that is replayed with `seconds` between samples.
    pub fn every(seconds: u32) -> Self {
        Self {
            rules: text(RULES),
            every: seconds,
            taken: 0,
            series: BTreeMap::new(),
        }
    }

    /// Adds one scrape of `/metrics`.
    ///
    /// # Panics
    /// If a value is not a number.
    pub fn add(&mut self, page: &str) {
        for line in page.lines().filter(|line| !line.starts_with('#')) {
            let Some((series, value)) = line.rsplit_once(' ') else {
                continue;
            };
            let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
            let key = format!("{name}{{instance=\"anna\",{labels}").replace(",}", "}");
            let values = self.series.entry(key).or_default();
            values.resize(self.taken, None);
            values.push(Some(value.parse().expect("a number")));
        }
        self.taken += 1;
    }

    /// The last value of the first series with the prefix `series`.
    pub fn last(&self, series: &str) -> Option<f64> {
        let (_, values) = self
            .series
            .iter()
            .find(|(key, _)| key.starts_with(series))?;
        values.last().copied().flatten()
    }

    /// Whether the node was ready at the last sample. A recording that ends before then
    /// replays as a node that never becomes ready.
    pub fn ready(&self) -> bool {
        let mut checks = self
            .series
            .keys()
            .filter(|key| key.starts_with("aedile_ready{"));
        self.taken > 0 && checks.all(|key| self.last(key) == Some(1.0))
    }

    /// The last value of each series, for failure messages.
    pub fn summary(&self) -> String {
        let all = self.series.keys().filter(|key| !key.contains("_bucket"));
        all.map(|key| format!("\n{key} {:?}", self.last(key)))
            .collect()
    }

    /// Asserts that exactly these alerts fire if the final state persists.
    /// If others do, or one does not.
    pub fn raises(&self, alerts: &[&str]) {
        self.replay(alerts, &[("anna", true)]);
    }

    /// Asserts that exactly these alerts fire if the node goes down after the last sample.
    pub fn raises_when_down(&self, alerts: &[&str]) {
        self.replay(alerts, &[("anna", false)]);
    }

    /// Asserts that exactly these alerts fire if one of two identical nodes goes down.
    pub fn raises_when_one_of_two_is_down(&self, alerts: &[&str]) {
        self.replay(alerts, &[("anna", false), ("bert", true)]);
    }

    /// Asserts that exactly these alerts fire with two identical nodes.
    pub fn raises_with_two_nodes(&self, alerts: &[&str]) {
        self.replay(alerts, &[("anna", true), ("bert", true)]);
    }

    /// The input series of one node, including `up`. If it `is_retained`, its final state
    /// persists.
    fn series(&self, node: &str, is_retained: bool) -> Vec<Value> {
        let after = AFTER / self.every;
        let up = format!("1x{} {}x{after}", self.taken - 1, u8::from(is_retained));
        let up = json!({
            "series": format!("up{{job=\"aedile\",instance=\"{node}\"}}"),
            "values": up,
        });
        let asked = self.series.iter().filter(|(key, _)| {
            let name = key.split('{').next().unwrap_or_default();
            self.rules.contains(name)
        });
        let metrics = asked.map(|(key, values)| {
            let mut replayed: Vec<String> = values
                .iter()
                .map(|value| value.map_or_else(|| "_".to_owned(), |value| value.to_string()))
                .collect();
            // Do not extend a series that was missing from the last scrape.
            let last = values.last().copied().flatten();
            if let Some(last) = last.filter(|_| is_retained && values.len() == self.taken) {
                let lasts = last > 0.0 && LASTING.iter().any(|name| key.starts_with(name));
                let step = if lasts { self.every } else { 0 };
                replayed.pop();
                replayed.push(format!("{last}+{step}x{after}"));
            }
            let key = key.replace("instance=\"anna\"", &format!("instance=\"{node}\""));
            json!({"series": key, "values": replayed.join(" ")})
        });
        std::iter::once(up).chain(metrics).collect()
    }

    fn replay(&self, alerts: &[&str], nodes: &[(&str, bool)]) {
        let series = nodes
            .iter()
            .flat_map(|&(node, is_retained)| self.series(node, is_retained));
        let fired = r#"group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1d]))"#;
        let expected = alerts
            .iter()
            .map(|name| json!({"labels": format!("{{alertname=\"{name}\"}}"), "value": 1}));
        let end = u64::from(AFTER) + self.taken as u64 * u64::from(self.every);
        // JSON is YAML too.
        let test = json!({
            "rule_files": [root().join(RULES)],
            "evaluation_interval": "15s",
            "tests": [{
                "interval": format!("{}s", self.every),
                "input_series": series.collect::<Vec<_>>(),
                "promql_expr_test": [{
                    "expr": fired,
                    "eval_time": format!("{end}s"),
                    "exp_samples": expected.collect::<Vec<_>>(),
                }],
            }],
        });
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), test.to_string()).expect("a file can be written");
        passes(program("promtool").args(["test", "rules"]).arg(file.path()));
    }
}
