//! The page of metrics, from the admin listener's own table.

use std::fmt::Write as _;

// The table alone: the crate that it belongs to takes minutes to build.
#[path = "../../host/admin/src/metrics/table.rs"]
pub mod table;

/// Where the page lies.
pub const PAGE: &str = "docs/metrics.md";

const HEAD: &str = "\
# Metrics

Made from `host/admin/src/metrics/table.rs` by `make generated`; change it there.

`GET /metrics` of the admin listener has them in the text form of Prometheus.
[examples/monitoring](../examples/monitoring) has alarms and a Grafana dashboard that
use them. The unit is in the name: seconds, bytes; what ends in `_total` only grows.
What is counted begins at 0 with the process.

| name | kind | labels | meaning |
|---|---|---|---|
";

/// The page.
#[must_use]
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    for metric in table::TABLE {
        let labels: Vec<String> = metric.labels.iter().map(|of| format!("`{of}`")).collect();
        let _ = writeln!(
            page,
            "| `{}` | {} | {} | {} |",
            metric.name,
            metric.kind.as_str(),
            labels.join(", "),
            metric.help
        );
    }
    page
}
