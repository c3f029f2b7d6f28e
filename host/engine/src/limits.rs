//! Per-tick resource limits.

use std::fmt;
use std::time::Duration;

/// Resource limits for one tick. A tick that is ended by a limit reports its [`LimitName`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes of linear memory, summed over the memories; 64 KiB to 4 GiB.
    pub memory: usize,
    /// Elements of tables, summed over the tables; up to 10 million.
    pub table_elements: usize,
    /// CPU time of the plugin's code and of in-memory host calls. Waiting for commands and
    /// storage is not charged. 10 ms to 1 h.
    pub cpu: Duration,
    /// Time from start to end, waiting included; at least `cpu`, up to 24 h.
    pub wall: Duration,
    /// How long an in-flight host call may continue once its tick must end. After that the
    /// call is cancelled and its outcome is unknown. Up to 10 min.
    pub grace: Duration,
    /// Bytes that one host call may carry in each direction; 4 KiB to 64 MiB.
    pub host_call_bytes: usize,
    /// Bytes of log output, counting 32 extra per line. Further lines are dropped and
    /// counted. Up to 16 MiB.
    pub log_bytes: usize,
    /// Commands proposed. Each list item counts as one, except that `clean-destroyed`
    /// counts one per thousand ids. An HTTP request also counts as one. SQL calls do not
    /// count; the time limits bound them.
    pub commands: u64,
    /// Storage requests. Each deleted item, listed page, head, read, write and copy counts as
    /// one.
    pub storage_operations: u64,
    /// Total bytes of the keys and values that the plugin may write in the replicated
    /// state. The [`Host`](crate::Host) enforces this by rejecting the put; the tick
    /// continues.
    pub kv_bytes: u64,
    /// Component handles alive at a time.
    pub handles: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            memory: 64 << 20,
            table_elements: 100_000,
            cpu: Duration::from_secs(5),
            wall: Duration::from_secs(60),
            grace: Duration::from_secs(10),
            host_call_bytes: 1 << 20,
            log_bytes: 64 << 10,
            commands: 10_000,
            storage_operations: 100_000,
            kv_bytes: 16 << 20,
            handles: 1_000,
        }
    }
}

/// A limit that is out of its range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{limit} is {value}; it must be {range}")]
pub struct LimitsError {
    /// The name of the limit.
    pub limit: &'static str,
    /// The configured value.
    pub value: String,
    /// The allowed range.
    pub range: &'static str,
}

impl Limits {
    /// Checks that every limit is in range.
    ///
    /// # Errors
    /// Returns the first limit that is out of range.
    pub fn validate(&self) -> Result<(), LimitsError> {
        let check = |ok: bool, limit, value: String, range| {
            if ok {
                Ok(())
            } else {
                Err(LimitsError {
                    limit,
                    value,
                    range,
                })
            }
        };
        let bytes = |value: usize| format!("{value} bytes");
        let time = |value: Duration| format!("{value:?}");
        check(
            (64 << 10..=4 << 30).contains(&self.memory),
            "memory",
            bytes(self.memory),
            "64 KiB to 4 GiB",
        )?;
        check(
            self.table_elements <= 10_000_000,
            "table elements",
            self.table_elements.to_string(),
            "at most 10 million",
        )?;
        check(
            (Duration::from_millis(10)..=Duration::from_secs(3600)).contains(&self.cpu),
            "cpu",
            time(self.cpu),
            "10 ms to 1 h",
        )?;
        check(
            (self.cpu..=Duration::from_secs(24 * 3600)).contains(&self.wall),
            "wall",
            time(self.wall),
            "at least the CPU time and at most 24 h",
        )?;
        check(
            self.grace <= Duration::from_secs(600),
            "grace",
            time(self.grace),
            "at most 10 min",
        )?;
        check(
            (4 << 10..=64 << 20).contains(&self.host_call_bytes),
            "host call bytes",
            bytes(self.host_call_bytes),
            "4 KiB to 64 MiB",
        )?;
        check(
            self.log_bytes <= 16 << 20,
            "log bytes",
            bytes(self.log_bytes),
            "at most 16 MiB",
        )
    }
}

/// Which limit a tick exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LimitName {
    /// [`Limits::memory`].
    Memory,
    /// [`Limits::table_elements`].
    TableElements,
    /// [`Limits::cpu`].
    Cpu,
    /// [`Limits::wall`].
    Wall,
    /// [`Limits::host_call_bytes`].
    HostCallBytes,
    /// [`Limits::commands`].
    Commands,
    /// [`Limits::storage_operations`].
    StorageOperations,
    /// Core instances, memories or tables: fixed at 1000 each.
    Instances,
    /// [`Limits::handles`].
    Handles,
    /// Bytes appended to the metadata log. The [`Host`](crate::Host) sets and enforces it.
    AppendBytes,
}

impl LimitName {
    /// The name in kebab case, as used in metric labels.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::TableElements => "table-elements",
            Self::Cpu => "cpu",
            Self::Wall => "wall",
            Self::HostCallBytes => "host-call-bytes",
            Self::Commands => "commands",
            Self::StorageOperations => "storage-operations",
            Self::Instances => "instances",
            Self::Handles => "handles",
            Self::AppendBytes => "append-bytes",
        }
    }
}

impl fmt::Display for LimitName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_in_range() {
        Limits::default().validate().expect("in range");
    }

    #[test]
    fn a_limit_out_of_range_is_named_with_its_range() {
        type Change = fn(&mut Limits);
        let cases: [(Change, &str); 6] = [
            (|limits| limits.memory = 1, "memory is 1 bytes"),
            (
                |limits| limits.table_elements = 20_000_000,
                "table elements",
            ),
            (|limits| limits.cpu = Duration::ZERO, "cpu is 0ns"),
            (|limits| limits.wall = Duration::from_secs(1), "wall is 1s"),
            (|limits| limits.host_call_bytes = 1 << 30, "host call bytes"),
            (|limits| limits.log_bytes = 1 << 30, "log bytes"),
        ];
        for (change, expected) in cases {
            let mut limits = Limits::default();
            change(&mut limits);
            let error = limits.validate().expect_err(expected).to_string();
            assert!(error.starts_with(expected), "{error}");
            assert!(error.contains("; it must be "), "{error}");
        }
    }
}
