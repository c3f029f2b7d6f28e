//! Notices that the job's keys may have gone back to earlier values.

use serde::{Deserialize, Serialize};

use crate::{Host, fingerprint};

/// A restore changes this key, and so does the confirmation of an outdated database.
const LINEAGE_KEY: &str = "aedile/backup/lineage";
/// A failover that loses commits adds a key here, which sorts after the earlier ones.
const LOSSES_PREFIX: &str = "aedile/lost-commits/";
/// More than the host keeps.
const MAX_LOSSES: u32 = 100;

/// The period since the metadata database was last restored, was confirmed or lost commits. The
/// default is that of a database to which none of that has happened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Epoch {
    lineage: Option<u64>,
    last_loss: Option<String>,
}

impl Epoch {
    /// The epoch of the tick.
    pub fn current(host: &impl Host) -> Self {
        Self {
            lineage: host.kv_get(LINEAGE_KEY).map(fingerprint),
            last_loss: host.kv_keys(LOSSES_PREFIX, None, MAX_LOSSES).pop(),
        }
    }
}
