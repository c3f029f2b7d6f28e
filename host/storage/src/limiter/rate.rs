//! The limit on keys per second.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::time::Duration;

use aedile_clock::BootInstant;

/// The period over which throughput is measured.
const SAMPLE_PERIOD: Duration = Duration::from_secs(1);

/// The fraction of the measured throughput to use after throttling.
const TARGET_UTILISATION: f64 = 0.95;

/// Interval between increases of the estimate. The first step is 0.5%, and each is 1.5
/// times the previous one, up to 50%. The rate thus stays near a quota for several seconds,
/// yet recovers quickly once the quota is lifted.
const RAISE_INTERVAL: Duration = Duration::from_secs(1);
const FIRST_RAISE: f64 = 0.005;
const RAISE_GROWTH: f64 = 1.5;
const MAX_RAISE: f64 = 0.5;
/// The first step once paced requests were throttled, which shows that the quota is near.
const CAUTIOUS_RAISE: f64 = 0.001;

/// The minimum estimate, so that requests never stop entirely.
const MIN_ESTIMATE: f64 = 50.0;
/// An estimate above this is discarded.
const MAX_ESTIMATE: f64 = 200_000.0;

/// Maximum credit for a timer that fires late. Longer gaps are idle time and earn no burst.
const TIMER_SLACK: Duration = Duration::from_millis(50);

/// The fraction of one second's keys allowed in one request. A larger request could exhaust
/// a small quota and starve other writers.
const BATCH_FRACTION: f64 = 0.1;
/// The estimate never reduces the batch size below this.
const MIN_BATCH: usize = 50;

/// The lower of the operator's cap and the store's estimated capacity.
#[derive(Debug)]
pub(super) struct Rate {
    cap: Option<f64>,
    estimate: Option<Estimate>,
    /// The earliest time for the next request.
    next_at: Option<BootInstant>,
    /// Times and counts of recently accepted keys.
    accepted: VecDeque<(BootInstant, usize)>,
}

#[derive(Debug)]
struct Estimate {
    keys_per_second: f64,
    raise: f64,
    raised_at: BootInstant,
    /// True if no keys were accepted, so nothing was measured. A guess doubles with each
    /// success.
    guess: bool,
    /// True if it was measured on unpaced requests, some of which may still be in flight.
    first: bool,
}

impl Rate {
    pub(super) fn new(cap: Option<NonZeroU32>) -> Self {
        Self {
            cap: cap.map(|cap| f64::from(cap.get())),
            estimate: None,
            next_at: None,
            accepted: VecDeque::new(),
        }
    }

    /// The effective limit in keys per second, if any.
    pub(super) fn now(&self) -> Option<f64> {
        let estimate = self
            .estimate
            .as_ref()
            .map(|estimate| estimate.keys_per_second);
        match (self.cap, estimate) {
            (Some(cap), Some(estimate)) => Some(cap.min(estimate)),
            (cap, estimate) => cap.or(estimate),
        }
    }

    /// The estimated capacity in keys per second, unless the cap is lower.
    pub(super) fn estimate(&self) -> Option<f64> {
        let estimate = self.estimate.as_ref()?.keys_per_second;
        (self.cap.is_none_or(|cap| estimate < cap)).then_some(estimate)
    }

    pub(super) fn next_at(&self) -> Option<BootInstant> {
        self.next_at
    }

    /// The current maximum number of keys per request.
    pub(super) fn chunk(&self, max: usize) -> usize {
        let Some(rate) = self.now() else {
            return max;
        };
        // The cap is strict, so it can override the minimum batch size.
        let part = (rate * BATCH_FRACTION) as usize;
        let fewest = self.cap.map_or(MIN_BATCH, |cap| {
            MIN_BATCH.min((cap * BATCH_FRACTION) as usize)
        });
        part.max(fewest).clamp(1, max)
    }

    /// Records that a request was sent.
    pub(super) fn sent(&mut self, now: BootInstant, keys: usize) {
        let Some(rate) = self.now() else {
            self.next_at = None;
            return;
        };
        let cost = Duration::from_secs_f64(keys as f64 / rate);
        let from = self.next_at.map_or(now, |next| next.max(now - TIMER_SLACK));
        self.next_at = Some(from + cost);
    }

    /// Records keys that were not throttled.
    pub(super) fn accepted(&mut self, now: BootInstant, keys: usize) {
        self.expire_samples(now);
        self.accepted.push_back((now, keys));
        let Some(estimate) = &mut self.estimate else {
            return;
        };
        if estimate.guess {
            estimate.keys_per_second *= 2.0;
        } else if now.since(estimate.raised_at) >= RAISE_INTERVAL {
            estimate.keys_per_second *= 1.0 + estimate.raise;
            estimate.raise = (estimate.raise * RAISE_GROWTH).min(MAX_RAISE);
            estimate.raised_at = now;
        }
        if estimate.keys_per_second > MAX_ESTIMATE {
            self.estimate = None;
        }
    }

    /// Records accepted keys that were in flight at the last throttle. A store rejects
    /// faster than it deletes, so the first estimate has missed them.
    pub(super) fn accepted_late(&mut self, now: BootInstant, keys: usize) {
        self.accepted.push_back((now, keys));
        if let Some(estimate) = self.estimate.as_mut().filter(|estimate| estimate.first) {
            estimate.keys_per_second +=
                keys as f64 / SAMPLE_PERIOD.as_secs_f64() * TARGET_UTILISATION;
        }
    }

    /// Records a throttled request. `again` means that the previous one was throttled too.
    pub(super) fn throttled(&mut self, now: BootInstant, keys: usize, again: bool) {
        self.expire_samples(now);
        let accepted: usize = self.accepted.iter().map(|(_, keys)| keys).sum();
        let before = self
            .estimate
            .as_ref()
            .map(|estimate| estimate.keys_per_second);
        let keys_per_second = match (accepted, before) {
            // One isolated throttle is not enough to estimate a rate.
            (0, None) if !again => return,
            (0, before) => before.unwrap_or(keys as f64) / 2.0,
            (accepted, before) => {
                let measured = accepted as f64 / SAMPLE_PERIOD.as_secs_f64();
                before.map_or(measured, |before| before.min(measured)) * TARGET_UTILISATION
            }
        };
        self.estimate = Some(Estimate {
            keys_per_second: keys_per_second.max(MIN_ESTIMATE),
            raise: before.map_or(FIRST_RAISE, |_| CAUTIOUS_RAISE),
            raised_at: now,
            guess: accepted == 0,
            first: before.is_none() && accepted > 0,
        });
    }

    fn expire_samples(&mut self, now: BootInstant) {
        while let Some((at, _)) = self.accepted.front()
            && now.since(*at) >= SAMPLE_PERIOD
        {
            self.accepted.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(ms))
    }

    /// Counts the keys sent in batches of `chunk` during `ms` milliseconds starting at
    /// `from`, polling every `tick` milliseconds.
    fn sent(rate: &mut Rate, from: u64, ms: u64, chunk: usize, tick: u64) -> usize {
        let mut sent = 0;
        let mut now = from;
        while now < from + ms {
            while rate.next_at().is_none_or(|next| next <= at(now)) {
                rate.sent(at(now), chunk);
                sent += chunk;
            }
            now += tick;
        }
        sent
    }

    #[test]
    fn pgbackrest_2704_the_cap_is_kept_to_a_twentieth() {
        for cap in [300_u32, 1_000, 3_500] {
            for chunk in [1, 10, usize::MAX] {
                // Timers wake late: every 7 or 30 ms here.
                for tick in [1, 7, 30] {
                    let mut rate = Rate::new(NonZeroU32::new(cap));
                    let chunk = rate.chunk(1_000).min(chunk);
                    let sent = sent(&mut rate, 1_000, 10_000, chunk, tick);
                    let share = sent as f64 / f64::from(cap) / 10.0;
                    assert!(
                        (0.95..=1.05).contains(&share),
                        "{cap}/s by {chunk}, every {tick} ms: {share}"
                    );
                }
            }
        }
    }

    #[test]
    fn idling_earns_no_burst() {
        let mut rate = Rate::new(NonZeroU32::new(1_000));
        let chunk = rate.chunk(1_000);
        assert_eq!(chunk, 100, "a tenth of a second's keys");
        assert!(sent(&mut rate, 1_000, 5_000, chunk, 1) >= 5_000);
        // After an idle hour, the burst is still one batch.
        assert_eq!(sent(&mut rate, 3_600_000, 1, chunk, 1), chunk);
        let single = sent(&mut rate, 7_200_000, 1, 1, 1);
        assert!(single <= chunk, "{single}");
    }

    #[test]
    fn what_was_taken_in_the_last_second_is_what_the_store_takes() {
        let mut rate = Rate::new(None);
        assert_eq!((rate.now(), rate.chunk(1_000)), (None, 1_000));
        rate.throttled(at(500), 1_000, false);
        assert_eq!(rate.now(), None, "one refusal out of the blue");
        rate.accepted(at(1_000), 9_999);
        for ms in [2_100, 2_500, 2_900] {
            rate.accepted(at(ms), 1_000);
        }
        rate.throttled(at(3_000), 1_000, false);
        assert_eq!(rate.now(), Some(2_850.0));
        assert_eq!(rate.chunk(1_000), 285);
        rate.accepted(at(3_500), 285);
        assert_eq!(rate.now(), Some(2_850.0), "raised once a second");
        rate.accepted(at(4_000), 285);
        assert_eq!(rate.now(), Some(2_850.0 * (1.0 + FIRST_RAISE)));
        // Throttling never raises the estimate.
        rate.accepted(at(4_500), 100_000);
        rate.throttled(at(4_600), 285, false);
        assert_eq!(
            rate.now(),
            Some(2_850.0 * (1.0 + FIRST_RAISE) * TARGET_UTILISATION)
        );
    }

    #[test]
    fn where_nothing_is_taken_it_halves_and_doubles_with_each_success() {
        let mut rate = Rate::new(None);
        for (ms, estimate) in [(1_000, None), (1_100, Some(500.0)), (1_300, Some(250.0))] {
            rate.throttled(at(ms), 1_000, estimate.is_some());
            assert_eq!(rate.now(), estimate);
        }
        for _ in 0..20 {
            rate.throttled(at(2_000), 50, true);
        }
        assert_eq!(
            (rate.now(), rate.chunk(1_000)),
            (Some(MIN_ESTIMATE), MIN_BATCH)
        );
        for _ in 0..12 {
            rate.accepted(at(3_000), 50);
        }
        assert_eq!(rate.now(), None, "it is found to take everything");
    }

    #[test]
    fn a_cap_stays_where_more_is_found() {
        let mut rate = Rate::new(NonZeroU32::new(20));
        assert_eq!(rate.chunk(1_000), 2);
        rate.accepted(at(1_000), 500);
        rate.throttled(at(1_100), 10, false);
        assert_eq!(rate.now(), Some(20.0));
        assert_eq!(rate.chunk(1_000), 2);
        let rate = Rate::new(NonZeroU32::new(1));
        assert_eq!(rate.chunk(1_000), 1);
    }
}
