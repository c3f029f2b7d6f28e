//! Blocks appends at a chosen step, and detects blocked appends.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use aedile_clock::{BootInstant, Clock, Sleep, SystemClock, UnixMillis};
use aedile_log::LogOptions;

use super::{lagging, until};
use crate::databases::Raw;

/// The statement timeout of [`patient`] clients.
const PATIENCE: Duration = Duration::from_secs(20);

/// Options for a lagging client whose appends may block for a long time.
pub fn patient() -> LogOptions {
    LogOptions {
        statement_timeout: PATIENCE,
        ..lagging()
    }
}

/// Builds a query over this database's sessions whose append is waiting for a lock. In `what`,
/// `sent` stands for a value that changes when the append is resent. MariaDB reports lock waits
/// only after a delay, so the query uses elapsed time instead: an unblocked statement does not
/// take that long, and if one did, the lock would still be held.
fn waiting(raw: &Raw, what: &str) -> String {
    match raw {
        Raw::Mariadb(_) => format!(
            "SELECT {} FROM information_schema.processlist WHERE db = DATABASE() \
             AND time_ms > 100 AND (info LIKE 'INSERT%INTO meta_log%' \
             OR info LIKE 'SELECT snapshot.applied_idx%' \
             OR info LIKE 'SELECT EXISTS (SELECT 1 FROM meta_lease%')",
            what.replace("sent", "CAST(query_id AS CHAR)")
        ),
        Raw::Postgres(_) | Raw::Sqlite(_) => format!(
            "SELECT {} FROM pg_stat_activity WHERE datname = current_database() \
             AND wait_event_type = 'Lock' AND query LIKE '%INSERT INTO meta_log%'",
            what.replace("sent", "query_start::text")
        ),
    }
}

/// Waits until exactly one append is blocked on a lock, on PostgreSQL or MariaDB.
///
/// # Panics
/// The wait times out.
pub async fn someone_waits(raw: &mut Raw) {
    let sql = waiting(raw, "count(*)");
    until("an append waits", async || {
        (raw.integers(&sql).await.expect("a look") == [1]).then_some(())
    })
    .await;
}

/// Returns a token for each blocked append, which changes when the append is resent.
///
/// # Panics
/// The database fails.
pub async fn waiting_since(raw: &mut Raw) -> Vec<String> {
    let sql = waiting(raw, "sent");
    raw.texts(&sql).await.expect("a look")
}

/// PostgreSQL statements that block every append between its last check and its commit while
/// the advisory lock is held. See [`HOLD`] and [`LET_GO`].
pub const HOLD_AT_COMMIT: &str = "\
    CREATE FUNCTION held() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN \
      PERFORM pg_advisory_xact_lock_shared(4711); RETURN NULL; END $$; \
    CREATE CONSTRAINT TRIGGER held AFTER INSERT ON meta_log \
      DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION held()";

/// Takes the advisory lock, blocking appends at commit.
pub const HOLD: &str = "SELECT pg_advisory_lock(4711)";

/// Releases the advisory lock.
pub const LET_GO: &str = "SELECT pg_advisory_unlock(4711)";

/// A system clock that detects appends that were sent and are waiting. The client bounds each
/// statement with a sleep of a recognisable length, which is polled only if the statement does
/// not complete immediately.
#[derive(Debug)]
pub struct Watching {
    limit: Duration,
    waits: Arc<AtomicUsize>,
}

impl Watching {
    /// Creates a clock for SQLite clients that use the [`patient`] options.
    pub fn appends() -> Self {
        Self {
            // Matches the client: 1.5 times the statement timeout, plus SQLite's busy timeout.
            limit: PATIENCE + PATIENCE / 2 + Duration::from_secs(5),
            waits: Arc::default(),
        }
    }

    /// The counter of appends that did not complete immediately.
    pub fn waits(&self) -> Arc<AtomicUsize> {
        self.waits.clone()
    }
}

impl Clock for Watching {
    fn boot(&self) -> BootInstant {
        SystemClock.boot()
    }

    fn unix(&self) -> UnixMillis {
        SystemClock.unix()
    }

    fn sleep_until(&self, at: BootInstant) -> Sleep {
        let inner = SystemClock.sleep_until(at);
        let asked = at.since(self.boot());
        let slack = Duration::from_secs(1);
        if asked > self.limit || asked + slack < self.limit {
            return inner;
        }
        let waits = self.waits.clone();
        Box::pin(async move {
            waits.fetch_add(1, Ordering::SeqCst);
            inner.await;
        })
    }
}
