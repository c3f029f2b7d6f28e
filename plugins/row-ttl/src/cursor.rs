//! What a run carries from one tick to the next.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use aedile_plugin::{Failure, Host, TimestampMs};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::pace::Pace;
use crate::report::Kept;
use crate::target::Target;
use crate::walk::Route;

const KEY: &str = "cursor";

/// A costlier way to delete, which a run adopts once it has met the need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Precaution {
    /// Leave out the rows that a foreign key refers to.
    Guards,
    /// Give up on a locked row quickly.
    ShortWaits,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    owner: u64,
    /// The time of the run's first tick. Rows that expire later are left to the next run.
    pub(crate) began: TimestampMs,
    /// `None` until the run has planned it.
    pub(crate) route: Option<Route>,
    pub(crate) pace: Pace,
    pub(crate) precautions: Vec<Precaution>,
    pub(crate) kept: Kept,
}

/// Identifies a run, its configuration and its table's indexes. Another build may compute another
/// number, which only restarts the walk.
pub(crate) fn owner(run: &str, config: &Map<String, Value>, target: &Target) -> u64 {
    let mut hasher = DefaultHasher::new();
    (run, config, &target.table, &target.column.type_name).hash(&mut hasher);
    (&target.key, &target.time_index).hash(&mut hasher);
    hasher.finish()
}

impl Cursor {
    pub(crate) fn new(owner: u64, began: TimestampMs) -> Self {
        Self {
            owner,
            began,
            route: None,
            pace: Pace::FULL,
            precautions: Vec::new(),
            kept: Kept::default(),
        }
    }

    /// The stored cursor, unless it is damaged or another owner's.
    pub(crate) fn load(host: &impl Host, owner: u64) -> Option<Self> {
        let stored: Self = host.get_json(KEY).ok()??;
        (stored.owner == owner).then_some(stored)
    }

    pub(crate) fn save(&self, host: &mut impl Host) -> Result<(), Failure> {
        host.set_json(KEY, self)
    }

    /// Deletes any stored cursor, because it contains a row's key. One that remains does no harm.
    pub(crate) fn clear(host: &mut impl Host) {
        let key = format!("aedile/kv/{}/{KEY}", host.plugin());
        if host.kv_get(&key).is_some() && host.delete_kv(&[key]).is_err() {
            host.debug("the cursor could not be deleted");
        }
    }
}
