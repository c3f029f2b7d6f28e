//! In-memory history: backlog samples, the age of the oldest mark and time without a
//! leader.

use std::collections::VecDeque;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_control::LeaseStatus;
use aedile_lease::{Leadership, Seen};
use serde::Serialize;

/// Number of samples in the one-hour series.
const HOUR_SAMPLES: usize = 360;
/// Number of samples in the one-day series.
const DAY_SAMPLES: usize = 720;
/// The one-day series keeps one in this many samples.
const DAY_STRIDE: u64 = 12;
/// Maximum number of queue positions that are kept.
const MAX_POSITIONS: usize = 4096;

/// A sample of the backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub(crate) struct Point {
    /// Unix milliseconds by this node's clock.
    pub(crate) at: i64,
    pub(crate) destroyed: u64,
    pub(crate) reservations: u64,
    pub(crate) parked: u64,
    pub(crate) conflicts: u64,
    pub(crate) backed_off: u64,
    pub(crate) objects: u64,
    /// Bytes that the cluster has reclaimed so far.
    pub(crate) reclaimed_bytes: u64,
}

/// Observations collected since the listener started.
#[derive(Debug, Default)]
pub(crate) struct History {
    fine: VecDeque<Point>,
    coarse: VecDeque<Point>,
    count: u64,
    positions: QueuePositions,
    holder: Option<ObservedLease>,
    /// When this node first observed that there is no leader.
    leaderless: Option<BootInstant>,
}

/// The most recently observed lease row.
#[derive(Clone, Debug)]
struct ObservedLease {
    seen: Seen,
    at: BootInstant,
    /// Whether the lease keeper is polling the row, which makes the remaining lease time
    /// accurate. It stops polling after stepping down.
    tracked: bool,
}

impl History {
    pub(crate) fn add(&mut self, point: Point) {
        push(&mut self.fine, point, HOUR_SAMPLES);
        if self.count.is_multiple_of(DAY_STRIDE) {
            push(&mut self.coarse, point, DAY_SAMPLES);
        }
        self.count += 1;
    }

    /// Backlog samples for the last hour or the last day.
    pub(crate) fn samples(&self, day: bool) -> Vec<Point> {
        let samples = if day { &self.coarse } else { &self.fine };
        samples.iter().copied().collect()
    }

    /// A lower bound on the age of the mark at queue position `oldest`.
    pub(crate) fn oldest(&self, now: BootInstant, oldest: Option<u64>) -> Option<Duration> {
        self.positions.age(now, oldest?)
    }

    /// The lease row if another node holds it, with the remaining lease time if known.
    pub(crate) fn holder(&self, now: BootInstant) -> Option<(&Seen, Option<Duration>)> {
        let ObservedLease { seen, at, tracked } = self.holder.as_ref()?;
        let left = seen.expires_in.saturating_sub(now.since(*at));
        let held = !left.is_zero() && !seen.holder.is_empty() && seen.frozen().is_none();
        held.then_some((seen, tracked.then_some(left)))
    }

    /// Who froze the leases; `None` if they are not frozen.
    pub(crate) fn frozen(&self, now: BootInstant) -> Option<&str> {
        let ObservedLease { seen, at, .. } = self.holder.as_ref()?;
        if seen.expires_in <= now.since(*at) {
            return None;
        }
        seen.frozen()
    }

    /// Records a lease row from the database poll. `own` is this node's holder name, and
    /// the next poll is expected within `next`.
    pub(crate) fn record_poll(
        &mut self,
        row: &LeaseStatus,
        own: &str,
        now: BootInstant,
        next: Duration,
    ) {
        if row.last_holder == own {
            // For this node, the lease keeper is more current than the polled row.
            self.holder = None;
            return;
        }
        let followed = |last: &ObservedLease| last.tracked && now.since(last.at) < next;
        if self.holder.as_ref().is_some_and(followed) {
            return;
        }
        let held = row.holder.is_some() || row.frozen.is_some();
        self.holder = Some(ObservedLease {
            seen: Seen {
                holder: row.last_holder.clone(),
                epoch: row.epoch,
                expires_in: if held { next } else { Duration::ZERO },
                native: row.native,
            },
            at: now,
            tracked: false,
        });
        if self.holder(now).is_some() {
            self.leaderless = None;
        }
    }

    /// Time without a leader, as observed by this node.
    pub(crate) fn leaderless(&self, now: BootInstant) -> Option<Duration> {
        self.leaderless.map(|since| now.since(since))
    }

    /// See [`QueuePositions::sample`].
    pub(crate) fn sample_queue(&mut self, now: BootInstant, next: u64, oldest: Option<u64>) {
        self.positions.sample(now, next, oldest);
    }

    pub(crate) fn observe(&mut self, leadership: &Leadership, now: BootInstant) {
        if let Leadership::Follower { seen: Some(seen) } = leadership {
            self.holder = Some(ObservedLease {
                seen: seen.clone(),
                at: now,
                tracked: true,
            });
        } else if matches!(leadership, Leadership::Ineligible { .. })
            && let Some(last) = &mut self.holder
        {
            // The keeper has stopped reading the row, so the next poll takes precedence.
            last.tracked = false;
        }
        let led = leadership.holding().is_some() || self.holder(now).is_some();
        self.leaderless = if led {
            None
        } else {
            Some(self.leaderless.unwrap_or(now))
        };
    }
}

fn push(samples: &mut VecDeque<Point>, point: Point, capacity: usize) {
    if samples.len() >= capacity {
        samples.pop_front();
    }
    samples.push_back(point);
}

/// The tail position of the destroyed queue over time. A mark is at least as old as the
/// first sample whose tail is past it.
#[derive(Debug, Default)]
struct QueuePositions(VecDeque<(BootInstant, u64)>);

impl QueuePositions {
    /// Records a sample: `next` is the position of the next mark to be added, and `oldest`
    /// that of the first pending mark.
    fn sample(&mut self, now: BootInstant, next: u64, oldest: Option<u64>) {
        let Some(oldest) = oldest else {
            self.0.clear();
            return;
        };
        if self.0.back().is_none_or(|(_, last)| *last != next) {
            self.0.push_back((now, next));
        }
        while self.0.front().is_some_and(|(_, next)| *next <= oldest) {
            self.0.pop_front();
        }
        if self.0.len() > MAX_POSITIONS {
            // Dropping every other sample can underestimate an age but never overestimates
            // it.
            let mut keep = false;
            self.0.retain(|_| {
                keep = !keep;
                keep
            });
        }
    }

    fn age(&self, now: BootInstant, oldest: u64) -> Option<Duration> {
        let first = self.0.iter().find(|(_, next)| *next > oldest);
        Some(first.map_or(Duration::ZERO, |(at, _)| now.since(*at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    #[test]
    fn mark_age_starts_at_its_first_sample() {
        let mut positions = QueuePositions::default();
        positions.sample(at(10), 100, Some(0));
        assert_eq!(positions.age(at(15), 0), Some(Duration::from_secs(5)));
        positions.sample(at(20), 150, Some(0));
        positions.sample(at(30), 150, Some(100));
        // The first hundred marks are gone; mark 100 was added between 10 s and 20 s.
        assert_eq!(positions.age(at(30), 100), Some(Duration::from_secs(10)));
        // A mark that was added after the last sample.
        assert_eq!(positions.age(at(30), 150), Some(Duration::ZERO));
        positions.sample(at(40), 150, None);
        assert!(positions.0.is_empty());
    }

    #[test]
    fn samples_are_bounded_and_never_overestimate_age() {
        let mut positions = QueuePositions::default();
        for second in 0..20_000 {
            positions.sample(at(second), second + 1, Some(0));
            assert!(positions.0.len() <= MAX_POSITIONS + 1);
        }
        assert_eq!(
            positions.age(at(20_000), 0),
            Some(Duration::from_secs(20_000))
        );
        let age = positions.age(at(20_000), 10_000).expect("an age");
        assert!(age <= Duration::from_secs(10_000), "{age:?}");
        assert!(age > Duration::from_secs(9_000), "{age:?}");
    }

    #[test]
    fn leaderless_time_starts_when_the_lease_expires() {
        let mut history = History::default();
        let follower = |holder: &str, left: u64| Leadership::Follower {
            seen: Some(Seen {
                holder: holder.to_owned(),
                epoch: 1,
                expires_in: Duration::from_secs(left),
                native: false,
            }),
        };
        history.observe(&follower("a-1", 10), at(0));
        assert_eq!(history.leaderless(at(5)), None);
        history.observe(&follower("a-1", 0), at(11));
        history.observe(&follower("a-1", 0), at(13));
        assert_eq!(history.leaderless(at(15)), Some(Duration::from_secs(4)));
        history.observe(&follower("b-1", 10), at(16));
        assert_eq!(history.leaderless(at(17)), None);
    }

    #[test]
    fn a_frozen_lease_has_no_holder_and_names_the_operator() {
        let row = LeaseStatus {
            frozen: Some("ann".to_owned()),
            last_holder: "frozen by ann".to_owned(),
            left_ms: 10_000,
            ..LeaseStatus::default()
        };
        let mut history = History::default();
        let next = Duration::from_secs(30);
        history.record_poll(&row, "a-1", at(1), next);
        assert_eq!(history.frozen(at(2)), Some("ann"));
        assert!(history.holder(at(2)).is_none());
        history.record_poll(&LeaseStatus::default(), "a-1", at(3), next);
        assert_eq!(history.frozen(at(4)), None);
    }

    #[test]
    fn an_ineligible_node_still_knows_the_leader() {
        let row = |left_ms| LeaseStatus {
            name: "shared".to_owned(),
            holder: (left_ms > 0).then(|| "b-1".to_owned()),
            frozen: None,
            last_holder: "b-1".to_owned(),
            native: false,
            epoch: 2,
            expires: 1,
            left_ms,
        };
        let ineligible = Leadership::Ineligible {
            reason: "it has stepped down".to_owned(),
        };
        let mut history = History::default();
        let next = Duration::from_secs(30);
        history.observe(&ineligible, at(0));
        history.record_poll(&row(10_000), "a-1", at(1), next);
        // The poll takes effect immediately, without waiting for the next sample.
        assert_eq!(history.leaderless(at(1)), None);
        history.observe(&ineligible, at(25));
        let (seen, left) = history.holder(at(25)).expect("a holder");
        assert_eq!((seen.holder.as_str(), left), ("b-1", None));
        assert_eq!(history.leaderless(at(25)), None);
        history.record_poll(&row(0), "a-1", at(31), next);
        history.observe(&ineligible, at(31));
        assert!(history.holder(at(31)).is_none() && history.leaderless(at(31)).is_some());
    }

    #[test]
    fn polls_take_precedence_once_a_follower_is_ineligible() {
        let row = |left_ms| LeaseStatus {
            holder: Some("b-1".to_owned()),
            last_holder: "b-1".to_owned(),
            left_ms,
            ..LeaseStatus::default()
        };
        let follower = Leadership::Follower {
            seen: Some(Seen {
                holder: "b-1".to_owned(),
                epoch: 2,
                expires_in: Duration::from_secs(10),
                native: false,
            }),
        };
        let ineligible = Leadership::Ineligible {
            reason: "a stop file names all plugins".to_owned(),
        };
        let mut history = History::default();
        let next = Duration::from_secs(35);
        history.observe(&follower, at(0));
        history.record_poll(&row(9_000), "a-1", at(1), next);
        // Without the database, the node still knows when the observed lease expires.
        let cut_off = Leadership::Unreachable {
            since: at(1),
            error: "refused".to_owned(),
        };
        history.observe(&cut_off, at(2));
        assert_eq!(
            history.holder(at(2)).and_then(|(_, left)| left),
            Some(Duration::from_secs(8))
        );
        history.observe(&ineligible, at(2));
        history.record_poll(&row(8_000), "a-1", at(9), next);
        history.observe(&ineligible, at(30));
        assert_eq!(history.leaderless(at(30)), None);
        assert!(history.holder(at(30)).is_some());
    }

    #[test]
    fn a_disconnected_node_ignores_its_own_lease_row() {
        let row = LeaseStatus {
            name: "shared".to_owned(),
            holder: Some("a-1".to_owned()),
            last_holder: "a-1".to_owned(),
            left_ms: 10_000,
            ..LeaseStatus::default()
        };
        let cut_off = Leadership::Unreachable {
            since: at(12),
            error: "refused".to_owned(),
        };
        let mut history = History::default();
        history.record_poll(&row, "a-1", at(1), Duration::from_secs(30));
        history.observe(&cut_off, at(12));
        assert!(history.holder(at(13)).is_none());
        assert_eq!(history.leaderless(at(13)), Some(Duration::from_secs(1)));
    }
}
