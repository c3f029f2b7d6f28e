//! Why a node does not contend for a lease.

/// Why a node does not contend for a lease.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Ineligible {
    /// Part of a normal start, for a node that would displace PicoMQ.
    #[error("verifying the store before taking over")]
    VerifyingStore,
    /// Part of a normal start, for a standalone node.
    #[error("comparing the database with the store")]
    ComparingWithStore,
    #[error("the node was started with --no-lease")]
    FollowerOnly,
    #[error("no job is enabled")]
    NoJob,
    #[error("the stop file stops every job on this node")]
    AllStopped,
    #[error("every job is quarantined; another node may try")]
    AllQuarantined,
    /// A fault of the log, the database, the store or this process.
    #[error("{0}")]
    Fault(String),
}
