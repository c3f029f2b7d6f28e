//! A job's resource limits, as far as they differ from the defaults.

use std::time::Duration;

use aedile_engine::{Limits, LimitsError};
use serde::{Deserialize, Serialize};

use super::millis;

/// The limits that differ from the defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct LimitChanges {
    /// Bytes of linear memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub memory: Option<u64>,
    /// CPU time per tick, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub cpu_ms: Option<u64>,
    /// Wall-clock time per tick, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub wall_ms: Option<u64>,
    /// Bytes that one host call may carry in each direction.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub host_call_bytes: Option<u64>,
    /// Bytes of log output per tick.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub log_bytes: Option<u64>,
    /// Commands per tick.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub commands: Option<u64>,
    /// Object store requests per tick.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub storage_operations: Option<u64>,
    /// Bytes that the plugin's keys may occupy in the replicated state.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub kv_bytes: Option<u64>,
}

impl LimitChanges {
    /// The names of the limits in flags and settings files.
    pub const NAMES: [&'static str; 8] = [
        "memory",
        "cpu",
        "wall",
        "host-call-bytes",
        "log-bytes",
        "commands",
        "storage-operations",
        "kv-bytes",
    ];

    /// The limits in `set` that differ from the defaults.
    pub fn of(set: &Limits) -> Self {
        let default = Limits::default();
        Self {
            memory: changed(set.memory as u64, default.memory as u64),
            cpu_ms: changed(millis(set.cpu), millis(default.cpu)),
            wall_ms: changed(millis(set.wall), millis(default.wall)),
            host_call_bytes: changed(set.host_call_bytes as u64, default.host_call_bytes as u64),
            log_bytes: changed(set.log_bytes as u64, default.log_bytes as u64),
            commands: changed(set.commands, default.commands),
            storage_operations: changed(set.storage_operations, default.storage_operations),
            kv_bytes: changed(set.kv_bytes, default.kv_bytes),
        }
    }

    /// The default limits with these changes.
    pub fn applied(&self) -> Limits {
        let default = Limits::default();
        Limits {
            memory: self.memory.map_or(default.memory, size),
            cpu: self.cpu_ms.map_or(default.cpu, Duration::from_millis),
            wall: self.wall_ms.map_or(default.wall, Duration::from_millis),
            host_call_bytes: self.host_call_bytes.map_or(default.host_call_bytes, size),
            log_bytes: self.log_bytes.map_or(default.log_bytes, size),
            commands: self.commands.unwrap_or(default.commands),
            storage_operations: self
                .storage_operations
                .unwrap_or(default.storage_operations),
            kv_bytes: self.kv_bytes.unwrap_or(default.kv_bytes),
            ..default
        }
    }

    /// Checks the range of each limit.
    ///
    /// # Errors
    /// Returns the first limit that is out of range.
    pub fn check(&self) -> Result<(), LimitsError> {
        self.applied().validate()
    }
}

fn changed(set: u64, default: u64) -> Option<u64> {
    if set == default { None } else { Some(set) }
}

fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}
