//! Whose log it is: PicoMQ's, or Aedile's alone.

use crate::State;

/// Marks a standalone database. Its value is random, and identifies the cluster.
pub const STANDALONE_KEY: &str = "aedile/standalone";

/// Who uses a database. A mode can be neither compared nor matched, so that every difference between
/// the modes is one of the questions below.
#[derive(Clone, Copy, Debug)]
pub struct Mode(Kind);

#[derive(Clone, Copy, Debug)]
enum Kind {
    /// PicoMQ has not started on it, but may. It may also have replaced a lost database.
    Undecided,
    /// A PicoMQ cluster.
    Picomq,
    /// Aedile alone, as an operator has declared.
    Standalone,
    /// It was standalone until PicoMQ started on it.
    FormerlyStandalone,
}

/// What makes a restored database the cluster's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreActivation {
    /// A PicoMQ node starts on it.
    PicomqStart,
    /// An operator runs `aedile store confirm`.
    OperatorConfirmation,
}

impl Mode {
    /// A PicoMQ node registers before it stores any record.
    pub fn of(state: &State) -> Self {
        Self(match (state.nodes.len(), state.kv_get(STANDALONE_KEY)) {
            (0, None) => Kind::Undecided,
            (0, Some(_)) => Kind::Standalone,
            (_, None) => Kind::Picomq,
            (_, Some(_)) => Kind::FormerlyStandalone,
        })
    }

    /// Whether a cluster has claimed the database, so that its log is that cluster's history. An
    /// unclaimed one gets no backup: it may have replaced a lost one, and its dialect is a guess.
    pub fn is_claimed(self) -> bool {
        match self.0 {
            Kind::Picomq | Kind::Standalone | Kind::FormerlyStandalone => true,
            Kind::Undecided => false,
        }
    }

    /// Whether a PicoMQ node has registered, and may be writing.
    pub fn has_picomq_nodes(self) -> bool {
        match self.0 {
            Kind::Picomq | Kind::FormerlyStandalone => true,
            Kind::Undecided | Kind::Standalone => false,
        }
    }

    /// Whether PicoMQ has started on a database that was set up to run without it.
    pub fn picomq_arrived_later(self) -> bool {
        match self.0 {
            Kind::FormerlyStandalone => true,
            Kind::Undecided | Kind::Picomq | Kind::Standalone => false,
        }
    }

    /// Whether the cluster can have streams, with their objects and write-ahead logs.
    pub fn has_streams(self) -> bool {
        match self.0 {
            Kind::Undecided | Kind::Picomq | Kind::FormerlyStandalone => true,
            Kind::Standalone => false,
        }
    }

    /// Whether Aedile truncates the log without being configured to.
    pub fn truncates_log(self) -> bool {
        match self.0 {
            Kind::Standalone => true,
            Kind::Undecided | Kind::Picomq | Kind::FormerlyStandalone => false,
        }
    }

    /// Whether Aedile writes snapshots if an interval is configured.
    pub fn allows_snapshots(self) -> bool {
        match self.0 {
            Kind::Undecided | Kind::Picomq | Kind::Standalone => true,
            Kind::FormerlyStandalone => false,
        }
    }

    /// Whether the database and its store name each other by the cluster's id. Otherwise, the catalog
    /// of objects identifies the store.
    pub fn pairs_with_store(self) -> bool {
        match self.0 {
            Kind::Standalone => true,
            Kind::Undecided | Kind::Picomq | Kind::FormerlyStandalone => false,
        }
    }

    /// Whether a node reloads a database that has lost its last rows, instead of halting.
    pub fn reloads_after_lost_rows(self) -> bool {
        match self.0 {
            Kind::Standalone => true,
            Kind::Undecided | Kind::Picomq | Kind::FormerlyStandalone => false,
        }
    }

    /// What a restored database waits for before it may act on the store.
    pub fn restore_activation(self) -> RestoreActivation {
        match self.0 {
            Kind::Standalone => RestoreActivation::OperatorConfirmation,
            Kind::Undecided | Kind::Picomq | Kind::FormerlyStandalone => {
                RestoreActivation::PicomqStart
            }
        }
    }

    /// The field `standalone` of reports. Behaviour depends on the other questions.
    pub fn is_reported_as_standalone(self) -> bool {
        match self.0 {
            Kind::Standalone => true,
            Kind::Undecided | Kind::Picomq | Kind::FormerlyStandalone => false,
        }
    }
}
