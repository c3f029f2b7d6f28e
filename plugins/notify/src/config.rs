//! The job's configuration.

use std::time::Duration;

use aedile_plugin::duration;
use serde::{Deserialize, Deserializer};

const MAX_TITLE_CHARS: usize = 60;

/// The configuration of an instance. No message quotes its URL, which may be secret.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    url: String,
    #[serde(default)]
    pub(crate) format: Format,
    title: Option<String>,
    #[serde(default, deserialize_with = "wait")]
    pub(crate) wait: Option<Duration>,
    pub(crate) jobs: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Format {
    #[default]
    Slack,
    Json,
}

fn wait<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    duration::deserialize_key("`wait`", from).map(Some)
}

impl Config {
    pub(crate) fn url(&self) -> &str {
        self.url.trim()
    }

    pub(crate) fn origin(&self) -> &str {
        aedile_endpoint::origin(self.url()).unwrap_or_default()
    }

    pub(crate) fn title(&self) -> &str {
        self.title.as_deref().map_or("Aedile", str::trim)
    }

    pub(crate) fn patterns(&self) -> impl Iterator<Item = &str> {
        self.jobs.iter().flatten().map(|pattern| pattern.trim())
    }

    pub(crate) fn watches(&self, job: &str) -> bool {
        self.jobs.is_none() || self.patterns().any(|pattern| matches(pattern, job))
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        aedile_endpoint::origin(self.url())?;
        let title = self.title();
        if !(1..=MAX_TITLE_CHARS).contains(&title.chars().count())
            || title.contains(char::is_control)
        {
            return Err(format!(
                "`title` must be one line of 1 to {MAX_TITLE_CHARS} characters"
            ));
        }
        if self.jobs.as_ref().is_some_and(Vec::is_empty) {
            return Err("`jobs` cannot be empty; omit it to report all jobs".to_owned());
        }
        match self.patterns().find(|pattern| !is_pattern(pattern)) {
            Some(pattern) => Err(format!(
                "`jobs` has {pattern:?}, which no job can match; use a name such as \"backup\", or \
                 the start of one and `*`, such as \"sql.*\""
            )),
            None => Ok(()),
        }
    }
}

fn is_pattern(text: &str) -> bool {
    let mut name = text.strip_suffix('*').unwrap_or(text).chars();
    !text.is_empty() && name.all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'))
}

pub(crate) fn matches(pattern: &str, job: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => job.starts_with(start),
        None => job == pattern,
    }
}
