//! Polls the lease rows until no term can be running a tick that an operator has stopped.

use std::time::Duration;

use aedile_clock::{BootInstant, SharedClock};
use aedile_control::LeaseStatus;
use aedile_log::{Log, LogError, Reader, RunRecord};

/// How long a freeze, a disable or a removal waits by default. It exceeds a tick's default `wall` limit.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// How many records of the lease history a poll reads.
const RECENT_TERMS: u32 = 200;
/// The pause between polls is a twentieth of the time so far, within these limits.
const MIN_POLL: Duration = Duration::from_millis(50);
const MAX_POLL: Duration = Duration::from_secs(1);
/// The least time that a poll gets, however little is left of the wait.
const MIN_ANSWER_TIME: Duration = Duration::from_secs(5);

/// The lease rows and their history.
#[derive(Debug)]
pub(crate) struct LeaseTables {
    /// The database's time before the others were read.
    pub(crate) now: i64,
    pub(crate) leases: Vec<LeaseStatus>,
    pub(crate) history: Vec<RunRecord>,
}

impl LeaseTables {
    pub(crate) async fn of_log(log: &Log) -> Result<Self, LogError> {
        let now = log.database_now().await?.0;
        let rows = log.records().leases().await?.into_iter();
        Ok(Self {
            now,
            leases: rows.map(|row| LeaseStatus::new(row, now)).collect(),
            history: optional(log.records().terms(RECENT_TERMS).await)?,
        })
    }

    pub(super) async fn of_reader(reader: &Reader) -> Result<Self, LogError> {
        let now = reader.database_now().await?.0;
        let rows = reader.lease_rows().await?.into_iter();
        Ok(Self {
            now,
            leases: rows.map(|row| LeaseStatus::new(row, now)).collect(),
            history: optional(reader.terms(RECENT_TERMS).await)?,
        })
    }
}

/// A table that is missing, or that this role may not read, shows no term's end.
pub(crate) fn optional<T>(rows: Result<Vec<T>, LogError>) -> Result<Vec<T>, LogError> {
    match rows {
        Err(LogError::MissingTable { .. } | LogError::Database { .. }) => Ok(Vec::new()),
        rows => rows,
    }
}

/// The time of one wait.
#[derive(Debug)]
pub(crate) struct Patience<'a> {
    clock: &'a SharedClock,
    started: BootInstant,
    timeout: Duration,
}

impl<'a> Patience<'a> {
    pub(crate) fn new(clock: &'a SharedClock, timeout: Duration) -> Self {
        Self {
            clock,
            started: clock.boot(),
            timeout,
        }
    }

    fn waited(&self) -> Duration {
        self.clock.boot().since(self.started)
    }

    /// Bounds one poll. Its error says why nothing is known.
    pub(crate) async fn poll<T>(
        &self,
        reading: impl Future<Output = Result<T, LogError>>,
    ) -> Result<T, String> {
        let left = self.timeout.saturating_sub(self.waited());
        let cause = match self.clock.timeout(left.max(MIN_ANSWER_TIME), reading).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(error)) => crate::describe(&error),
            Err(elapsed) => elapsed.to_string(),
        };
        Err(format!("the leases cannot be read: {cause}"))
    }

    /// Waits for the next poll. Returns false if the time is up.
    pub(crate) async fn pause(&self) -> bool {
        let waited = self.waited();
        if waited >= self.timeout {
            return false;
        }
        self.clock
            .sleep((waited / 20).clamp(MIN_POLL, MAX_POLL))
            .await;
        true
    }
}
