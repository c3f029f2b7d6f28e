//! What a run carries from one tick to the next.

use aedile_plugin::{Failure, Host, TimestampMs, fingerprint};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::count::counts::{ChildRows, Kept};
use crate::count::scan::Counter;
use crate::count::tally::Tally;
use crate::delete::faults::Faults;
use crate::delete::pace::Pace;
use crate::limits::survey::Survey;
use crate::progress::keys;
use crate::read::route::Route;
use crate::read::stride::Stride;
use crate::read::walk::Walker;
use crate::table::target::Target;

const KEY: &str = "cursor";

/// A costlier way to delete, which a run adopts once it has met the need.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Precaution {
    /// Read the foreign keys before the tick's time for deleting starts.
    Keys,
    /// Also leave out the rows that other expired rows refer to.
    Guards,
    /// Give up on a locked row quickly.
    ShortWaits,
    /// List the rows of all pages before deleting from them.
    Listing,
}

/// A pass of the sweep over the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pass {
    /// The passes before it.
    pub(crate) number: u32,
    /// The rows that those have deleted.
    pub(crate) deleted_before: u64,
}

/// What a run is doing. The stages are in order, and it skips those that it does not need.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// It counts the expired rows for its limits.
    Survey(Box<Survey>),
    #[default]
    Sweep,
    /// It has met only unreadable times, and looks for one that it can read.
    FindTime(Counter),
    /// It could delete none of the expired rows, and counts the table to see if they are most of it.
    FindShare(Counter),
    /// It counts the rows that were overdue at this time.
    FindOverdue(TimestampMs, Tally),
}

/// The fields with a default are missing from the cursors of earlier releases.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub(crate) owner: u64,
    #[serde(default)]
    run: String,
    /// The time of the run's first tick. Rows that expire later are left to the next run.
    pub(crate) began: TimestampMs,
    #[serde(default)]
    pub(crate) stage: Stage,
    /// The rest of the sweep.
    pub(crate) route: Route,
    #[serde(default)]
    pub(crate) pass: Pass,
    pub(crate) pace: Pace,
    #[serde(default)]
    pub(crate) stride: Stride,
    pub(crate) precautions: Vec<Precaution>,
    pub(crate) kept: Kept,
    /// The rows that all ticks have deleted.
    #[serde(default)]
    pub(crate) deleted: u64,
    #[serde(default)]
    pub(crate) deleted_children: ChildRows,
    /// The rows that the run had deleted before a failure, or another configuration or index, restarted it.
    #[serde(default)]
    pub(crate) deleted_earlier: u64,
    #[serde(default)]
    pub(crate) faults: Faults,
    /// Whether the sweep has returned to the rows that were too slow for an ordinary batch.
    #[serde(default)]
    pub(crate) is_patient: bool,
    /// Whether the sweep has stopped early, because it has used up what `max-delete` allowed.
    #[serde(default)]
    pub(crate) is_exhausted: bool,
    /// Whether the run takes several ticks, and the previous one has left overdue rows.
    #[serde(default)]
    pub(crate) is_catching_up: bool,
}

/// Identifies a run, its configuration and its table's indexes. Another build may compute another
/// number, which only restarts the walk.
pub(crate) fn owner(run: &str, config: &Map<String, Value>, target: &Target) -> u64 {
    let subject = (run, config, &target.table, &target.column.type_name);
    fingerprint((subject, &target.key, &target.time_index))
}

impl Cursor {
    /// Starts a walk, which replaces any stored one.
    pub(crate) fn start(
        host: &impl Host,
        run: &str,
        owner: u64,
        began: TimestampMs,
        walker: &Walker<'_>,
    ) -> Result<Self, Failure> {
        let target = walker.statements.target;
        let replaced = Self::stored(host).filter(|stored| stored.run == run);
        Ok(Self {
            owner,
            run: run.to_owned(),
            began,
            stage: Stage::Sweep,
            route: walker.route(host)?,
            pass: Pass::default(),
            pace: Pace::first(target.first_span()),
            stride: Stride::first(target.first_span(), target.heap.as_ref()),
            precautions: Vec::new(),
            kept: Kept::default(),
            deleted: 0,
            deleted_children: ChildRows::default(),
            deleted_earlier: replaced
                .map_or(0, |old| old.deleted_earlier + old.deleted)
                .max(host.run_totals().done),
            faults: Faults::default(),
            is_patient: false,
            is_exhausted: false,
            is_catching_up: false,
        })
    }

    fn stored(host: &impl Host) -> Option<Self> {
        host.get_json(KEY).ok().flatten()
    }

    /// The stored cursor, unless it is damaged or another owner's.
    pub(crate) fn load(host: &impl Host, owner: u64) -> Option<Self> {
        Self::stored(host).filter(|stored| stored.owner == owner)
    }

    /// Whether a tick that starts here has less to do, or an easier task, than one that starts there.
    pub(crate) fn is_ahead_of(&self, earlier: &Self) -> bool {
        self.stage != earlier.stage
            || self.route != earlier.route
            || self.pace.is_smaller_than(earlier.pace)
    }

    /// Whether the sweep has deleted nothing, and has met rows that could then fail the run.
    pub(crate) fn is_failing_so_far(&self) -> bool {
        let has_kept_rows = self.kept.are_only_unreadable() || self.kept.stuck() > 0;
        self.deleted == 0 && (self.faults.first.is_some() || has_kept_rows)
    }

    pub(crate) fn is_counting(&self) -> bool {
        matches!(self.stage, Stage::Survey(_))
    }

    pub(crate) fn save(&self, host: &mut impl Host) -> Result<(), Failure> {
        host.set_json(KEY, self)
    }

    /// Deletes any stored cursor, because it contains a row's key.
    pub(crate) fn clear(host: &mut impl Host) {
        keys::discard_if_present(host, KEY);
    }
}
