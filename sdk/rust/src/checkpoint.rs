//! Holds the checkpoints of [`NewRecords`](crate::NewRecords) until the tick has succeeded.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::{Value, json};

use crate::imports::Imports;
use crate::json::own_key;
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
    /// The author's value, which is kept even if this tick does not use it.
    value: Option<Value>,
    value_changed: bool,
    /// Why `value` may not match `offsets`, so that neither can be saved.
    pub(crate) obstacle: Option<Failure>,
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
        let mut stored = Self::load(host, &key)?;
        // A name that is missing now may come back with the same streams.
        if !partitions.is_empty() {
            stored.offsets.retain(|id, _| partitions.contains(id));
        }
        let stored = Rc::new(RefCell::new(stored));
        let checkpoint = OPEN.with_borrow_mut(|open| open.entry(key).or_insert(stored).clone());
        checkpoint.borrow_mut().unfinished = partitions.len();
        SAVE.set(Some(save));
        Ok(checkpoint)
    }

    /// The stored form is the offsets, or `{"offsets": …, "value": …}`.
    fn load(host: &impl Host, key: &str) -> Result<Self, Failure> {
        let Some(mut stored) = host.get_json::<Value>(key)? else {
            return Ok(Self::default());
        };
        let value = stored.get_mut("value").map(Value::take);
        if value.is_some() {
            stored = stored["offsets"].take();
        }
        let offsets = serde_json::from_value(stored).map_err(|error| {
            let key = own_key(host, key);
            Failure::Reject(format!("cannot decode the key `{key}`: {error}"))
        })?;
        Ok(Self {
            offsets,
            value,
            ..Self::default()
        })
    }

    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.obstacle.clone().map_or(Ok(()), Err)
    }

    pub(crate) fn value(&self) -> Option<&Value> {
        self.value.as_ref()
    }

    pub(crate) fn set_value(&mut self, value: Value, original: &Value) {
        self.value_changed |= value != *original;
        self.value = Some(value);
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

/// Stores the checkpoints that have changed, and asks for another tick if records remain.
pub(crate) fn save(host: &mut impl Host, mut report: Report) -> Result<Report, Failure> {
    let open = OPEN.take();
    open.values()
        .try_for_each(|shared| shared.borrow().check())?;
    for (key, checkpoint) in open {
        let checkpoint = checkpoint.borrow();
        if !checkpoint.moved && !checkpoint.value_changed {
            continue;
        }
        let offsets = &checkpoint.offsets;
        match &checkpoint.value {
            Some(value) => host.set_json(&key, &json!({"offsets": offsets, "value": value}))?,
            None => host.set_json(&key, offsets)?,
        }
        report.more |= checkpoint.moved && checkpoint.unfinished > 0;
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
