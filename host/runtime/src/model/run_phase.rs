//! What the next tick of an unfinished scheduled run follows.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Phase {
    #[default]
    Due,
    /// Its next tick starts another attempt.
    Retrying,
    /// Its next tick follows `more`.
    Continuing,
}
