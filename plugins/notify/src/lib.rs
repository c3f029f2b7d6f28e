//! `notify`: posts to a webhook when a job starts failing, is late, is rolled back or recovers.

mod config;
mod format;
mod layout;
#[cfg(test)]
mod tests;

use aedile_alerts::{Entry, Medium, Message, Receiver, Undelivered, Webhook};
use aedile_plugin::{Failure, Host, Plugin, Report};

pub use crate::config::Config;

/// The plugin.
#[derive(Debug)]
pub struct Notify;

impl Plugin for Notify {
    type Config = Config;
    const MANIFEST: &'static str = include_str!("../manifest.json");

    fn validate(config: &Config) -> Result<(), String> {
        aedile_endpoint::origin(config.url())?;
        config.watch().check()
    }

    fn tick(host: &mut impl Host, config: &Config) -> Result<Report, Failure> {
        aedile_alerts::tick(host, config.watch(), config)
    }
}

aedile_plugin::export!(Notify);

impl Receiver for Config {
    const MEDIUM: Medium = Medium::Messages;

    fn origin(&self) -> &str {
        aedile_endpoint::origin(self.url()).unwrap_or_default()
    }

    fn warning(&self) -> Option<&str> {
        let has_path = self.url().len() > self.origin().len() + "/".len();
        (has_path && self.format.has_secret_urls(self.origin())).then_some(
            "anyone who can read the metadata can read `url`; move it to `@url` in `http-allow`",
        )
    }

    fn capacity(&self, jobs: &[Entry]) -> usize {
        self.format.capacity(jobs)
    }

    fn send(&self, host: &mut impl Host, message: &Message<'_>) -> Result<(), Undelivered> {
        let webhook = Webhook {
            url: self.url(),
            content_type: self.format.content_type(),
            settings: "the webhook's URL and credentials, and `format`",
        };
        webhook.post(host, self.format.body(message))
    }
}
