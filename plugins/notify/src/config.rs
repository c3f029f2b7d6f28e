//! The job's configuration.

use std::time::Duration;

use aedile_alerts::{Watch, deserialize_wait};
use serde::de::{Error as _, IntoDeserializer as _};
use serde::{Deserialize, Deserializer};

use crate::format::Format;

/// The configuration of an instance. No message quotes its URL, which may be secret.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    url: String,
    #[serde(default, deserialize_with = "format")]
    pub(crate) format: Format,
    title: Option<String>,
    #[serde(default, deserialize_with = "deserialize_wait")]
    wait: Option<Duration>,
    jobs: Option<Vec<String>>,
}

fn format<'de, D: Deserializer<'de>>(from: D) -> Result<Format, D::Error> {
    match &*String::deserialize(from)? {
        "pagerduty" => Err(D::Error::custom(
            "PagerDuty is no `format`, but a job of its own; name the job pagerduty.NAME",
        )),
        name => Format::deserialize(name.into_deserializer()),
    }
}

impl Config {
    pub(crate) fn url(&self) -> &str {
        self.url.trim()
    }

    pub(crate) fn watch(&self) -> Watch<'_> {
        Watch {
            title: self.title.as_deref(),
            wait: self.wait,
            patterns: self.jobs.as_deref(),
        }
    }
}
