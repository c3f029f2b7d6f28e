//! The outcome of a single pass, and the entries that all reports share.

use aedile_state::Operation;
use serde::{Deserialize, Serialize};

/// An object that a pass would leave, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftObject {
    /// The object.
    pub id: u64,
    /// What its mark says.
    pub operation: String,
    /// Why it is left.
    pub reason: String,
}

/// An object that is left, for a list.
pub(crate) fn left(id: u64, operation: Operation, reason: &str) -> LeftObject {
    LeftObject {
        id,
        operation: operation_name(operation).to_owned(),
        reason: reason.to_owned(),
    }
}

/// The name of an operation as the plugins' interface has it.
pub(crate) fn operation_name(operation: Operation) -> &'static str {
    match operation {
        Operation::Delete => "delete",
        Operation::KeepData => "keep-data",
        Operation::DeepDelete => "deep-delete",
    }
}

/// A plugin that does not run, or not as the file beside it says, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The file, or the name of a built-in plugin.
    pub origin: String,
    /// The plugin's name, if it is known.
    pub plugin: Option<String>,
    /// What is wrong and what to do.
    pub text: String,
    /// Whether an older version goes on running.
    pub keeps_running: bool,
}

/// A value that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ParkedProblem {
    /// Its key.
    pub key: String,
    /// What is wrong, and what to do.
    pub text: String,
}

/// What a pass did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassTotals {
    /// Ticks that ran.
    pub ticks: u64,
    /// Objects whose bytes are gone.
    pub deleted: u64,
    /// Those of `deleted` that went as parts of a composite.
    #[serde(default)]
    pub parts: u64,
    /// Marks that left the destroyed queue.
    pub cleaned: u64,
    /// Reservations that expired.
    pub expired: u64,
    /// Other commands that changed the state.
    pub commands: u64,
    /// Marks that stay because an operator holds what they name.
    #[serde(default)]
    pub held: u64,
    /// Marks that are too young for their objects to go.
    #[serde(default)]
    pub waiting: u64,
}

/// How a single pass ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum Outcome {
    /// Nothing is left to do.
    Idle {
        /// What it did.
        totals: PassTotals,
    },
    /// Something was left.
    LeftOver {
        /// What it did.
        totals: PassTotals,
        /// Marks that stay until an operator does something: of composites whose
        /// links cannot be read.
        parked: Vec<LeftObject>,
        /// Marks that contradict the catalog.
        conflicts: Vec<LeftObject>,
        /// Objects that could not be deleted.
        failed: Vec<LeftObject>,
        /// Plugins whose tick failed: name and reason.
        plugins: Vec<(String, String)>,
        /// A doubt about the store as a whole.
        store_suspect: Option<String>,
    },
}

impl Outcome {
    /// What the pass did.
    pub fn totals(&self) -> PassTotals {
        match self {
            Self::Idle { totals } | Self::LeftOver { totals, .. } => *totals,
        }
    }

    /// Whether what is left is only conflicts and parked objects: nothing that
    /// another pass would change.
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
