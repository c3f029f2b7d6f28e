//! Operator requests to retry or forget parked objects.

use aedile_state::Command;
use serde::{Deserialize, Serialize};

use super::{REQUEST_PREFIX, VERSION};

/// An action on parked objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(tag = "ask", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Asked {
    /// Retry these objects, restarting their backoff schedule.
    Retry {
        /// The objects.
        objects: Vec<u64>,
    },
    /// Try all parked objects again.
    RetryAll,
    /// Remove these objects' marks without deleting their data. Objects in use stay in use.
    Forget {
        /// The objects.
        objects: Vec<u64>,
    },
}

/// A request as stored in the key-value map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Request {
    #[cfg_attr(feature = "openapi", schema(minimum = 1))]
    version: u32,
    /// The requested action.
    #[serde(flatten)]
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub asked: Asked,
    /// Who made the request.
    pub by: String,
    /// The time of the request, in Unix milliseconds.
    pub at: i64,
}

impl Request {
    /// Creates a request. `at` is in Unix milliseconds.
    pub fn new(asked: Asked, by: String, at: i64) -> Self {
        Self {
            version: VERSION,
            asked,
            by,
            at,
        }
    }

    /// The command that stores the request. `nonce` distinguishes requests made in the same
    /// millisecond.
    pub fn command(&self, nonce: u64) -> Command {
        Command::PutKvIfAbsent {
            key: format!("{REQUEST_PREFIX}{:020}-{nonce:016x}", self.at.max(0)),
            value: serde_json::to_vec(self).unwrap_or_default(),
        }
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, String> {
        let request: Self = serde_json::from_slice(value)
            .map_err(|error| format!("the value is not a valid request ({error})"))?;
        if request.version != VERSION {
            return Err(format!(
                "the request has format version {}, but this Aedile supports {VERSION}",
                request.version
            ));
        }
        Ok(request)
    }
}
