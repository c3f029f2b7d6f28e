//! Selects plugins in a node's configuration.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::revisions::instance::{instance_of, module_of};
use crate::{is_job_name, is_name};

const INSTANCES: &str = ".*";

/// One plugin's name, or `NAME.*` for the instances of a module.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct JobPattern(String);

impl JobPattern {
    /// Reads a job's name, or `NAME.*` for a module's instances.
    pub fn parse(text: &str) -> Option<Self> {
        let is_valid = match text.strip_suffix(INSTANCES) {
            Some(module) => is_name(module),
            None => is_job_name(text),
        };
        if is_valid {
            Some(Self(text.to_owned()))
        } else {
            None
        }
    }

    /// Parses items that are separated by commas. The error quotes none of them.
    pub fn parse_list(text: &str) -> Result<BTreeSet<Self>, String> {
        let items = text
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty());
        let mut patterns = BTreeSet::new();
        for (position, item) in (1_usize..).zip(items) {
            let Some(pattern) = Self::parse(item) else {
                return Err(format!(
                    "item {position} is neither a job's name nor NAME.* for a module's instances; \
                     separate items with commas"
                ));
            };
            patterns.insert(pattern);
        }
        Ok(patterns)
    }

    /// Whether it is one plugin's name.
    pub fn is_exact(&self) -> bool {
        !self.0.ends_with(INSTANCES)
    }

    /// Whether it covers the job with this name.
    pub fn matches(&self, plugin: &str) -> bool {
        match self.0.strip_suffix(INSTANCES) {
            Some(module) => instance_of(plugin).is_some() && module_of(plugin) == module,
            None => self.0 == plugin,
        }
    }
}

impl fmt::Display for JobPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_stays_within_its_module() {
        let matched = |text| {
            let pattern = JobPattern::parse(text).unwrap();
            let mut plugins = vec!["job", "job.eu", "job.us", "jobs.eu", "other.job"];
            plugins.retain(|plugin| pattern.matches(plugin));
            plugins
        };
        assert_eq!(matched("job"), ["job"]);
        assert_eq!(matched("job.eu"), ["job.eu"]);
        assert_eq!(matched("job.*"), ["job.eu", "job.us"]);
        for text in ["", "*", ".*", "job*", "job.e*", "job.eu.*", "*.eu", "Job"] {
            assert_eq!(JobPattern::parse(text), None, "{text}");
        }
    }
}
