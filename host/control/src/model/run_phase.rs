//! What the next tick of an unfinished scheduled run follows.

use serde::{Deserialize, Serialize};

/// What the next tick of a scheduled run is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// Its next tick is its first.
    #[default]
    Due,
    /// Its next tick starts another attempt.
    Retrying,
    /// Its next tick follows `more`.
    Continuing,
}
