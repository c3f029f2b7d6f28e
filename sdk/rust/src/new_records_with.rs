//! Iteration over new records, with a value that is saved in the same write as the checkpoint.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::checkpoint::Checkpoint;
use crate::{Failure, Host, NewRecords, StreamRecord};

/// Like [`NewRecords`], with a value that reflects each record exactly once.
///
/// ```
/// # use aedile_plugin::{Error, Host, NewRecordsWith, Report};
/// # fn run(host: &mut impl Host) -> Result<Report, Error> {
/// let mut orders = NewRecordsWith::open(host, "/orders", 0_usize)?;
/// while let Some(order) = orders.next(host)? {
///     orders.value += order.body.map_or(0, |body| body.len());
/// }
/// # Ok(Report::idle())
/// # }
/// ```
///
/// To end the loop early, call [`stop`](Self::stop). A tick that changes the value and leaves the
/// loop in another way, such as `break`, is rejected: the value may or may not include the
/// current record.
#[derive(Debug)]
pub struct NewRecordsWith<T: Serialize> {
    /// Saved as JSON in the same write as the checkpoint. It outlives the stream.
    pub value: T,
    original: Value,
    name: String,
    records: NewRecords,
    position: Position,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    BetweenRecords,
    /// A record has been returned, but does not count as handled yet.
    InRecord,
    Stopped,
}

impl<T: Serialize> NewRecordsWith<T> {
    /// Continues from the checkpoint of `name`, with `initial` if that has no value yet. Needs the
    /// same grants as [`Host::new_records`].
    ///
    /// # Errors
    /// Fails if the stored value is not a `T`, or if another iterator is using it.
    pub fn open(host: &impl Host, name: &str, initial: T) -> Result<Self, Failure>
    where
        T: DeserializeOwned,
    {
        let (name, partitions) = match host.describe_stream(name)? {
            Some(stream) => (stream.name, stream.partitions),
            None => (
                format!("/{}", name.strip_prefix('/').unwrap_or(name)),
                Vec::new(),
            ),
        };
        let shared = Checkpoint::open(host, &name, &partitions)?;
        let mut checkpoint = shared.borrow_mut();
        checkpoint.check()?;
        let value = checkpoint.value().map_or(Ok(initial), T::deserialize);
        let value = value.map_err(|error| {
            Failure::Reject(format!("cannot decode the value for {name}: {error}"))
        })?;
        let original = encode(&name, &value)?;
        let in_use = format!("the value for {name} is still in use; drop its iterator first");
        checkpoint.obstacle = Some(Failure::Reject(in_use));
        Ok(Self {
            value,
            original,
            name,
            records: NewRecords::over(host, shared.clone(), partitions),
            position: Position::BetweenRecords,
        })
    }

    /// See [`NewRecords::next`].
    ///
    /// # Errors
    /// Fails if a partition cannot be read.
    pub fn next(&mut self, host: &impl Host) -> Result<Option<StreamRecord>, Failure> {
        if self.position == Position::Stopped {
            return Ok(None);
        }
        let record = self.records.next(host);
        self.position = match record {
            Ok(Some(_)) => Position::InRecord,
            _ => Position::BetweenRecords,
        };
        record
    }

    /// Ends the loop after the current record.
    pub fn stop(&mut self) {
        self.records.mark_handled();
        self.position = Position::Stopped;
    }

    fn hand_back(&self, checkpoint: &mut Checkpoint) -> Result<(), Failure> {
        let value = encode(&self.name, &self.value)?;
        if value != self.original && self.position == Position::InRecord {
            return Err(Failure::Reject(format!(
                "the loop over {} was left early and its value has changed; call stop() and let \
                 the loop end",
                self.name
            )));
        }
        checkpoint.set_value(value, &self.original);
        Ok(())
    }
}

impl<T: Serialize> Drop for NewRecordsWith<T> {
    fn drop(&mut self) {
        let mut checkpoint = self.records.checkpoint.borrow_mut();
        checkpoint.obstacle = self.hand_back(&mut checkpoint).err();
    }
}

fn encode(name: &str, value: &impl Serialize) -> Result<Value, Failure> {
    serde_json::to_value(value)
        .map_err(|error| Failure::Reject(format!("cannot encode the value for {name}: {error}")))
}
