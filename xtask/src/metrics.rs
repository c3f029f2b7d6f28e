//! Generates the metrics reference from the admin crate's table.

use std::fmt::Write as _;

use aedile_admin::metrics::TABLE;

/// Path of the page.
pub const PAGE: &str = "docs/reference/metrics.md";

const HEAD: &str = "\
# Metrics

Generated from `host/admin/src/metrics/table.rs` by `make generated`; do not edit.

Each node serves these metrics at `GET /metrics`, in the Prometheus text format. Names include the
unit. Counters end in `_total`, and start at 0 with the process. The label `plugin` is a job's name.

```sh
curl -s http://127.0.0.1:7460/metrics | grep '^aedile_job_health.*failing'
```

This prints a line for each job, with the value 1 if the job is failing.
[examples/monitoring](../../examples/monitoring) has alerts and a Grafana dashboard.

## All metrics

| name | kind | labels | meaning |
|---|---|---|---|
";

const REST: &str = "
## Rare cases

When a job changes to another version of its plugin, the counters of the previous version remain
until the node restarts.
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
    page.push_str(REST);
    page
}
