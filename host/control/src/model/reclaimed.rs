//! Reclaimed storage: what a run, a plugin or the whole cluster has removed from the store.
//!
//! Each plugin's running total is a JSON value under `aedile/reclaimed/` in the replicated
//! state, so any reader of the log has it. Objects of unknown size add no bytes.

use std::collections::BTreeMap;
use std::iter::Sum;
use std::ops::AddAssign;

use aedile_log::RunRecord;
use aedile_state::{Command, State};
use serde::{Deserialize, Serialize};

/// In the control range, which no plugin can write.
const PREFIX: &str = "aedile/reclaimed/";

/// What was removed from the store, and how much space that freed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Reclaimed {
    /// Bytes freed. A lower bound if any object's size is unknown.
    pub bytes: u64,
    /// Objects, noncurrent versions and incomplete uploads removed.
    pub objects: u64,
    /// How many of `objects` had an unknown size.
    pub unknown_size_objects: u64,
    /// How many of `objects` were deleted while bucket versioning was enabled, suspended or
    /// unreadable.
    pub versioned_objects: u64,
    /// The known size of those objects, which is not part of `bytes`.
    pub versioned_bytes: u64,
    /// How many of `objects` were noncurrent versions of data objects. Omitted if 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub purged_objects: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl Reclaimed {
    /// One removed object.
    pub fn object(size: Option<u64>) -> Self {
        Self {
            bytes: size.unwrap_or(0),
            objects: 1,
            unknown_size_objects: size.is_none().into(),
            ..Self::default()
        }
    }

    /// The same deletes in a bucket that may keep their data as noncurrent versions.
    pub fn versioned(self) -> Self {
        Self {
            bytes: 0,
            versioned_objects: self.objects,
            versioned_bytes: self.versioned_bytes.saturating_add(self.bytes),
            ..self
        }
    }

    /// Whether nothing was removed.
    pub fn is_empty(&self) -> bool {
        self.objects == 0
    }

    /// What a run reclaimed. `None` if the run's record has no such figure.
    pub fn of_run(run: &RunRecord) -> Option<Self> {
        super::run_detail::RunDetail::of(run).reclaimed
    }

    /// A plugin's stored total. An unreadable one counts as empty.
    pub fn stored(state: &State, plugin: &str) -> Self {
        let value = state.kv_get(&format!("{PREFIX}{plugin}"));
        value.and_then(Self::decode).unwrap_or_default()
    }

    fn decode(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }

    /// The command that stores this as a plugin's total.
    pub fn store(&self, plugin: &str) -> Command {
        Command::PutKv {
            key: format!("{PREFIX}{plugin}"),
            value: serde_json::json!(self).to_string().into_bytes(),
        }
    }
}

/// Saturates, because a catalog can state any size.
impl AddAssign for Reclaimed {
    fn add_assign(&mut self, more: Self) {
        for (sum, more) in [
            (&mut self.bytes, more.bytes),
            (&mut self.objects, more.objects),
            (&mut self.unknown_size_objects, more.unknown_size_objects),
            (&mut self.versioned_objects, more.versioned_objects),
            (&mut self.versioned_bytes, more.versioned_bytes),
            (&mut self.purged_objects, more.purged_objects),
        ] {
            *sum = sum.saturating_add(more);
        }
    }
}

impl Sum for Reclaimed {
    fn sum<I: Iterator<Item = Self>>(items: I) -> Self {
        let mut sum = Self::default();
        items.for_each(|item| sum += item);
        sum
    }
}

/// What all Aedile nodes have reclaimed so far, and what the destroyed queue still holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ReclaimedTotals {
    /// The sum over all plugins. A delete and the purge of its version count as one object.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub total: Reclaimed,
    /// The total of each plugin that has removed anything.
    pub plugins: BTreeMap<String, Reclaimed>,
    /// The known size of the objects marked for deletion, including held and parked ones.
    pub pending_bytes: u64,
    /// Objects marked for deletion whose size is unknown.
    pub pending_unknown_size_objects: u64,
}

impl ReclaimedTotals {
    /// Reads the totals. The cost does not depend on the size of the catalog.
    pub fn new(state: &State) -> Self {
        let plugins: BTreeMap<String, Reclaimed> = state
            .kv_scan(PREFIX, None)
            .filter_map(|(key, value)| {
                Some((
                    key.strip_prefix(PREFIX)?.to_owned(),
                    Reclaimed::decode(value)?,
                ))
            })
            .collect();
        let pending = state.marked_bytes();
        let mut total: Reclaimed = plugins.values().copied().sum();
        let counted_twice = total.versioned_objects.min(total.purged_objects);
        total.objects = total.objects.saturating_sub(counted_twice);
        Self {
            total,
            plugins,
            pending_bytes: u64::try_from(pending.bytes).unwrap_or(u64::MAX),
            pending_unknown_size_objects: pending.unknown,
        }
    }
}

/// The report of a pass or a plan, with the storage that it reclaims. In JSON, `reclaimed` is
/// one more field of the report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WithReclaimed<T> {
    /// The report.
    #[serde(flatten)]
    pub report: T,
    /// The storage reclaimed.
    pub reclaimed: Reclaimed,
}
