//! Purges noncurrent versions of PicoMQ data objects that nothing refers to.
//!
//! The host decides which are eligible, and rechecks each before it sends the request.

use aedile_leftovers::{Config, sweep};
use aedile_plugin::{Failure, Host, Plugin, Report, Version};

/// The plugin.
#[derive(Debug)]
pub struct Versions;

impl Plugin for Versions {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.validate()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        sweep::<Version>(host, config)
    }
}

aedile_plugin::export!(Versions);

#[cfg(test)]
mod tests {
    #[test]
    fn manifest_is_valid() {
        aedile_plugin::testing::check_manifest::<super::Versions>(env!("CARGO_PKG_VERSION"))
            .expect("a valid manifest");
    }
}
