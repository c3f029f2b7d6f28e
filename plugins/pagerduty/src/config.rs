//! The job's configuration.

use std::time::Duration;

use aedile_alerts::{Watch, deserialize_wait};
use serde::{Deserialize, Serialize};

const DEFAULT_ORIGIN: &str = "https://events.pagerduty.com";
const PATH: &str = "/v2/enqueue";
const ROUTING_KEY_CHARS: usize = 32;

/// The configuration of an instance.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub(crate) secret: String,
    url: Option<String>,
    #[serde(default)]
    pub(crate) severity: Severity,
    title: Option<String>,
    #[serde(default, deserialize_with = "deserialize_wait")]
    wait: Option<Duration>,
    jobs: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Severity {
    Critical,
    #[default]
    Error,
    Warning,
    Info,
}

impl Config {
    pub(crate) fn given_url(&self) -> &str {
        self.url.as_deref().map_or(DEFAULT_ORIGIN, str::trim)
    }

    pub(crate) fn url(&self) -> String {
        let url = self.given_url().trim_end_matches('/');
        let is_origin = aedile_endpoint::origin(url) == Ok(url);
        format!("{url}{}", if is_origin { PATH } else { "" })
    }

    pub(crate) fn watch(&self) -> Watch<'_> {
        Watch {
            title: self.title.as_deref(),
            wait: self.wait,
            patterns: self.jobs.as_deref(),
        }
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        // Later errors would quote the name.
        let mut words = self.secret.split(|c: char| !c.is_ascii_alphanumeric());
        if words.any(|word| word.len() >= ROUTING_KEY_CHARS) {
            return Err(
                "`secret` looks like a routing key; list the key under [secrets.NAME] on the \
                 nodes, and give that NAME"
                    .to_owned(),
            );
        }
        aedile_endpoint::origin(self.given_url())?;
        self.watch().check()
    }
}
