//! Whose log it is: PicoMQ's, or Aedile's alone.

use crate::State;

/// Marks a standalone database. Its value is random, and identifies the cluster.
pub const STANDALONE_KEY: &str = "aedile/standalone";

/// Who uses a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// PicoMQ has not started on it, but may. It may also have replaced a lost database.
    Undecided,
    /// A PicoMQ cluster.
    Picomq,
    /// Aedile alone, as an operator has declared.
    Standalone,
    /// It was standalone until PicoMQ started on it.
    FormerlyStandalone,
}

impl Mode {
    /// A PicoMQ node registers before it stores any record.
    pub fn of(state: &State) -> Self {
        match (state.nodes.len(), state.kv_get(STANDALONE_KEY)) {
            (0, None) => Self::Undecided,
            (0, Some(_)) => Self::Standalone,
            (_, None) => Self::Picomq,
            (_, Some(_)) => Self::FormerlyStandalone,
        }
    }

    /// Whether the cluster can have streams, with their objects and write-ahead logs.
    pub fn has_streams(self) -> bool {
        match self {
            Self::Undecided | Self::Picomq | Self::FormerlyStandalone => true,
            Self::Standalone => false,
        }
    }

    /// Whether Aedile truncates the log without being configured to.
    pub fn truncates_log(self) -> bool {
        match self {
            Self::Standalone => true,
            Self::Undecided | Self::Picomq | Self::FormerlyStandalone => false,
        }
    }

    /// Whether Aedile writes snapshots if an interval is configured.
    pub fn allows_snapshots(self) -> bool {
        match self {
            Self::Undecided | Self::Picomq | Self::Standalone => true,
            Self::FormerlyStandalone => false,
        }
    }

    /// Whether the database may be backed up. An undecided one may have replaced a lost one, and
    /// its dialect is a guess.
    pub fn allows_backups(self) -> bool {
        match self {
            Self::Picomq | Self::Standalone | Self::FormerlyStandalone => true,
            Self::Undecided => false,
        }
    }
}
