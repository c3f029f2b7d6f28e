//! Delivery to receivers that refuse some messages.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use aedile_plugin::testing::Host;
use aedile_plugin::{Condition, Job as _, JobHealth};

use crate::{Cause, Kind, Medium, Message, Receiver, Undelivered, Watch, tick};

const REASON: &str = "no such table";

struct Picky {
    accepts: Box<dyn Fn(&Message<'_>) -> bool>,
    /// It answers any further request in a tick as a rate limit would.
    requests_per_tick: usize,
    requests: Cell<usize>,
    received: RefCell<Vec<(String, Kind, String)>>,
}

impl Receiver for Picky {
    const MEDIUM: Medium = Medium::Messages;

    fn origin(&self) -> &str {
        "https://example.com"
    }

    fn send(
        &self,
        _: &mut impl aedile_plugin::Host,
        sent: &Message<'_>,
    ) -> Result<(), Undelivered> {
        self.requests.set(self.requests.get() + 1);
        let cause = if self.requests.get() > self.requests_per_tick {
            Cause::Receiver
        } else if (self.accepts)(sent) {
            let events = sent.events();
            let events =
                events.map(|(job, event)| (job.to_owned(), event.kind, event.reason.clone()));
            self.received.borrow_mut().extend(events);
            return Ok(());
        } else {
            Cause::PossiblyContent
        };
        Err(Undelivered {
            reason: "refused".to_owned(),
            pause: Duration::ZERO,
            cause,
        })
    }
}

struct Cluster {
    host: Host,
    receiver: Picky,
}

impl Cluster {
    /// The jobs `j00` to `j99` are failing.
    fn new(requests_per_tick: usize, accepts: impl Fn(&Message<'_>) -> bool + 'static) -> Self {
        let mut host = Host::new("notify.ops");
        host.current_run.id = "run-1".to_owned();
        let since = Some(host.now());
        let job = |number| JobHealth {
            name: format!("j{number:02}"),
            condition: Condition::Failing,
            since,
            reason: REASON.to_owned(),
            permanent: true,
            alerting: true,
            last_success: None,
            next_run: None,
            resolved: None,
            rollback: None,
        };
        host.external().jobs = (0..100).map(job).collect();
        let receiver = Picky {
            accepts: Box::new(accepts),
            requests_per_tick,
            requests: Cell::default(),
            received: RefCell::default(),
        };
        Self { host, receiver }
    }

    /// Whether the last of so many ticks has succeeded.
    fn run(&mut self, ticks: usize) -> bool {
        let mut is_ok = false;
        for _ in 0..ticks {
            self.host.advance(Duration::from_secs(10));
            self.host.calls.clear();
            self.host.pin();
            self.receiver.requests.set(0);
            is_ok = tick(&mut self.host, Watch::default(), &self.receiver).is_ok();
        }
        is_ok
    }

    fn recover(&mut self) {
        for job in &mut self.host.external().jobs {
            job.condition = Condition::Ok;
        }
    }

    fn count(&self, kind: Kind, reason: &str) -> usize {
        let received = self.receiver.received.borrow();
        let matching = received
            .iter()
            .filter(|event| (event.1, &*event.2) == (kind, reason));
        matching.count()
    }

    fn assert_each_failed_once_and_then_recovered(&self) {
        let mut received = self.receiver.received.borrow().clone();
        received.sort_by(|one, other| one.0.cmp(&other.0));
        let found: Vec<_> = received
            .into_iter()
            .map(|(job, kind, _)| (job, kind))
            .collect();
        let of_job =
            |number| [Kind::Failing, Kind::Recovered].map(|kind| (format!("j{number:02}"), kind));
        assert_eq!(found, (0..100).flat_map(of_job).collect::<Vec<_>>());
    }
}

#[test]
fn a_message_that_is_too_long_arrives_in_parts_even_under_a_rate_limit() {
    for (requests_per_tick, ticks) in [(usize::MAX, 2), (5, 12), (1, 50)] {
        let mut cluster = Cluster::new(requests_per_tick, |sent| sent.events().count() <= 7);
        assert!(cluster.run(ticks));
        assert_eq!(cluster.count(Kind::Failing, REASON), 100);
    }
}

#[test]
fn events_that_are_refused_alone_are_kept_fail_the_job_and_block_no_other() {
    for (requests_per_tick, ticks) in [(usize::MAX, 4), (1, 250)] {
        let is_refused = |job: &str| job < "j20" || job == "j57";
        let mut cluster = Cluster::new(requests_per_tick, move |sent| {
            !sent.events().any(|(job, _)| is_refused(job))
        });
        assert!(!cluster.run(ticks));
        assert_eq!(cluster.count(Kind::Failing, REASON), 79);
        cluster.recover();
        assert!(!cluster.run(ticks));
        assert_eq!(cluster.count(Kind::Recovered, ""), 79);
        cluster.receiver.accepts = Box::new(|_| true);
        assert!(cluster.run(ticks));
        cluster.assert_each_failed_once_and_then_recovered();
    }
}

#[test]
fn an_event_whose_reason_is_refused_arrives_without_it() {
    for (requests_per_tick, ticks) in [(usize::MAX, 2), (1, 20)] {
        let mut cluster = Cluster::new(requests_per_tick, |sent| {
            !sent
                .events()
                .any(|(_, event)| event.reason.contains("DROP"))
        });
        cluster.host.external().jobs[42].reason = "DROP TABLE".to_owned();
        cluster.run(ticks);
        assert!(cluster.run(ticks));
        assert_eq!(cluster.count(Kind::Failing, REASON), 99);
        cluster.recover();
        assert!(cluster.run(2));
        cluster.assert_each_failed_once_and_then_recovered();
    }
}

#[test]
fn a_wrong_token_drops_nothing_and_its_retries_write_nothing() {
    let mut cluster = Cluster::new(usize::MAX, |_| false);
    assert!(!cluster.run(10));
    cluster.recover();
    assert!(!cluster.run(2));
    assert_eq!(cluster.host.calls, []);
    assert!(cluster.receiver.requests.get() <= 30);
    cluster.receiver.accepts = Box::new(|_| true);
    assert!(cluster.run(1));
    assert!(cluster.receiver.requests.get() <= 10);
    assert_eq!(cluster.count(Kind::Failing, REASON), 100);
    cluster.assert_each_failed_once_and_then_recovered();
}

#[test]
fn a_tick_that_must_stop_after_a_refusal_fails_and_the_next_one_continues() {
    let mut cluster = Cluster::new(usize::MAX, |sent| sent.events().count() <= 50);
    cluster.host.stop_after = Some(0);
    assert!(!cluster.run(2));
    assert!(cluster.run(1));
    assert_eq!(cluster.receiver.requests.get(), 1);
    assert_eq!(cluster.count(Kind::Failing, REASON), 50);
}

#[test]
fn a_tick_that_ends_before_a_refused_event_is_no_success() {
    let mut cluster = Cluster::new(usize::MAX, |sent| {
        !sent.events().any(|(job, _)| job == "j57")
    });
    assert!(!cluster.run(4));
    cluster.recover();
    cluster.host.stop_after = Some(0);
    assert!(!cluster.run(1));
    assert_eq!(cluster.count(Kind::Recovered, ""), 99);
}
