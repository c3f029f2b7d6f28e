//! Benchmark results: Aedile's samples, the baseline's samples and the target.

use std::fmt;

/// The unit of a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// The named items per second.
    PerSecond(&'static str),
    /// A number of the named items.
    Count(&'static str),
    /// Seconds.
    Seconds,
    /// Milliseconds.
    Milliseconds,
    /// Microseconds.
    Microseconds,
    /// Bytes per named item.
    Bytes(&'static str),
    /// MiB.
    Mebibytes,
    /// A percentage.
    Percent,
    /// A ratio.
    Times,
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PerSecond(what) => write!(f, "{what}/s"),
            Self::Count(what) => f.write_str(what),
            Self::Seconds => f.write_str("s"),
            Self::Milliseconds => f.write_str("ms"),
            Self::Microseconds => f.write_str("µs"),
            Self::Bytes(of) => write!(f, "bytes/{of}"),
            Self::Mebibytes => f.write_str("MiB"),
            Self::Percent => f.write_str("%"),
            Self::Times => f.write_str("×"),
        }
    }
}

/// The results of repeated runs of one measurement.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Samples(Vec<f64>);

impl Samples {
    /// The number of samples.
    pub fn runs(&self) -> usize {
        self.0.len()
    }

    /// Adds a sample.
    pub fn push(&mut self, sample: f64) {
        self.0.push(sample);
    }

    /// Iterates over the samples in recording order.
    pub fn iter(&self) -> impl Iterator<Item = f64> {
        self.0.iter().copied()
    }

    /// The median: the lower middle sample for an even count, or NaN if there are no samples.
    pub fn median(&self) -> f64 {
        self.quantile(0.5)
    }

    /// The nearest-rank quantile: the smallest sample with at least `share` of the samples at
    /// or below it.
    pub fn quantile(&self, share: f64) -> f64 {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        let rank = (share * sorted.len() as f64).ceil() as usize;
        let last = sorted.len().saturating_sub(1);
        let at = rank.saturating_sub(1).min(last);
        sorted.get(at).copied().unwrap_or(f64::NAN)
    }
}

impl FromIterator<f64> for Samples {
    fn from_iter<I: IntoIterator<Item = f64>>(samples: I) -> Self {
        Self(samples.into_iter().collect())
    }
}

/// The target that a measurement should meet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Bar {
    /// The minimum ratio of Aedile's result to the baseline.
    RatioAtLeast(f64),
    /// The maximum ratio of Aedile's result to the baseline.
    RatioAtMost(f64),
    /// The minimum median, and the source of that number.
    AtLeast(f64, &'static str),
    /// The maximum median, and the source of that number.
    AtMost(f64, &'static str),
    /// The maximum 99th percentile, and the source of that number.
    P99AtMost(f64, &'static str),
}

/// A measurement, shown as one row of the report.
#[derive(Clone, Debug, PartialEq)]
pub struct Measurement {
    /// A description of the measurement.
    pub what: String,
    /// The unit of the samples.
    pub unit: Unit,
    /// Aedile's samples.
    pub product: Samples,
    /// The baseline's name and its samples, from interleaved runs.
    pub baseline: Option<(&'static str, Samples)>,
    /// The target, or `None` for an informational measurement.
    pub bar: Option<Bar>,
}

impl Measurement {
    /// Creates a measurement with no baseline or target.
    pub fn new(what: impl Into<String>, unit: Unit, product: Samples) -> Self {
        Self {
            what: what.into(),
            unit,
            product,
            baseline: None,
            bar: None,
        }
    }

    /// Sets the baseline.
    #[must_use]
    pub fn beside(mut self, name: &'static str, baseline: Samples) -> Self {
        self.baseline = Some((name, baseline));
        self
    }

    /// Sets the target.
    #[must_use]
    pub fn must(mut self, bar: Bar) -> Self {
        self.bar = Some(bar);
        self
    }

    /// The ratio of Aedile's result to the baseline. This is the median of the per-round
    /// ratios, so that a temporary slowdown affects both sides. If the sample counts differ, it
    /// is the ratio of the medians.
    pub fn ratio(&self) -> Option<f64> {
        let (_, baseline) = self.baseline.as_ref()?;
        if self.product.runs() != baseline.runs() {
            return Some(self.product.median() / baseline.median());
        }
        let rounds = self.product.iter().zip(baseline.iter());
        Some(
            rounds
                .map(|(product, baseline)| product / baseline)
                .collect::<Samples>()
                .median(),
        )
    }

    /// Whether the target is met, or `None` if there is no target.
    pub fn holds(&self) -> Option<bool> {
        let ratio = self.ratio().unwrap_or(f64::NAN);
        Some(match self.bar? {
            Bar::RatioAtLeast(bar) => ratio >= bar,
            Bar::RatioAtMost(bar) => ratio <= bar,
            Bar::AtLeast(bar, _) => self.product.median() >= bar,
            Bar::AtMost(bar, _) => self.product.median() <= bar,
            Bar::P99AtMost(bar, _) => self.product.quantile(0.99) <= bar,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn samples(all: &[f64]) -> Samples {
        all.iter().copied().collect()
    }

    #[test]
    fn quantiles_are_samples() {
        let five = samples(&[5.0, 1.0, 4.0, 2.0, 3.0]);
        assert_eq!(five.median(), 3.0);
        assert_eq!(five.quantile(0.99), 5.0);
        assert_eq!(five.quantile(0.0), 1.0);
        assert_eq!(samples(&[2.0, 1.0]).median(), 1.0);
        assert!(samples(&[]).median().is_nan());
    }

    #[test]
    fn a_ratio_is_that_of_a_round() {
        let measurement = |baseline: &[f64]| {
            Measurement::new("x", Unit::Seconds, samples(&[1.0, 20.0, 30.0]))
                .beside("y", samples(baseline))
                .ratio()
        };
        // One round is slow: the ratio of the medians is 2, but two of three rounds have ratio
        // 1.
        assert_eq!(measurement(&[1.0, 10.0, 30.0]), Some(1.0));
        assert_eq!(measurement(&[10.0]), Some(2.0));
    }

    #[test]
    fn a_bar_holds_or_not() {
        let measurement = |bar| {
            Measurement::new("x", Unit::Seconds, samples(&[9.0, 10.0, 20.0]))
                .beside("y", samples(&[10.0]))
                .must(bar)
                .holds()
        };
        for (bar, holds) in [
            (Bar::RatioAtLeast(1.0), true),
            (Bar::RatioAtLeast(1.1), false),
            (Bar::RatioAtMost(1.0), true),
            (Bar::RatioAtMost(0.9), false),
            (Bar::AtLeast(10.0, ""), true),
            (Bar::AtLeast(10.1, ""), false),
            (Bar::AtMost(10.0, ""), true),
            (Bar::AtMost(9.9, ""), false),
            (Bar::P99AtMost(20.0, ""), true),
            (Bar::P99AtMost(19.0, ""), false),
        ] {
            assert_eq!(measurement(bar), Some(holds), "{bar:?}");
        }
        let nothing = Measurement::new("x", Unit::Seconds, samples(&[])).must(Bar::AtMost(1.0, ""));
        assert_eq!(nothing.holds(), Some(false), "no run proves nothing");
    }
}
