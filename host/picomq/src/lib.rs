//! PicoMQ's garbage collection: which objects may be deleted, and the sweeps that find the unmarked ones.
//!
//! [`judge()`] decides whether the catalog allows deleting a marked object, and [`known`]
//! whether a stored object is still referenced. `Protections::of` adds operator holds, the
//! undelete window and the trash. A delete must also pass the parked list and the checks of
//! [`aedile_guard::Guards`]. [`Gc`] has the state of all these during one term.
//!
//! [`sweeps`] acts only through [`guard`], which knows nothing of it. This crate is internal to
//! Aedile, and its API may change in any release.

pub mod guard;
pub mod sweeps;

use std::collections::{HashMap, HashSet};

use aedile_state::ObjectId;
use foldhash::fast::RandomState;
pub use guard::composites::{RecordedParts, recorded_parts};
pub use guard::delete::deferred::{DeferReason, DeferredDeletes, RetryPolicy};
pub use guard::delete::{CallLimit, Deletion, NOT_SENT, Refusal};
pub use guard::gc::Gc;
pub(crate) use guard::judge::{CleanVerdict, judge_clean};
pub use guard::judge::{Conflict, PartVerdict, Verdict, WITHOUT_GUARD, judge, judge_part};
pub(crate) use guard::link_loader::LinkPin;
pub use guard::links::{LinkIndex, LinkState};
pub use guard::orphan::{NotOrphan, known};
pub use guard::parking::update_parked;
pub(crate) use guard::protection::{Basis, Protection, Protections, Streams};
pub use guard::usage;
pub use guard::window::{Window, undelete_time_left, window_cutoff};
pub use sweeps::orphans::describe::describe_uncatalogued;
pub use sweeps::orphans::trash::OrphanDelays;

/// The delete path hashes each id a dozen times, so it avoids the slower default hasher.
type IdMap<V> = HashMap<ObjectId, V, RandomState>;
type IdSet = HashSet<ObjectId, RandomState>;

/// Maximum objects per delete chunk or clean command.
pub(crate) const CHUNK: usize = 1000;
