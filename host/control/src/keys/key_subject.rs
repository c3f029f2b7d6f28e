//! Maps a key to the plugin that it is about.

use crate::revisions::read::PRUNED_PREFIX;
use crate::runs::requested::job_of;
use crate::runs::requested::queue::{BY_ID, RETRIES};
use crate::{PREFIX, is_job_name};

/// The part of the control range where plugins have their keys.
pub const PLUGINS: &str = "aedile/kv/";

/// What a key holds for its plugin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// Its revisions.
    Revisions,
    /// Its requested runs.
    Requests,
    /// Its own data, or another record of the host.
    Other,
}

/// The plugin that a key is about, if any. Every `aedile/plugin-KIND/NAME` key counts, so a new kind
/// of record needs no entry here.
pub fn subject(key: &str) -> Option<(&str, Topic)> {
    if let Some(id) = BY_ID.iter().find_map(|prefix| key.strip_prefix(prefix)) {
        return Some((job_of(id)?, Topic::Requests));
    }
    let (kind, rest) = key.strip_prefix("aedile/")?.split_once('/')?;
    let (plugin, rest) = rest.split_once('/').unwrap_or((rest, ""));
    let topic = if key.starts_with(RETRIES) || (key.starts_with(PREFIX) && rest.starts_with("run/"))
    {
        Topic::Requests
    } else if key.starts_with(PREFIX) || key.starts_with(PRUNED_PREFIX) {
        Topic::Revisions
    } else if kind == "kv" || kind.starts_with("plugin-") {
        Topic::Other
    } else {
        return None;
    };
    if is_job_name(plugin) {
        Some((plugin, topic))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_name_their_plugin() {
        for (key, topic) in [
            (
                "aedile/plugin/my-job.a/rev/0000000001",
                Some(Topic::Revisions),
            ),
            (
                "aedile/plugin-pruned/my-job.a/0000000004",
                Some(Topic::Revisions),
            ),
            ("aedile/plugin/my-job.a/run/1-2", Some(Topic::Requests)),
            (
                "aedile/plugin-run/cancel/my-job.a-0123456789abcdef",
                Some(Topic::Requests),
            ),
            ("aedile/plugin-retry/my-job.a/1-2", Some(Topic::Requests)),
            ("aedile/plugin-lease/my-job.a/night", Some(Topic::Other)),
            ("aedile/plugin-state/my-job.a", Some(Topic::Other)),
            ("aedile/kv/my-job.a/run/1", Some(Topic::Other)),
            ("aedile/hold/my-job.a", None),
            ("/aedile/kv/my-job.a/stream", None),
        ] {
            assert_eq!(
                subject(key),
                topic.map(|topic| ("my-job.a", topic)),
                "{key}"
            );
        }
    }
}
