//! In-memory history: backlog samples, the age of the oldest mark and time without a
//! leader.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_lease::{Leadership, Seen};
use aedile_runtime::LeaseStatus;
use serde::Serialize;
use utoipa::ToSchema;

use crate::metrics;
use crate::site::Site;

/// Number of samples in the one-hour series.
const FINE: usize = 360;
/// Number of samples in the one-day series.
const COARSE: usize = 720;
/// The one-day series keeps one in this many samples.
const EACH: u64 = 12;
/// Maximum number of queue positions that are kept.
const PLACES: usize = 4096;

/// A sample of the backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub(crate) struct Point {
    /// Unix milliseconds by this node's clock.
    pub(crate) at: i64,
    pub(crate) destroyed: u64,
    pub(crate) reservations: u64,
    pub(crate) parked: u64,
    pub(crate) conflicts: u64,
    pub(crate) backed_off: u64,
    pub(crate) objects: u64,
}

/// Observations collected since the listener started.
#[derive(Debug, Default)]
pub(crate) struct Past {
    fine: VecDeque<Point>,
    coarse: VecDeque<Point>,
    count: u64,
    places: Places,
    holder: Option<Sighting>,
    /// When this node first observed that there is no leader.
    leaderless: Option<BootInstant>,
}

/// The most recently observed lease row.
#[derive(Clone, Debug)]
struct Sighting {
    seen: Seen,
    at: BootInstant,
    /// Whether the lease keeper is polling the row, which makes the remaining lease time
    /// accurate. It stops polling after stepping down.
    close: bool,
}

impl Past {
    fn add(&mut self, point: Point) {
        push(&mut self.fine, point, FINE);
        if self.count.is_multiple_of(EACH) {
            push(&mut self.coarse, point, COARSE);
        }
        self.count += 1;
    }

    /// Backlog samples for the last hour or the last day.
    pub(crate) fn curve(&self, day: bool) -> Vec<Point> {
        let curve = if day { &self.coarse } else { &self.fine };
        curve.iter().copied().collect()
    }

    /// A lower bound on the age of the mark at queue position `oldest`.
    pub(crate) fn oldest(&self, now: BootInstant, oldest: Option<u64>) -> Option<Duration> {
        self.places.age(now, oldest?)
    }

    /// The lease row if another node holds it, with the remaining lease time if known.
    pub(crate) fn holder(&self, now: BootInstant) -> Option<(&Seen, Option<Duration>)> {
        let Sighting { seen, at, close } = self.holder.as_ref()?;
        let left = seen.expires_in.saturating_sub(now.since(*at));
        let held = !left.is_zero() && !seen.holder.is_empty() && seen.frozen().is_none();
        held.then_some((seen, close.then_some(left)))
    }

    /// Who froze the leases; `None` if they are not frozen.
    pub(crate) fn frozen(&self, now: BootInstant) -> Option<&str> {
        let Sighting { seen, at, .. } = self.holder.as_ref()?;
        seen.frozen().filter(|_| seen.expires_in > now.since(*at))
    }

    /// Records a lease row from the database poll. `own` is this node's holder name, and
    /// the next poll is expected within `next`.
    pub(crate) fn told(&mut self, row: &LeaseStatus, own: &str, now: BootInstant, next: Duration) {
        if row.last_holder == own {
            // For this node, the lease keeper is more current than the polled row.
            self.holder = None;
            return;
        }
        let followed = |last: &Sighting| last.close && now.since(last.at) < next;
        if self.holder.as_ref().is_some_and(followed) {
            return;
        }
        let held = row.holder.is_some() || row.frozen.is_some();
        self.holder = Some(Sighting {
            seen: Seen {
                holder: row.last_holder.clone(),
                epoch: row.epoch,
                expires_in: if held { next } else { Duration::ZERO },
                native: row.native,
            },
            at: now,
            close: false,
        });
        if self.holder(now).is_some() {
            self.leaderless = None;
        }
    }

    /// Time without a leader, as observed by this node.
    pub(crate) fn leaderless(&self, now: BootInstant) -> Option<Duration> {
        self.leaderless.map(|since| now.since(since))
    }

    fn see(&mut self, leadership: &Leadership, now: BootInstant) {
        if let Leadership::Follower { seen: Some(seen) } = leadership {
            self.holder = Some(Sighting {
                seen: seen.clone(),
                at: now,
                close: true,
            });
        } else if matches!(leadership, Leadership::Ineligible { .. })
            && let Some(last) = &mut self.holder
        {
            // The keeper has stopped reading the row, so the next poll takes precedence.
            last.close = false;
        }
        let led = leadership.holding().is_some() || self.holder(now).is_some();
        self.leaderless = if led {
            None
        } else {
            Some(self.leaderless.unwrap_or(now))
        };
    }
}

fn push(curve: &mut VecDeque<Point>, point: Point, most: usize) {
    if curve.len() >= most {
        curve.pop_front();
    }
    curve.push_back(point);
}

/// The tail position of the destroyed queue over time. A mark is at least as old as the
/// first sample whose tail is past it.
#[derive(Debug, Default)]
struct Places(VecDeque<(BootInstant, u64)>);

impl Places {
    /// Records a sample: `next` is the position of the next mark to be added, and `oldest`
    /// that of the first pending mark.
    fn note(&mut self, now: BootInstant, next: u64, oldest: Option<u64>) {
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
        if self.0.len() > PLACES {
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

/// Samples the backlog and the leadership state.
pub(crate) fn note(site: &Site) {
    let status = site.observer.status();
    let view = site.observer.log().view();
    let oldest = view.state.marks_after(None).next().map(|(place, ..)| place);
    let backlog = status.backlog;
    let leadership = site.observer.leadership().borrow().clone();
    let now = site.clock.boot();
    let mut past = site.past();
    past.see(&leadership, now);
    past.places.note(now, view.state.next_mark_seq(), oldest);
    past.add(Point {
        at: site.clock.unix().0,
        destroyed: backlog.destroyed,
        reservations: backlog.reservations,
        parked: backlog.parked,
        conflicts: backlog.conflicts,
        backed_off: backlog.backed_off,
        objects: backlog.objects,
    });
}

/// Samples the backlog periodically and tracks leadership changes until shutdown.
pub(crate) async fn follow(site: Arc<Site>) {
    let mut leadership = site.observer.leadership();
    let mut next = site.clock.boot() + site.options.note;
    loop {
        tokio::select! {
            biased;
            () = site.stop.cancelled() => return,
            changed = leadership.changed() => {
                let now = leadership.borrow_and_update().clone();
                site.past().see(&now, site.clock.boot());
                if changed.is_err() {
                    // The node has stopped.
                    return;
                }
            }
            () = site.clock.sleep_until(next) => {
                next = site.clock.boot() + site.options.note;
                note(&site);
                metrics::keep();
            }
        }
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
        let mut places = Places::default();
        places.note(at(10), 100, Some(0));
        assert_eq!(places.age(at(15), 0), Some(Duration::from_secs(5)));
        places.note(at(20), 150, Some(0));
        places.note(at(30), 150, Some(100));
        // The first hundred marks are gone; mark 100 was added between 10 s and 20 s.
        assert_eq!(places.age(at(30), 100), Some(Duration::from_secs(10)));
        // A mark that was added after the last sample.
        assert_eq!(places.age(at(30), 150), Some(Duration::ZERO));
        places.note(at(40), 150, None);
        assert!(places.0.is_empty());
    }

    #[test]
    fn samples_are_bounded_and_never_overestimate_age() {
        let mut places = Places::default();
        for second in 0..20_000 {
            places.note(at(second), second + 1, Some(0));
            assert!(places.0.len() <= PLACES + 1);
        }
        assert_eq!(places.age(at(20_000), 0), Some(Duration::from_secs(20_000)));
        let age = places.age(at(20_000), 10_000).expect("an age");
        assert!(age <= Duration::from_secs(10_000), "{age:?}");
        assert!(age > Duration::from_secs(9_000), "{age:?}");
    }

    #[test]
    fn leaderless_time_starts_when_the_lease_expires() {
        let mut past = Past::default();
        let follower = |holder: &str, left: u64| Leadership::Follower {
            seen: Some(Seen {
                holder: holder.to_owned(),
                epoch: 1,
                expires_in: Duration::from_secs(left),
                native: false,
            }),
        };
        past.see(&follower("a-1", 10), at(0));
        assert_eq!(past.leaderless(at(5)), None);
        past.see(&follower("a-1", 0), at(11));
        past.see(&follower("a-1", 0), at(13));
        assert_eq!(past.leaderless(at(15)), Some(Duration::from_secs(4)));
        past.see(&follower("b-1", 10), at(16));
        assert_eq!(past.leaderless(at(17)), None);
    }

    #[test]
    fn a_frozen_lease_has_no_holder_and_names_the_operator() {
        let row = LeaseStatus {
            frozen: Some("ann".to_owned()),
            last_holder: "frozen by ann".to_owned(),
            left_ms: 10_000,
            ..LeaseStatus::default()
        };
        let (mut past, next) = (Past::default(), Duration::from_secs(30));
        past.told(&row, "a-1", at(1), next);
        assert_eq!(past.frozen(at(2)), Some("ann"));
        assert!(past.holder(at(2)).is_none());
        past.told(&LeaseStatus::default(), "a-1", at(3), next);
        assert_eq!(past.frozen(at(4)), None);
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
        let away = Leadership::Ineligible {
            reason: "it has stepped down".to_owned(),
        };
        let (mut past, next) = (Past::default(), Duration::from_secs(30));
        past.see(&away, at(0));
        past.told(&row(10_000), "a-1", at(1), next);
        // The poll takes effect immediately, without waiting for the next sample.
        assert_eq!(past.leaderless(at(1)), None);
        past.see(&away, at(25));
        let (seen, left) = past.holder(at(25)).expect("a holder");
        assert_eq!((seen.holder.as_str(), left), ("b-1", None));
        assert_eq!(past.leaderless(at(25)), None);
        past.told(&row(0), "a-1", at(31), next);
        past.see(&away, at(31));
        assert!(past.holder(at(31)).is_none() && past.leaderless(at(31)).is_some());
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
        let away = Leadership::Ineligible {
            reason: "a stop file names all plugins".to_owned(),
        };
        let (mut past, next) = (Past::default(), Duration::from_secs(35));
        past.see(&follower, at(0));
        past.told(&row(9_000), "a-1", at(1), next);
        // Without the database, the node still knows when the observed lease expires.
        let cut_off = Leadership::Unreachable {
            since: at(1),
            error: "refused".to_owned(),
        };
        past.see(&cut_off, at(2));
        assert_eq!(
            past.holder(at(2)).and_then(|(_, left)| left),
            Some(Duration::from_secs(8))
        );
        past.see(&away, at(2));
        past.told(&row(8_000), "a-1", at(9), next);
        past.see(&away, at(30));
        assert_eq!(past.leaderless(at(30)), None);
        assert!(past.holder(at(30)).is_some());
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
        let mut past = Past::default();
        past.told(&row, "a-1", at(1), Duration::from_secs(30));
        past.see(&cut_off, at(12));
        assert!(past.holder(at(13)).is_none());
        assert_eq!(past.leaderless(at(13)), Some(Duration::from_secs(1)));
    }
}
