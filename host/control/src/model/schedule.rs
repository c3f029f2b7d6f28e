//! Tick intervals, failure backoff and quarantine.

use std::time::Duration;

use aedile_clock::doubled;

use crate::model::entropy::Entropy;

/// Delay after the first failure. It doubles with each further failure.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum delay between attempts outside quarantine.
const LONGEST_BACKOFF: Duration = Duration::from_secs(60);

/// The longest interval and jitter that an operator may set.
const LONGEST: Duration = Duration::from_secs(365 * 86_400);

/// Checks that an interval or jitter is at most 365 days.
pub fn check_interval(interval: Duration) -> Result<(), String> {
    if interval <= LONGEST {
        return Ok(());
    }
    Err(format!(
        "`{}` is longer than 365 days; to run the job only on request, set `on-demand`",
        humantime::format_duration(interval)
    ))
}

/// A fixed interval with random jitter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    /// The time between ticks.
    pub interval: Duration,
    /// The most that a random delay adds to it.
    pub jitter: Duration,
}

impl Interval {
    /// The remaining delay after a tick that lasted `took`.
    pub(crate) fn wait(&self, took: Duration, entropy: &Entropy) -> Duration {
        let jitter = entropy.up_to(self.jitter);
        self.interval.saturating_add(jitter).saturating_sub(took)
    }
}

/// Circuit breaker settings for a failing plugin.
#[derive(Clone, Copy, Debug)]
pub struct FailurePolicy {
    /// Failures in a row after which the circuit opens.
    pub failures: u32,
    /// How long it stays open before one tick is tried.
    pub quarantine: Duration,
    /// Delay after a plugin reports a permanent failure.
    pub reject_wait: Duration,
}

/// The kind of a tick failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The plugin asks to be retried after at least this long.
    Retry(Duration),
    /// The plugin reports that an operator must intervene.
    Reject,
    /// A trap, an exceeded limit or a host error.
    Fault,
}

/// A plugin's circuit breaker state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CircuitBreaker {
    /// Failures in a row.
    pub failures: u32,
    /// Those of them that belong to runs which have ended.
    earlier_failures: u32,
    /// Consecutive failures that count towards quarantine.
    pub faults: u32,
    /// Whether the circuit is open.
    pub quarantined: bool,
    /// The last error; cleared by a success.
    pub error: Option<String>,
}

impl CircuitBreaker {
    /// Records a successful tick, which closes the circuit.
    pub fn succeeded(&mut self) {
        *self = Self::default();
    }

    /// Lets the next run start its backoff and its count towards quarantine afresh. The plugin is
    /// still failing.
    pub fn run_ended(&mut self) {
        self.earlier_failures = self.failures;
        self.faults = 0;
        self.quarantined = false;
    }

    /// Whether a run that has not ended has failed, and so waits for another attempt.
    pub fn is_backing_off(&self) -> bool {
        self.failures > self.earlier_failures
    }

    /// Records a failed tick and returns the delay before the next one. The circuit opens
    /// after `policy.failures` consecutive faults. The first tick after the quarantine
    /// closes it or opens it again.
    pub fn failed(
        &mut self,
        failure: Failure,
        error: String,
        policy: &FailurePolicy,
        entropy: &Entropy,
    ) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.error = Some(error);
        let doublings = (self.failures - self.earlier_failures).saturating_sub(1);
        let backoff = entropy.spread(doubled(FIRST_BACKOFF, doublings).min(LONGEST_BACKOFF));
        // A requested retry, for example because the store is throttling, is not the
        // plugin's fault and never leads to quarantine.
        if let Failure::Retry(after) = failure {
            return backoff.max(after.min(policy.quarantine));
        }
        self.faults = self.faults.saturating_add(1);
        self.quarantined = self.faults >= policy.failures;
        if self.quarantined {
            return entropy.spread(policy.quarantine);
        }
        match failure {
            Failure::Reject => entropy.spread(policy.reject_wait),
            Failure::Retry(_) | Failure::Fault => backoff,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: FailurePolicy = FailurePolicy {
        failures: 3,
        quarantine: Duration::from_secs(300),
        reject_wait: Duration::from_secs(600),
    };

    fn between(wait: Duration, most: u64) -> bool {
        let most = Duration::from_secs(most);
        wait <= most && wait >= most * 3 / 4
    }

    #[test]
    fn faults_double_and_open_the_circuit() {
        let entropy = Entropy::new(Some(1));
        let mut record = CircuitBreaker::default();
        let fail = |record: &mut CircuitBreaker| {
            record.failed(Failure::Fault, "trap".to_owned(), &POLICY, &entropy)
        };
        assert!(between(fail(&mut record), 1));
        assert!(between(fail(&mut record), 2));
        assert!(!record.quarantined);
        assert!(between(fail(&mut record), 300));
        assert!(record.quarantined);
        // A failure after the quarantine reopens the circuit; a success resets it.
        assert!(between(fail(&mut record), 300));
        record.succeeded();
        assert_eq!(record, CircuitBreaker::default());
        assert!(between(fail(&mut record), 1));
    }

    #[test]
    fn requested_retries_never_cause_quarantine() {
        let entropy = Entropy::new(Some(1));
        let mut record = CircuitBreaker::default();
        for _ in 0..50 {
            let wait = record.failed(
                Failure::Retry(Duration::from_secs(7)),
                "throttled".to_owned(),
                &POLICY,
                &entropy,
            );
            assert!(wait >= Duration::from_secs(7) && wait <= Duration::from_secs(60));
        }
        assert!(!record.quarantined);
        // A plugin cannot put itself to sleep for ever.
        let wait = record.failed(
            Failure::Retry(Duration::MAX),
            "for ever".to_owned(),
            &POLICY,
            &entropy,
        );
        assert_eq!(wait, POLICY.quarantine);
    }

    #[test]
    fn a_new_run_does_not_inherit_the_backoff() {
        let entropy = Entropy::new(Some(1));
        let mut record = CircuitBreaker::default();
        for _ in 0..2 {
            for most in [1, 2, 300] {
                assert!(between(
                    record.failed(Failure::Fault, String::new(), &POLICY, &entropy),
                    most
                ));
            }
            record.run_ended();
        }
        assert_eq!(record.failures, 6);
    }

    #[test]
    fn a_reject_waits_longer() {
        let entropy = Entropy::new(Some(1));
        let mut record = CircuitBreaker::default();
        let wait = record.failed(Failure::Reject, "set `keep`".to_owned(), &POLICY, &entropy);
        assert!(between(wait, 600));
        assert_eq!(record.error.as_deref(), Some("set `keep`"));
    }

    #[test]
    fn the_interval_includes_the_tick_duration() {
        let entropy = Entropy::new(Some(1));
        let period = Interval {
            interval: Duration::from_secs(10),
            jitter: Duration::from_secs(2),
        };
        for _ in 0..100 {
            let wait = period.wait(Duration::from_secs(4), &entropy);
            assert!(wait >= Duration::from_secs(6) && wait <= Duration::from_secs(8));
        }
        assert_eq!(
            period.wait(Duration::from_secs(60), &entropy),
            Duration::ZERO
        );
        // An embedder may set anything.
        let endless = Interval {
            interval: Duration::MAX,
            jitter: Duration::MAX,
        };
        assert_eq!(endless.wait(Duration::ZERO, &entropy), Duration::MAX);
    }
}
