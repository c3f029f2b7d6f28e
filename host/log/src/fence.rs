//! Makes an append conditional on a lease term.

use std::fmt;

/// The lease holder and epoch required for an append to commit.
///
/// The append's transaction reads the lease row after its insert and locks it until the
/// commit. A takeover therefore happens either before the append, which then fails, or
/// after it.
#[derive(Clone, PartialEq, Eq)]
pub struct Fence {
    /// Name of the row in `aedile_lease`; none for the row in `meta_lease`.
    pub(crate) name: Option<String>,
    pub(crate) holder: String,
    pub(crate) epoch: u64,
}

impl Fence {
    /// A term of the lease that PicoMQ nodes contend for too.
    pub fn shared(holder: impl Into<String>, epoch: u64) -> Self {
        Self {
            name: None,
            holder: holder.into(),
            epoch,
        }
    }

    /// A term of a named lease.
    pub fn named(name: impl Into<String>, holder: impl Into<String>, epoch: u64) -> Self {
        Self {
            name: Some(name.into()),
            holder: holder.into(),
            epoch,
        }
    }

    /// The message for a fenced-out append. `now` describes the current lease row.
    pub(crate) fn rejection(&self, now: &str) -> String {
        format!(
            "fenced out: the term of epoch {} has ended (lease row: {now})",
            self.epoch
        )
    }
}

impl fmt::Debug for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name.as_deref().unwrap_or("shared");
        write!(f, "Fence({name}, {} at {})", self.holder, self.epoch)
    }
}
