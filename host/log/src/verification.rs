//! The record that a cluster's dialect has been verified.
//!
//! It is kept in the table `aedile_dialect`, so that it outlives the process. The table
//! is optional: a role that cannot create or read it verifies again after each start.

use aedile_clock::UnixMillis;
use aedile_state::{Dialect, DialectSet};

use crate::store::SqlBackend;
use crate::{LogError, View};

/// A replayed state matched a snapshot that rules out the other dialects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verification {
    /// The dialect whose rules produced the snapshot.
    pub dialect: Dialect,
    /// Index of the snapshot.
    pub index: u64,
    /// When they were compared, by the comparing node's clock.
    pub at: UnixMillis,
}

impl Verification {
    /// The verification that a match under these dialects amounts to, if it is conclusive.
    pub(crate) fn of(matching: DialectSet, index: u64, at: UnixMillis) -> Option<Self> {
        let found = Self {
            dialect: matching.iter().next()?,
            index,
            at,
        };
        matching
            .iter()
            .all(|dialect| found.fitting().contains(dialect))
            .then_some(found)
    }

    /// The dialects it leaves. `auth` only adds a command, so no snapshot rules it out.
    pub(crate) fn fitting(self) -> DialectSet {
        let auth = self.dialect.is_prerelease().then_some(Dialect::Auth);
        auth.into_iter().chain([self.dialect]).collect()
    }
}

/// The stored verification, if it agrees with a snapshot that is being installed.
///
/// A lost answer is an error: the record is not read again before the next snapshot.
pub(crate) async fn load(
    store: &dyn SqlBackend,
    snapshot: &View,
) -> Result<Option<Verification>, LogError> {
    let stored = match store.verification().await {
        Ok(stored) => stored,
        Err(error @ (LogError::Unreachable { .. } | LogError::Timeout { .. })) => {
            return Err(error);
        }
        Err(error) => {
            tracing::debug!(%error, "cannot read the dialect verification");
            None
        }
    };
    // A record can outlive its log, so it never decides between candidates.
    Ok(stored.filter(|stored| stored.index <= snapshot.index && !snapshot.state.is_ambiguous()))
}

/// Stores a verification, or with `None` revokes the stored one.
pub(crate) async fn save(store: &dyn SqlBackend, verification: Option<Verification>) {
    if let Err(error) = store.set_verification(verification).await {
        tracing::warn!(%error, "cannot update the table aedile_dialect");
    }
}
