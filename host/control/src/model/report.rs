//! The outcome of a single pass, and the entries that all reports share.

use aedile_state::Operation;
use serde::{Deserialize, Serialize};

use crate::model::origin::Origin;

/// An object that is not deleted, with the reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LeftObject {
    /// Object id.
    pub id: u64,
    /// The operation of the object's mark.
    pub operation: String,
    /// Why the object is not deleted.
    pub reason: String,
}

/// Builds the report entry for a marked object.
pub fn left(id: u64, operation: Operation, reason: &str) -> LeftObject {
    LeftObject {
        id,
        operation: operation_name(operation).to_owned(),
        reason: reason.to_owned(),
    }
}

/// The name of an operation in the plugin interface.
pub fn operation_name(operation: Operation) -> &'static str {
    match operation {
        Operation::Delete => "delete",
        Operation::KeepData => "keep-data",
        Operation::DeepDelete => "deep-delete",
    }
}

/// A plugin whose module or settings failed to load.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = Problematic))]
pub struct Problem {
    /// The file, the directory or the revision.
    #[cfg_attr(feature = "openapi", schema(value_type = String))]
    pub origin: Origin,
    /// The plugin's name, if it is known.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub plugin: Option<String>,
    /// The cause and the remedy.
    pub text: String,
    /// Whether an older version is still running.
    pub keeps_running: bool,
}

/// An unreadable record of parked objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct ParkedProblem {
    /// The record's key.
    pub key: String,
    /// The cause and the remedy.
    pub text: String,
}

/// The totals of a pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassTotals {
    /// Ticks that ran.
    pub ticks: u64,
    /// Objects deleted from the store.
    pub deleted: u64,
    /// How many of the deleted objects were parts of a composite.
    #[serde(default)]
    pub parts: u64,
    /// Marks that left the destroyed queue.
    pub cleaned: u64,
    /// Reservations that expired.
    pub expired: u64,
    /// Other commands that changed the state.
    pub commands: u64,
    /// Marks that are protected by a hold.
    #[serde(default)]
    pub held: u64,
    /// Marks that are still inside the undelete window.
    #[serde(default)]
    pub waiting: u64,
}

/// How a single pass ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum Outcome {
    /// Nothing is left to do.
    Idle {
        /// The work done.
        totals: PassTotals,
    },
    /// Some work could not be completed.
    LeftOver {
        /// The work done.
        totals: PassTotals,
        /// Objects that need an operator, such as composites whose links are unreadable.
        parked: Vec<LeftObject>,
        /// Marks that contradict the catalog.
        conflicts: Vec<LeftObject>,
        /// Objects that could not be deleted.
        failed: Vec<LeftObject>,
        /// Plugins whose tick failed: name and reason.
        plugins: Vec<(String, String)>,
        /// Why the store may not belong to this cluster.
        store_suspect: Option<String>,
    },
}

impl Outcome {
    /// The work that the pass did.
    pub fn totals(&self) -> PassTotals {
        match self {
            Self::Idle { totals } | Self::LeftOver { totals, .. } => *totals,
        }
    }

    /// Whether only conflicts and parked objects remain, so that another pass would change
    /// nothing.
    pub fn only_conflicts_and_parked(&self) -> bool {
        match self {
            Self::Idle { .. } => false,
            Self::LeftOver {
                failed,
                plugins,
                store_suspect,
                ..
            } => failed.is_empty() && plugins.is_empty() && store_suspect.is_none(),
        }
    }
}
