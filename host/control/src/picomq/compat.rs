//! How Aedile shares a cluster with each version of PicoMQ.

use aedile_lease::LeaseName;
use aedile_log::{PICOMQ_LEASE, Verification, View};
use aedile_state::{Dialect, State};
use serde::Serialize;

use crate::SHARED_LEASE;
use crate::model::error::RuntimeError;
use crate::model::status::LeaseStatus;

/// What PicoMQ's lease row gates, and therefore whether Aedile may hold it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeasePolicy {
    /// Work that Aedile does too. Both elect on `meta_lease`.
    Shared,
    /// Also token and TTL sweeps. Aedile elects on its own row, and holds `meta_lease`
    /// in addition only if told to take over.
    OnRequest,
    /// Also node failover. Aedile elects on its own row and never takes `meta_lease`.
    Never,
}

impl LeasePolicy {
    /// The policy for a dialect.
    pub fn of(dialect: Dialect) -> Self {
        match dialect {
            Dialect::Base | Dialect::Auth => Self::Shared,
            Dialect::Kafka => Self::OnRequest,
            _ => Self::Never,
        }
    }

    /// The row that elects Aedile's leader.
    pub fn row(self) -> LeaseName {
        match self {
            Self::Shared => LeaseName::Shared,
            Self::OnRequest | Self::Never => LeaseName::own_row(),
        }
    }

    /// Whether Aedile may take over PicoMQ's row, with a warning if that has a cost.
    ///
    /// # Errors
    /// Taking the row would stop PicoMQ's node failover.
    pub fn check_take_over(self) -> Result<Option<&'static str>, RuntimeError> {
        match self {
            Self::Shared => Ok(None),
            Self::OnRequest => Ok(Some(
                "with --take-over, PicoMQ stops its sweeps of expired tokens and topic TTLs",
            )),
            Self::Never => Err(RuntimeError::Option {
                option: "take-over",
                reason: "on this version of PicoMQ, taking its lease would stop node failover; \
                         remove --take-over, and Aedile runs alongside PicoMQ's cleaner"
                    .to_owned(),
            }),
        }
    }
}

/// PicoMQ's row, `meta_lease`, among the listed leases.
pub fn picomq_lease(leases: &[LeaseStatus]) -> Option<&LeaseStatus> {
    let named = |name| leases.iter().find(|row| row.name == name);
    named(PICOMQ_LEASE).or(named(SHARED_LEASE))
}

/// Why holds, the undelete window and the delete rate cannot be enforced right now.
/// `None` while Aedile keeps PicoMQ's cleaner from running.
pub fn unenforced_holds(dialect: Dialect, leases: &[LeaseStatus]) -> Option<String> {
    let ours = picomq_lease(leases).is_some_and(|row| row.left_ms > 0 && !row.native);
    let remedy = match LeasePolicy::of(dialect) {
        LeasePolicy::Never => {
            "it cannot be stopped on this version of PicoMQ; use a versioned bucket or copy the objects"
        }
        _ if ours => return None,
        _ => "it runs whenever a PicoMQ node holds the lease; give your Aedile nodes --take-over",
    };
    Some(format!(
        "PicoMQ's own cleaner ignores holds, --min-age and --delete-rate and may delete held \
         objects: {remedy}"
    ))
}

/// Refuses destructive work while the dialect's rules are not confirmed.
pub fn require_confirmed(state: &State) -> Result<(), String> {
    if state.is_dialect_confirmed() {
        return Ok(());
    }
    let (finding, flags) = if state.is_ambiguous() {
        let finding = format!(
            "the log fits dialect {}, so {} marks on which they disagree are left alone",
            state.candidates(),
            state.disputed_marks()
        );
        (finding, "--dialect with --trust-dialect")
    } else {
        (
            format!(
                "dialect {} is not verified for this cluster",
                state.dialect()
            ),
            "--trust-dialect",
        )
    };
    Err(format!(
        "{finding}; orphan deletion, destructive commands and snapshot writing wait until a \
         running node has matched a PicoMQ snapshot ({flags} skips the wait)"
    ))
}

/// A cluster's dialect and how well it is established.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct DialectStatus {
    /// The dialect in use; `None` for an empty log without a configured one.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub name: Option<&'static str>,
    /// The dialects that fit the data.
    pub candidates: Vec<&'static str>,
    /// Index of the last snapshot that matched a replayed state.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub verified_index: Option<u64>,
    /// When it matched, in Unix milliseconds.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub verified_at: Option<i64>,
    /// What waits for verification, and why; `None` if nothing does.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub restriction: Option<String>,
}

impl DialectStatus {
    /// The status of this view.
    pub fn new(view: &View, verification: Option<Verification>) -> Self {
        let state = &view.state;
        let known = view.index > 0 || state.configured_dialect().is_some();
        Self {
            name: known.then(|| state.dialect().name()),
            candidates: state.candidates().iter().map(Dialect::name).collect(),
            verified_index: verification.map(|found| found.index),
            verified_at: verification.map(|found| found.at.0),
            restriction: require_confirmed(state).err(),
        }
    }
}
