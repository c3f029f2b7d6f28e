//! Generates the metrics reference from the admin crate's table.

use std::fmt::Write as _;

use aedile_admin::metrics::TABLE;

/// Path of the page.
pub const PAGE: &str = "docs/reference/metrics.md";

const HEAD: &str = "\
# Metrics

Generated from `host/admin/src/metrics/table.rs` by `make generated`; do not edit.

`GET /metrics` serves these in the Prometheus text format. Names include the unit.
Counters end in `_total` and start at 0 with the process. Those of a replaced plugin version
remain until the node restarts.
[examples/monitoring](../../examples/monitoring) has alerts and a Grafana dashboard.

| name | kind | labels | meaning |
|---|---|---|---|
";

/// Renders the page.
#[must_use]
pub fn page() -> String {
    let mut page = HEAD.to_owned();
    for metric in TABLE {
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
