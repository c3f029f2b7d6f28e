//! The scan cursor and findings, stored in the key-value map.

use aedile_plugin::{Host, ObjectId, TimestampMs};
use serde::{Deserialize, Serialize};

/// Maximum stored findings. Further findings are only counted.
pub(crate) const MAX_FINDINGS: usize = 1000;

/// Progress of a pass over the catalog.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Pass {
    /// When it began.
    pub(crate) began: TimestampMs,
    /// The last object that was looked up.
    pub(crate) after: Option<ObjectId>,
    /// The composite whose parts are being checked, and how many of them are done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) within: Option<(ObjectId, usize)>,
    /// Whether the pass is complete.
    pub(crate) ended: bool,
    /// Objects looked up so far.
    pub(crate) checked: u64,
}

impl Pass {
    pub(crate) fn begin(now: TimestampMs) -> Self {
        Self {
            began: now,
            after: None,
            within: None,
            ended: false,
            checked: 0,
        }
    }

    /// Loads the current or most recent pass. Returns `None` if it is missing or corrupt.
    pub(crate) fn load(host: &impl Host) -> Option<Self> {
        let bytes = host.kv_get(&key(host, "pass"))?;
        let pass = serde_json::from_slice(&bytes).ok();
        if pass.is_none() {
            host.warn("the saved scrub progress is damaged; starting a new pass");
        }
        pass
    }
}

/// How a stored object differs from the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Mismatch {
    /// The object is not in storage.
    Missing,
    /// The stored size, which differs from the committed size.
    Size(u64),
    /// The object is a composite whose links cannot be parsed.
    Links,
}

/// A suspected or confirmed loss.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Finding {
    /// The observed mismatch.
    pub(crate) wrong: Mismatch,
    /// The size in the catalog; 0 for a part.
    pub(crate) committed: u64,
    /// The live composite that links the object, if it is a part.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) part_of: Option<ObjectId>,
    /// When it was first seen.
    pub(crate) since: TimestampMs,
    /// Whether a later view still had the object, so that it is a loss.
    pub(crate) confirmed: bool,
    /// Start time of the pass that last checked the object.
    pub(crate) pass: TimestampMs,
}

/// Returns the stored findings in id order, and the keys of corrupt entries.
pub(crate) fn findings(host: &impl Host) -> (Vec<(ObjectId, Finding)>, Vec<String>) {
    let prefix = key(host, "found/");
    let (mut found, mut damaged) = (Vec::new(), Vec::new());
    let mut after: Option<String> = None;
    loop {
        let page = host.kv_scan(&prefix, after.as_deref(), 500);
        let Some(last) = page.last() else {
            return (found, damaged);
        };
        after = Some(last.key.clone());
        for entry in page {
            let id = entry.key[prefix.len()..].parse().ok();
            let finding = serde_json::from_slice(&entry.value).ok();
            match id.zip(finding) {
                Some(pair) => found.push(pair),
                None => damaged.push(entry.key),
            }
        }
    }
}

/// The key of an object's finding.
pub(crate) fn finding_key(host: &impl Host, id: ObjectId) -> String {
    key(host, &format!("found/{id:020}"))
}

/// A key of this plugin.
pub(crate) fn key(host: &impl Host, rest: &str) -> String {
    format!("aedile/kv/{}/{rest}", host.plugin())
}
