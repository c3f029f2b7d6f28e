//! Notices that the job's keys may have gone back to earlier values.

use aedile_plugin::Host;
use serde::{Deserialize, Serialize};

/// Every restore raises this number.
const GENERATION_KEY: &str = "aedile/backup/generation";
/// A failover that loses commits adds a key here, which sorts after the earlier ones.
const LOSSES_PREFIX: &str = "aedile/lost-commits/";
/// More than the host keeps.
const MAX_LOSSES: u32 = 100;

/// The period since the metadata database was last restored or lost commits. The default is that of
/// a database to which neither has happened.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Epoch {
    generation: Option<String>,
    last_loss: Option<String>,
}

impl Epoch {
    pub(crate) fn current(host: &impl Host) -> Self {
        let generation = host.kv_get(GENERATION_KEY);
        Self {
            generation: generation.map(|number| String::from_utf8_lossy(&number).into_owned()),
            last_loss: host.kv_keys(LOSSES_PREFIX, None, MAX_LOSSES).pop(),
        }
    }
}
