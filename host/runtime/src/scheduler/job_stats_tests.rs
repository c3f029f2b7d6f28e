//! Ticks that end after the next revision was installed.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::SystemClock;
use aedile_control::model::entropy::Entropy;
use aedile_control::model::schedule::{Failure, FailurePolicy};
use aedile_control::node::stop_file::StopList;
use aedile_control::{JobState, RunTrigger};

use super::probation::ProbationVerdict;
use super::{JobStats, TickResult};
use crate::source::{JobSet, LoadedJob};
use crate::tests::cluster::kv_ttl;

fn set(loaded: &Arc<LoadedJob>) -> JobSet {
    JobSet {
        plugins: [(loaded.name().to_owned(), loaded.clone())].into(),
        ..JobSet::default()
    }
}

/// Two revisions with different configurations, and a registry in which the second was
/// installed during a tick of the first.
async fn overtaken() -> (JobStats, [Arc<LoadedJob>; 2]) {
    let mut loaded = LoadedJob::clone(&*kv_ttl().await);
    loaded.revision = Some(1);
    let one = Arc::new(loaded.clone());
    loaded.revision = Some(2);
    loaded
        .settings
        .config
        .insert("changed".to_owned(), true.into());
    loaded.config = loaded.settings.config_value().to_string();
    let two = Arc::new(loaded);
    let policy = FailurePolicy {
        failures: 1,
        quarantine: Duration::from_secs(60),
        reject_wait: Duration::from_secs(60),
    };
    let stats = JobStats::new(Arc::new(SystemClock), policy);
    stats.install(&set(&one));
    stats.began(&one);
    stats.install(&set(&two));
    (stats, [one, two])
}

fn entropy() -> Entropy {
    Entropy::new(Some(1))
}

#[tokio::test]
async fn a_superseded_success_does_not_count_for_the_next_revision() {
    let (stats, [one, two]) = overtaken().await;
    let good = TickResult::for_test("", None, false);
    stats.ended(&one, &good, &entropy());
    assert_eq!(stats.judge(&one, &good, 2), ProbationVerdict::Idle);
    let bad = TickResult::for_test("why", Some(Failure::Fault), false);
    assert_eq!(stats.judge(&two, &bad, 2), ProbationVerdict::Undecided);
    assert_eq!(
        stats.judge(&two, &bad, 2),
        ProbationVerdict::Failed("why".to_owned()),
        "it never ticked well"
    );
}

#[tokio::test]
async fn a_superseded_failure_does_not_count_against_the_next_revision() {
    let (stats, [one, two]) = overtaken().await;
    let mut bad = TickResult::for_test("why", Some(Failure::Fault), false);
    bad.context.trigger = Some(RunTrigger::Schedule);
    stats.ended(&one, &bad, &entropy());
    assert_eq!(
        stats.judge(&one, &bad, 1),
        ProbationVerdict::Undecided,
        "it is gone"
    );
    assert_eq!(stats.backoff(two.name()), None);
    let status = stats.status(&set(&two), &[None].into(), &StopList::default());
    assert_eq!(status[0].state, JobState::Waiting, "{status:?}");
    assert_eq!(status[0].failures, 0);
    // The second revision's own failures do count.
    stats.ended(&two, &bad, &entropy());
    assert_eq!(
        stats.judge(&two, &bad, 1),
        ProbationVerdict::Failed("why".to_owned())
    );
    assert!(stats.backoff(two.name()).is_some());
}

#[tokio::test]
async fn a_tick_keeps_its_lease_through_a_move_but_not_a_disable() {
    let (stats, [one, two]) = overtaken().await;
    let mut moved = LoadedJob::clone(&two);
    moved.settings.lease = Some("sweeps".to_owned());
    let needs_old_lease = |next: &LoadedJob| {
        let plugins = set(&Arc::new(next.clone()));
        let mut users = stats.lease_users(&plugins);
        users.any(|loaded| loaded.is_led_by(None))
    };
    assert!(needs_old_lease(&moved));
    assert!(!needs_old_lease(&moved.disabled()));
    stats.ended(&one, &TickResult::for_test("", None, false), &entropy());
    assert!(!needs_old_lease(&moved));
}
