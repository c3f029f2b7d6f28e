//! Holds the checkpoints of [`NewRecords`](crate::NewRecords) until the tick has succeeded.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use crate::imports::Imports;
use crate::{Failure, Host, Report, StreamId};

/// The next offset of each partition.
type Offsets = BTreeMap<StreamId, u64>;

type Save = fn(&mut Imports, Report) -> Result<Report, Failure>;

thread_local! {
    /// This tick's checkpoints, by key.
    static OPEN: RefCell<BTreeMap<String, Rc<RefCell<Checkpoint>>>> = RefCell::default();
    /// Set on first use. A direct call would make every module import `commands.put-kv`.
    static SAVE: Cell<Option<Save>> = const { Cell::new(None) };
}

/// How far the records of one name have been handled.
#[derive(Debug, Default)]
pub(crate) struct Checkpoint {
    offsets: Offsets,
    moved: bool,
    /// The number of partitions that have not been handled to their end.
    pub(crate) unfinished: usize,
}

impl Checkpoint {
    /// Loads the checkpoint of a name, or continues it if this tick has already done so.
    pub(crate) fn open(
        host: &impl Host,
        name: &str,
        partitions: &[StreamId],
    ) -> Result<Rc<RefCell<Self>>, Failure> {
        let key = format!("checkpoints{name}");
        let mut offsets: Offsets = host.get_json(&key)?.unwrap_or_default();
        offsets.retain(|id, _| partitions.contains(id));
        let stored = Rc::new(RefCell::new(Self {
            offsets,
            ..Self::default()
        }));
        let checkpoint = OPEN.with_borrow_mut(|open| open.entry(key).or_insert(stored).clone());
        checkpoint.borrow_mut().unfinished = partitions.len();
        SAVE.set(Some(save));
        Ok(checkpoint)
    }

    pub(crate) fn offset(&self, id: StreamId) -> u64 {
        self.offsets.get(&id).copied().unwrap_or(0)
    }

    pub(crate) fn advance(&mut self, id: StreamId, offset: u64) {
        if offset > self.offset(id) {
            self.offsets.insert(id, offset);
            self.moved = true;
        }
    }
}

/// Stores the checkpoints that have moved, and asks for another tick if records remain.
pub(crate) fn save(host: &mut impl Host, mut report: Report) -> Result<Report, Failure> {
    for (key, checkpoint) in OPEN.take() {
        let checkpoint = checkpoint.borrow();
        if checkpoint.moved {
            host.set_json(&key, &checkpoint.offsets)?;
            report.more |= checkpoint.unfinished > 0;
        }
    }
    Ok(report)
}

/// Like [`save`], on the real host.
pub(crate) fn save_if_used(report: Report) -> Result<Report, Failure> {
    match SAVE.get() {
        Some(save) => save(&mut Imports::new(), report),
        None => Ok(report),
    }
}

/// Forgets what a failed tick left behind. Only native tests run several ticks in one instance.
pub(crate) fn discard() {
    OPEN.take();
}
