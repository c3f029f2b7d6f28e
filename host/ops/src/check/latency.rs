//! Checks that the database answers soon enough for a node to hold a lease.

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_lease::LeaseOptions;
use aedile_log::Reader;

use super::Findings;
use crate::ErrorKind;

const TOPIC: &str = "lease";
/// The fastest counts, because the first also prepares its statement.
const SAMPLES: usize = 3;
/// A TTL of this many round trips gives each request four.
const ROUND_TRIPS_PER_TTL: u32 = 20;

pub(super) async fn check(
    ttl: Option<Duration>,
    reader: &Reader,
    clock: &SharedClock,
    findings: &mut Findings,
) {
    let defaults = LeaseOptions::default();
    let ttl = ttl.unwrap_or(defaults.ttl);
    let limit = defaults.with_ttl(ttl).attempt_limit();
    let mut round_trip = Duration::MAX;
    for _ in 0..SAMPLES {
        let started = clock.boot();
        // The check of the lease rows reports an error.
        if reader.database_now().await.is_err() {
            return;
        }
        round_trip = round_trip.min(clock.boot().since(started));
        if round_trip < limit / 2 {
            return;
        }
    }
    let text = format!(
        "a round trip to the database takes {} ms, and a lease request times out after {} ms",
        round_trip.as_millis(),
        limit.as_millis()
    );
    let needed = (round_trip * ROUND_TRIPS_PER_TTL).max(ttl).as_secs() + 1;
    let fix = format!("set --ttl to {needed}s or more, or run the node closer to the database");
    if round_trip < limit {
        findings.warn(TOPIC, text, &fix);
    } else {
        findings.fail(TOPIC, ErrorKind::Database, text, &fix);
    }
}
