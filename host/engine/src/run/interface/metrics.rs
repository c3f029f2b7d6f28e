//! The `metrics` and `labeled-metrics` interfaces: per-plugin counters and gauges.

use std::collections::{BTreeMap, BTreeSet};

use crate::bindings::generated::aedile::maintenance::labeled_metrics::{self, Label};
use crate::bindings::generated::aedile::maintenance::metrics;
use crate::run::context::Context;
use crate::series::{self, MAX_SERIES};
use crate::tick::Metrics;

/// Maximum distinct metric names per tick.
const MAX_NAMES: usize = 64;

/// Longest name, in bytes.
const NAME_BYTES: usize = 64;

/// Maximum labels per series.
const MAX_LABELS: usize = 8;

/// Longest label value, in bytes.
const VALUE_BYTES: usize = 256;

/// Labels that the host or Prometheus adds.
const RESERVED: [&str; 5] = ["plugin", "version", "name", "job", "instance"];

impl Metrics {
    fn count(&mut self, name: &str, labels: Vec<Label>, by: u64) {
        match admit(name, labels, &self.counters, &self.gauges) {
            Some(key) => {
                let counter = self.counters.entry(key).or_default();
                *counter = counter.saturating_add(by);
            }
            None => self.dropped = self.dropped.saturating_add(1),
        }
    }

    fn gauge(&mut self, name: &str, labels: Vec<Label>, value: f64) {
        match admit(name, labels, &self.gauges, &self.counters) {
            Some(key) if value.is_finite() => {
                self.gauges.insert(key, value);
            }
            _ => self.dropped = self.dropped.saturating_add(1),
        }
    }
}

/// Returns the key of a series if it is valid and within the tick's limits.
fn admit<A, B>(
    name: &str,
    labels: Vec<Label>,
    same_kind: &BTreeMap<String, A>,
    other_kind: &BTreeMap<String, B>,
) -> Option<String> {
    let key = valid_key(name, labels)?;
    if same_kind.contains_key(&key) {
        return Some(key);
    }
    let full = same_kind.len() + other_kind.len() >= MAX_SERIES;
    if (full && key != name) || has_name(other_kind, name) {
        return None;
    }
    let names = same_kind
        .keys()
        .chain(other_kind.keys())
        .map(|key| series::name(key));
    (has_name(same_kind, name) || names.collect::<BTreeSet<_>>().len() < MAX_NAMES).then_some(key)
}

fn has_name<V>(all: &BTreeMap<String, V>, name: &str) -> bool {
    let labeled = all.range(format!("{name}{{")..).next();
    all.contains_key(name) || labeled.is_some_and(|(key, _)| series::name(key) == name)
}

fn valid_key(name: &str, mut labels: Vec<Label>) -> Option<String> {
    let valid = |label: &Label| {
        well_formed(&label.name)
            && !RESERVED.contains(&label.name.as_str())
            && label.value.len() <= VALUE_BYTES
    };
    if !well_formed(name) || labels.len() > MAX_LABELS || !labels.iter().all(valid) {
        return None;
    }
    // Prometheus treats an empty label as absent, and rejects duplicate series.
    labels.retain(|label| !label.value.is_empty());
    labels.sort_by(|a, b| a.name.cmp(&b.name));
    let distinct = labels.is_sorted_by(|a, b| a.name < b.name);
    let pairs = labels.iter().map(|label| (&*label.name, &*label.value));
    distinct.then(|| series::key(name, pairs))
}

/// Lower-case words joined by underscores.
fn well_formed(name: &str) -> bool {
    name.len() <= NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.split('_').all(|word| {
            !word.is_empty()
                && word
                    .bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
        })
}

impl Context {
    /// Masks the secrets in a series. A name that has one becomes invalid, which drops the series.
    fn mask_series(&self, name: &mut String, labels: &mut [Label]) {
        self.mask.apply(name);
        // A series with more labels is dropped too.
        for label in labels.iter_mut().take(MAX_LABELS) {
            self.mask.apply(&mut label.name);
            self.mask.apply(&mut label.value);
        }
    }
}

impl metrics::Host for Context {
    fn count(&mut self, name: String, by: u64) -> wasmtime::Result<()> {
        labeled_metrics::Host::count(self, name, Vec::new(), by)
    }

    fn gauge(&mut self, name: String, value: f64) -> wasmtime::Result<()> {
        labeled_metrics::Host::gauge(self, name, Vec::new(), value)
    }
}

impl labeled_metrics::Host for Context {
    fn count(&mut self, mut name: String, mut labels: Vec<Label>, by: u64) -> wasmtime::Result<()> {
        self.mask_series(&mut name, &mut labels);
        self.metrics.count(&name, labels, by);
        Ok(())
    }

    fn gauge(
        &mut self,
        mut name: String,
        mut labels: Vec<Label>,
        value: f64,
    ) -> wasmtime::Result<()> {
        self.mask_series(&mut name, &mut labels);
        self.metrics.gauge(&name, labels, value);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> Vec<Label> {
        let label = |&(name, value): &(&str, &str)| Label {
            name: name.to_owned(),
            value: value.to_owned(),
        };
        pairs.iter().map(label).collect()
    }

    #[test]
    fn equivalent_label_sets_are_one_series() {
        let mut metrics = Metrics::default();
        metrics.count("n", labels(&[("b", "2"), ("a", "1")]), 3);
        metrics.count("n", labels(&[("a", "1"), ("c", ""), ("b", "2")]), 4);
        assert_eq!(
            metrics.counters,
            [(r#"n{a="1",b="2"}"#.to_owned(), 7)].into()
        );
    }

    #[test]
    fn invalid_labels_and_mixed_kinds_are_dropped() {
        let mut metrics = Metrics::default();
        metrics.count("n", labels(&[("a", "1")]), 1);
        metrics.gauge("n", Vec::new(), 1.0);
        metrics.gauge("g", labels(&[("plugin", "x")]), 1.0);
        metrics.gauge("g", labels(&[("a=", "x")]), 1.0);
        metrics.gauge("g", labels(&[("a", "x"), ("a", "y")]), 1.0);
        metrics.gauge("g", labels(&[("a", &"x".repeat(257))]), 1.0);
        assert_eq!((metrics.gauges.len(), metrics.dropped), (0, 5));
    }

    #[test]
    fn labeled_series_are_bounded_and_leave_room_for_plain_ones() {
        let mut metrics = Metrics::default();
        for id in 0..MAX_SERIES + 7 {
            metrics.gauge("bytes", labels(&[("id", &id.to_string())]), 1.0);
        }
        metrics.gauge("total", Vec::new(), 1.0);
        assert_eq!((metrics.gauges.len(), metrics.dropped), (MAX_SERIES + 1, 7));
    }

    #[test]
    fn names_are_lower_case_words_joined_by_underscores() {
        for name in ["a", "objects_deleted", "p99_ms", &"a".repeat(64)] {
            assert!(well_formed(name), "{name}");
        }
        for name in [
            "",
            "_a",
            "a_",
            "a__b",
            "A",
            "9a",
            "a-b",
            "a b",
            "ä",
            "a\n",
            &"a".repeat(65),
        ] {
            assert!(!well_formed(name), "{name}");
        }
    }
}
