//! Aborts incomplete multipart uploads of PicoMQ data objects.
//!
//! The host decides which are eligible, and rechecks each before it sends the request.

use aedile_leftovers::{Config, sweep};
use aedile_plugin::{Failure, Host, Plugin, Report, Upload};

/// The plugin.
#[derive(Debug)]
pub struct Multipart;

impl Plugin for Multipart {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        config.validate()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        sweep::<Upload>(host, config)
    }
}

aedile_plugin::export!(Multipart);

#[cfg(test)]
mod tests {
    #[test]
    fn manifest_is_valid() {
        aedile_plugin::testing::check_manifest::<super::Multipart>(env!("CARGO_PKG_VERSION"))
            .expect("a valid manifest");
    }
}
