//! Effects outside the metadata log, which a dry run reports instead of performing.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use aedile_storage::CopySource;

use super::BackendError;

/// The memory that a dry run may use for simulated resources, in bytes.
const OVERLAY_BYTES: usize = 256 << 20;

/// Whether the caller of [`Backend::begin`](super::Backend::begin) performs the effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Mode {
    /// Send the request.
    Live,
    /// The effect has been recorded. Send nothing.
    Simulated,
}

/// What a dry run has done to a resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Simulated {
    /// It was removed.
    Removed,
    /// It was written with these bytes.
    Written(Arc<[u8]>),
    /// A copy of something that the real store has.
    Copied {
        /// What was copied.
        source: CopySource,
        /// Its size in bytes.
        size: u64,
    },
}

impl Simulated {
    /// The resource's size in bytes, unless it was removed.
    pub fn size(&self) -> Option<u64> {
        match self {
            Self::Removed => None,
            Self::Written(bytes) => Some(bytes.len() as u64),
            Self::Copied { size, .. } => Some(*size),
        }
    }
}

/// A description of one request that changes something outside the log.
#[derive(Clone, Debug)]
pub struct Effect {
    pub(super) command: &'static str,
    pub(super) detail: String,
    content: Option<u64>,
    /// Memory that its simulation keeps outside `changes`.
    kept_bytes: usize,
    changes: Vec<(String, Simulated)>,
}

impl Effect {
    /// `detail` is shown to operators and must not contain secrets.
    pub fn new(command: &'static str, detail: impl Into<String>) -> Self {
        Self {
            command,
            detail: detail.into(),
            content: None,
            kept_bytes: 0,
            changes: Vec::new(),
        }
    }

    /// Sets the payload, which a canary compares but nothing displays.
    pub fn content(mut self, bytes: &[u8]) -> Self {
        self.content = Some(fingerprint(bytes));
        self
    }

    /// Counts memory that the caller keeps for the simulation against the dry run's limit.
    pub fn keeps(mut self, bytes: usize) -> Self {
        self.kept_bytes = bytes;
        self
    }

    /// Declares the state in which the effect leaves a resource. Later calls of a dry run
    /// observe it, and a plugin test compares it between runs.
    pub fn sets(mut self, resource: impl Into<String>, state: Simulated) -> Self {
        self.changes.push((resource.into(), state));
        self
    }

    /// Declares that the effect removes a resource.
    pub fn removes(self, resource: impl Into<String>) -> Self {
        self.sets(resource, Simulated::Removed)
    }

    /// A line that is equal for equal effects.
    pub(super) fn identity(&self) -> String {
        let content = self.content.map(|hash| format!(" [{hash:016x}]"));
        format!(
            "{} {}{}",
            self.command,
            self.detail,
            content.unwrap_or_default()
        )
    }
}

/// A hash for comparing payloads within one process.
pub fn fingerprint(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

/// Fails if a dry run cannot hold this many bytes.
pub fn check_capacity(bytes: usize) -> Result<(), BackendError> {
    if bytes > OVERLAY_BYTES {
        return Err(BackendError::Unavailable(format!(
            "a dry run can simulate at most {} MiB of writes",
            OVERLAY_BYTES >> 20
        )));
    }
    Ok(())
}

/// The resources that a dry run has changed, by name.
#[derive(Clone, Debug, Default)]
pub struct Overlay {
    /// The state of each changed resource, by name.
    pub resources: BTreeMap<String, Simulated>,
    /// The size of all effects so far. Overwritten files count too, because a plugin test
    /// keeps earlier states.
    bytes: usize,
}

impl Overlay {
    pub(super) fn apply(&mut self, effect: &Effect) -> Result<(), BackendError> {
        let sizes = effect.changes.iter().map(|(resource, state)| match state {
            Simulated::Written(bytes) => resource.len() + bytes.len(),
            Simulated::Removed | Simulated::Copied { .. } => resource.len(),
        });
        let bytes = self.bytes + effect.kept_bytes + effect.detail.len() + sizes.sum::<usize>();
        check_capacity(bytes)?;
        self.bytes = bytes;
        self.resources.extend(effect.changes.iter().cloned());
        Ok(())
    }
}
