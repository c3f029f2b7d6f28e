//! Formats measurements as Markdown tables, for the terminal and the report page.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::invocation::{MINIO, PICOMQ};
use crate::{Bar, Measurement, RealServer, Samples, Unit};

/// The minimum number of runs for a meaningful 99th percentile.
const MANY: usize = 100;

const HEAD: [&str; 7] = [
    "measurement",
    "median",
    "range",
    "baseline",
    "ratio",
    "target",
    "met",
];

/// Formats measurements as a Markdown table.
pub fn table(measurements: &[Measurement]) -> String {
    let mut text = String::new();
    let _ = writeln!(text, "| {} |", HEAD.join(" | "));
    let _ = writeln!(text, "|{}", "---|".repeat(HEAD.len()));
    for measurement in measurements {
        let _ = writeln!(text, "| {} |", cells(measurement).join(" | "));
    }
    text
}

fn cells(measurement: &Measurement) -> [String; 7] {
    let unit = measurement.unit;
    let product = &measurement.product;
    [
        measurement.what.clone(),
        format!("{} {unit}", number(product.median())),
        range(product),
        measurement
            .baseline
            .as_ref()
            .map_or_else(String::new, |(name, samples)| {
                format!("{} {unit} ({name})", number(samples.median()))
            }),
        measurement
            .ratio()
            .filter(|ratio| ratio.is_finite())
            .map_or_else(String::new, |ratio| format!("{ratio:.2}")),
        measurement
            .bar
            .map_or_else(String::new, |bar| must(bar, unit)),
        match measurement.holds() {
            None => String::new(),
            Some(true) => "yes".to_owned(),
            Some(false) => "**no**".to_owned(),
        },
    ]
}

/// Formats the minimum and maximum, and the 99th percentile if there are enough runs.
fn range(samples: &Samples) -> String {
    let [lowest, most, highest] = [0.0, 0.99, 1.0].map(|share| number(samples.quantile(share)));
    match samples.runs() {
        runs if runs < MANY => format!("{lowest} to {highest} ({runs} runs)"),
        runs => format!("{lowest} to {highest}, p99 {most} ({runs} runs)"),
    }
}

fn must(bar: Bar, unit: Unit) -> String {
    let why = |text: &str| match text {
        "" => String::new(),
        text => format!(" ({text})"),
    };
    match bar {
        Bar::RatioAtLeast(bar) => format!("ratio ≥ {bar}"),
        Bar::RatioAtMost(bar) => format!("ratio ≤ {bar}"),
        Bar::AtLeast(bar, text) => format!("≥ {} {unit}{}", number(bar), why(text)),
        Bar::AtMost(bar, text) => format!("≤ {} {unit}{}", number(bar), why(text)),
        Bar::P99AtMost(bar, text) => format!("p99 ≤ {} {unit}{}", number(bar), why(text)),
    }
}

/// Formats a number with two decimals below 10, and otherwise as an integer with grouped
/// thousands.
fn number(value: f64) -> String {
    if !value.is_finite() {
        return "–".to_owned();
    }
    if value < 10.0 {
        return format!("{value:.2}");
    }
    if value < 1000.0 {
        return format!("{value:.0}");
    }
    let digits = format!("{value:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// The prefix of a section heading.
const SECTION: &str = "\n## ";

/// A report page: an introduction, and a section for each benchmark run so far.
#[derive(Debug, Default)]
pub struct Page {
    introduction: String,
    sections: BTreeMap<String, String>,
}

impl Page {
    /// Parses an existing page so that individual sections can be replaced.
    pub fn parse(text: &str) -> Self {
        let mut sections = text.split(SECTION);
        Self {
            introduction: sections.next().unwrap_or_default().to_owned(),
            sections: sections
                .filter_map(|section| section.split_once('\n'))
                .map(|(name, rest)| (name.to_owned(), rest.trim().to_owned()))
                .collect(),
        }
    }

    /// The real server that a benchmark's section has results from, if any.
    pub fn real_server(&self, name: &str) -> Option<RealServer> {
        real_server(self.sections.get(name)?)
    }

    /// Sets a benchmark's section: its description, how it ran, and its measurements.
    ///
    /// # Errors
    /// The section has results from a real server, and the measurements are not from that one.
    pub fn set(
        &mut self,
        name: &str,
        about: &str,
        ran: &str,
        measurements: &[Measurement],
    ) -> anyhow::Result<()> {
        let text = format!("{about}\n\n{ran}\n\n{}", table(measurements).trim_end());
        if let Some(server) = self.real_server(name) {
            anyhow::ensure!(
                real_server(&text) == Some(server),
                "the results of `{name}` are from {0}, and this run used another server; \
                 point {1} at {0}",
                server.name,
                server.variable
            );
        }
        self.sections.insert(name.to_owned(), text);
        Ok(())
    }

    /// Renders the page, with its sections in the order of `names`.
    pub fn text(&self, names: &[&str]) -> String {
        let mut text = self.introduction.clone();
        for name in names {
            if let Some(section) = self.sections.get(*name) {
                let _ = write!(text, "{SECTION}{name}\n\n{section}\n");
            }
        }
        text
    }
}

fn real_server(section: &str) -> Option<RealServer> {
    let mut servers = [MINIO, PICOMQ].into_iter();
    servers.find(|server| section.contains(&format!(" on {} |", server.name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short() {
        for (value, text) in [
            (0.123, "0.12"),
            (12.3, "12"),
            (999.4, "999"),
            (1234.0, "1 234"),
            (1_234_567.0, "1 234 567"),
            (f64::NAN, "–"),
        ] {
            assert_eq!(number(value), text);
        }
    }

    #[test]
    fn a_page_keeps_the_sections_that_did_not_run() {
        let measurement = |runs: f64| {
            [Measurement::new(
                "x",
                Unit::Seconds,
                [runs].into_iter().collect(),
            )]
        };

        let names = ["append", "deploy"];
        let mut page = Page::default();
        page.set("deploy", "About it.", "monday", &measurement(1.0))
            .unwrap();
        page.set("append", "About it.", "monday", &measurement(2.0))
            .unwrap();
        let before = page.text(&names);

        let mut page = Page::parse(&before);
        assert_eq!(page.text(&names), before);
        page.set("append", "About it.", "tuesday", &measurement(3.0))
            .unwrap();
        let after = page.text(&names);
        let (append, deploy) = after.split_once("## deploy").unwrap();
        assert!(
            append.contains("tuesday") && append.contains("3.00 s"),
            "{append}"
        );
        assert!(
            deploy.contains("monday") && deploy.contains("1.00 s"),
            "{deploy}"
        );
    }

    #[test]
    fn each_published_page_has_its_own_benchmarks_and_survives_a_rewrite() {
        for bench in crate::ALL {
            let published = aedile_tests_support::tools::text(bench.page());
            let page = Page::parse(&published);
            assert!(page.sections.contains_key(bench.name), "{}", bench.name);
            let own = crate::ALL
                .iter()
                .filter(|other| other.page() == bench.page());
            assert_eq!(
                page.text(&own.map(|other| other.name).collect::<Vec<_>>()),
                published
            );
        }
    }

    #[test]
    fn a_stand_in_cannot_replace_a_published_result_from_a_real_server() {
        let published = include_str!("../../../docs/design/benchmarks.md");
        let on = |server: &str| {
            let what = format!("10 objects on {server}");
            [Measurement::new(
                what,
                Unit::Seconds,
                [1.0].into_iter().collect(),
            )]
        };
        for (name, server) in [("pass", MINIO), ("redrive", PICOMQ)] {
            let mut page = Page::parse(published);
            let before = page.text(&[name]);
            assert_eq!(page.real_server(name), Some(server));
            assert!(page.set(name, "", "today", &on("a stand-in")).is_err());
            assert_eq!(page.text(&[name]), before);
            page.set(name, "", "today", &on(server.name)).unwrap();
            assert_ne!(page.text(&[name]), before);
        }
    }

    #[test]
    fn percentile_is_reported_for_many_runs() {
        let runs = |count: u32| range(&(1..=count).map(f64::from).collect());
        assert_eq!(runs(99), "1.00 to 99 (99 runs)");
        assert_eq!(runs(200), "1.00 to 200, p99 198 (200 runs)");
    }

    #[test]
    fn a_bar_that_does_not_hold_stands_out() {
        let measurement = Measurement::new(
            "reads",
            Unit::PerSecond("rows"),
            [10.0].into_iter().collect(),
        )
        .beside("slow", [20.0].into_iter().collect())
        .must(Bar::RatioAtLeast(1.0));
        let line = "| reads | 10 rows/s | 10 to 10 (1 runs) | 20 rows/s (slow) | 0.50 | ratio ≥ 1 | **no** |";
        assert!(table(&[measurement]).contains(line));
    }
}
