//! The report of a dry run.

use serde::{Deserialize, Serialize};

use super::not_exercised::INTRODUCTION;
use super::report::{LeftObject, Problem};

/// An object that a pass would delete from the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedDelete {
    /// Object id.
    pub id: u64,
    /// Its key in the store.
    pub key: String,
    /// Size in bytes. Unset if the object is already absent from the store.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub bytes: Option<u64>,
    /// The mark's operation (`delete` or `deep-delete`), or `orphan` for an unmarked
    /// object. A part has the operation of its composite.
    pub operation: String,
    /// The composite that the object is deleted with. Unset if it is deleted for its own
    /// mark.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(nullable = false))]
    pub part_of: Option<u64>,
    /// Why the object can be deleted.
    pub reason: String,
    /// The plugin that requests the deletion.
    pub plugin: String,
}

/// A mark that a pass would remove from the destroyed queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedClean {
    /// Object id.
    pub id: u64,
    /// The mark's operation: `delete`, `keep-data` or `deep-delete`.
    pub operation: String,
}

/// A reservation that a pass would expire.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedExpiry {
    /// The reserved object.
    pub id: u64,
    /// The reservation's deadline, in Unix milliseconds.
    pub deadline: i64,
}

/// Any other command that a pass would propose.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedCommand {
    /// The plugin that proposes it.
    pub plugin: String,
    /// Name of the command.
    pub command: String,
    /// A human-readable summary of the arguments.
    pub detail: String,
}

impl PlannedCommand {
    /// The part of `detail` that warns of an answer which the dry run had to invent.
    pub fn warning(&self) -> Option<&str> {
        self.detail.find(INTRODUCTION).map(|at| &self.detail[at..])
    }
}

/// An orphan that a pass would not delete yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedOrphan {
    /// Object id.
    pub id: u64,
    /// Its key in the store.
    pub key: String,
    /// Size in bytes.
    pub bytes: u64,
    /// When a complete sweep first found the orphan, in Unix milliseconds by the database
    /// clock. For a new orphan, the time of the plan.
    pub first_seen: i64,
    /// Milliseconds since then that count towards the grace period.
    pub age_ms: u64,
    /// Why the orphan is kept.
    pub reason: String,
}

/// Results of the orphan sweep in a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedOrphans {
    /// Keys of any kind in the store.
    pub listed: u64,
    /// Data objects in the store.
    pub objects: u64,
    /// Number of orphans that would be kept. The others are in the plan's `deletes`.
    pub left: u64,
    /// Total size of the kept orphans in bytes.
    pub bytes: u64,
    /// The grace period in milliseconds.
    pub grace_ms: u64,
    /// Why orphan deletion is blocked, if it is.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub held: Option<String>,
    /// Up to 100,000 of the kept orphans, sorted by id.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub orphans: Vec<PlannedOrphan>,
}

/// How a plugin's ticks ended in the dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlannedTicks {
    /// Plugin name.
    pub plugin: String,
    /// Plugin version.
    pub version: String,
    /// Module digest.
    pub digest: String,
    /// Number of ticks run.
    pub ticks: u64,
    /// The error, if the plugin failed.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub failure: Option<String>,
}

/// The totals of a plan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct PlanTotals {
    /// Objects that would be deleted.
    pub deletes: u64,
    /// Bytes that would be deleted.
    pub bytes: u64,
    /// Marks that would leave the queue.
    pub cleans: u64,
    /// Reservations that would expire.
    pub expires: u64,
    /// Other commands.
    pub commands: u64,
    /// Parked objects.
    pub parked: u64,
    /// Marks that contradict the catalog.
    pub conflicts: u64,
    /// Other refusals.
    pub refused: u64,
    /// Marks that are protected by a hold.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub held: u64,
    /// Marks that are still inside the undelete window.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub waiting: u64,
}

/// The changes that a pass would make, as computed by a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Plan {
    /// The log index that the plan is based on.
    pub index: u64,
    /// Time by the database's clock, in Unix milliseconds.
    pub now: i64,
    /// Objects that would be deleted, in order.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub deletes: Vec<PlannedDelete>,
    /// Marks that would leave the destroyed queue.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub cleans: Vec<PlannedClean>,
    /// Reservations that would expire.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub expires: Vec<PlannedExpiry>,
    /// Other commands.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub commands: Vec<PlannedCommand>,
    /// Objects that need an operator, such as composites whose links are unreadable.
    pub parked: Vec<LeftObject>,
    /// Marks that contradict the catalog. Aedile never acts on them.
    pub conflicts: Vec<LeftObject>,
    /// Objects that the host would refuse for another reason.
    pub refused: Vec<LeftObject>,
    /// Marked objects that are protected by a hold.
    #[serde(default)]
    #[cfg_attr(feature = "openapi", schema(required))]
    pub held: Vec<LeftObject>,
    /// Why the store may not belong to this cluster. Nothing is deleted while this is set.
    #[cfg_attr(feature = "openapi", schema(required))]
    pub store_suspect: Option<String>,
    /// Results of the orphan sweep. Unset unless the `orphans` plugin runs.
    #[cfg_attr(feature = "openapi", schema(required, inline))]
    pub orphans: Option<PlannedOrphans>,
    /// The plugins' ticks.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub plugins: Vec<PlannedTicks>,
    /// Plugins that failed to load.
    pub problems: Vec<Problem>,
    /// Totals.
    #[cfg_attr(feature = "openapi", schema(inline))]
    pub totals: PlanTotals,
}
