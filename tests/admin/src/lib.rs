//! Support for testing a real node's admin listener over HTTP.
//!
//! [`Client`] validates responses against the OpenAPI document, so an undocumented response
//! fails the test that receives it.

mod client;
mod contract;
mod embedded;
mod recording;

use aedile_admin::metrics::{Kind, TABLE};

pub use aedile_tests_support::tools::root;
pub use client::{Client, Reply, TOKEN};
pub use contract::Contract;
pub use embedded::Embedded;
pub use recording::Recording;

/// The metric that a series belongs to; `None` if it is not in the table.
pub fn metric_of(series: &str) -> Option<&'static str> {
    TABLE
        .iter()
        .find(|metric| {
            let parts: &[&str] = match metric.kind {
                Kind::Histogram => &["_bucket", "_sum", "_count"],
                _ => &[""],
            };
            series
                .strip_prefix(metric.name)
                .is_some_and(|rest| parts.contains(&rest))
        })
        .map(|metric| metric.name)
}
