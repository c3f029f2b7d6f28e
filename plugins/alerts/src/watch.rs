//! The settings that every notifier has.

use std::time::Duration;

use aedile_plugin::{Failure, Host, JobHealth, duration};
use serde::Deserializer;

const MAX_TITLE_CHARS: usize = 60;
const PAGE: u32 = 2000;

/// The keys `title`, `wait` and `jobs`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Watch<'a> {
    /// Names the cluster.
    pub title: Option<&'a str>,
    /// How long a failure that may still pass must last.
    pub wait: Option<Duration>,
    /// The patterns of the jobs to report; by default all.
    pub patterns: Option<&'a [String]>,
}

/// Reads the key `wait`.
///
/// # Errors
/// It is no duration.
pub fn deserialize_wait<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Duration>, D::Error> {
    duration::deserialize_key("`wait`", from).map(Some)
}

impl<'a> Watch<'a> {
    pub(crate) fn title(self) -> &'a str {
        self.title.map_or("Aedile", str::trim)
    }

    fn patterns(self) -> impl Iterator<Item = &'a str> {
        let patterns = self.patterns.into_iter().flatten();
        patterns.map(|pattern| pattern.trim())
    }

    fn covers(self, job: &str) -> bool {
        self.patterns.is_none() || self.patterns().any(|pattern| matches(pattern, job))
    }

    /// Validates the keys.
    ///
    /// # Errors
    /// The first mistake.
    pub fn check(self) -> Result<(), String> {
        let title = self.title();
        if !(1..=MAX_TITLE_CHARS).contains(&title.chars().count())
            || title.contains(char::is_control)
        {
            return Err(format!(
                "`title` must be one line of 1 to {MAX_TITLE_CHARS} characters"
            ));
        }
        if self.patterns.is_some_and(<[String]>::is_empty) {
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

    /// Leaves out the notifier, because each failed delivery would cause another message.
    pub(crate) fn jobs(self, host: &impl Host) -> Result<Vec<JobHealth>, Failure> {
        let mut jobs = Vec::<JobHealth>::new();
        loop {
            let page = host.health_jobs(jobs.last().map(|job| &*job.name), PAGE)?;
            if page.is_empty() {
                break;
            }
            jobs.extend(page);
        }
        let own = host.plugin();
        jobs.retain(|job| job.name != own && self.covers(&job.name));
        Ok(jobs)
    }

    pub(crate) fn warn_of_unmatched_patterns(self, host: &impl Host, jobs: &[JobHealth]) {
        for pattern in self.patterns() {
            if !jobs.iter().any(|job| matches(pattern, &job.name)) {
                host.warn(&format!("no other job matches \"{pattern}\" in `jobs`"));
            }
        }
    }
}

fn is_pattern(text: &str) -> bool {
    let mut name = text.strip_suffix('*').unwrap_or(text).chars();
    !text.is_empty() && name.all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'))
}

fn matches(pattern: &str, job: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => job.starts_with(start),
        None => job == pattern,
    }
}
