//! Steps a single keeper through events and inspects its state between them.

use std::time::Duration;

use aedile_clock::BootInstant;

use super::world::{INTERVAL, TIMEOUT, TTL, rules};
use crate::protocol::{Action, Event, Reply, Request, Row, Rules, Standing, State};

const SECOND: Duration = Duration::from_secs(1);

struct Single {
    state: State,
    now: BootInstant,
    /// The most recent request and its number.
    asked: Option<(u64, Request)>,
    asks: bool,
    standing: Option<Standing>,
    /// The epochs reported as released, in order.
    released: Vec<u64>,
    stopped: bool,
}

impl Single {
    fn new(rules: Rules) -> Self {
        let now = BootInstant::from_boot(Duration::from_secs(3600));
        let mut single = Self {
            state: State::new(rules, now),
            now,
            asked: None,
            asks: false,
            standing: None,
            released: Vec::new(),
            stopped: false,
        };
        single.step(Event::Eligible(Ok(())));
        single
    }

    fn holding() -> Self {
        let mut single = Self::new(rules(0));
        single.reply("", 0);
        single.reply("keeper-0", 1);
        assert!(single.state.authority_until().is_some());
        single
    }

    fn step(&mut self, event: Event) {
        let (state, actions) = self.state.clone().step(event, self.now);
        self.state = state;
        self.asks = false;
        for action in actions {
            match action {
                Action::Send { attempt, request } => {
                    self.asked = Some((attempt, request));
                    self.asks = true;
                }
                Action::Publish(standing) => self.standing = Some(standing),
                Action::Released { epoch } => self.released.push(epoch),
                Action::Stopped => self.stopped = true,
                _ => {}
            }
        }
    }

    /// A keeper that has stepped down for 5 s.
    fn stepped_down() -> Self {
        let mut single = Self::holding();
        single.step(Event::OwnerDone {
            epoch: 1,
            cool_down: Some(5 * SECOND),
        });
        single.reply("", 1);
        single
    }

    /// Replies with this holder's row, which expires in one TTL unless the holder is empty.
    fn reply(&mut self, holder: &str, epoch: u64) {
        self.reply_until(holder, epoch, TTL);
    }

    /// Replies with a row that expires after `left`.
    fn reply_until(&mut self, holder: &str, epoch: u64, left: Duration) {
        let now_ms = i64::try_from(self.now.since_boot().as_millis()).unwrap();
        let left = i64::try_from(left.as_millis()).unwrap();
        let row = Row {
            holder: holder.to_owned(),
            epoch,
            expires_at_ms: if holder.is_empty() { 0 } else { now_ms + left },
            now_ms,
        };
        self.answer(Reply::Row(row));
    }

    fn answer(&mut self, reply: Reply) {
        let attempt = self.asked.as_ref().unwrap().0;
        self.step(Event::Reply { attempt, reply });
    }

    /// Fails `times` consecutive requests and checks that the backoff doubles.
    fn fail(&mut self, times: usize) {
        for nth in 0..times {
            self.answer(Reply::Failed("no answer".to_owned()));
            let wait = self.wake();
            let most = Duration::from_millis(20 << nth).min(TTL / 10);
            assert!((most / 2..=most).contains(&wait), "{nth}: {wait:?}");
        }
    }

    /// Advances to the next timer and returns the elapsed time.
    fn wake(&mut self) -> Duration {
        let before = self.now;
        self.now = self.state.wake().unwrap();
        self.step(Event::Timer);
        self.now.since(before)
    }

    fn after(&mut self, by: Duration, event: Event) {
        self.now = self.now + by;
        self.step(event);
    }
}

#[test]
fn acquiring_counts_towards_the_nodes_share_but_reading_does_not() {
    let mut single = Single::new(rules(0));
    assert!(single.asks && !single.state.holds_or_acquires());
    single.reply("", 0);
    assert!(single.state.holds_or_acquires() && single.state.authority_until().is_none());
    single.reply("keeper-0", 1);
    assert!(single.state.holds_or_acquires());
    let until = single.now + (TTL - rules(0).margin);
    assert_eq!(single.state.authority_until(), Some(until));
}

#[test]
fn a_free_lease_is_acquired_after_the_delay() {
    let mut single = Single::new(rules(0));
    single.state.set_acquire_delay(SECOND);
    let free = single.now;
    single.reply("", 0);
    let mut looks = 0;
    while !single.state.holds_or_acquires() {
        single.wake();
        single.reply("", 0);
        looks += 1;
    }
    assert_eq!(single.now.since(free), SECOND);
    assert!(looks <= 2, "{looks}: it is free all the while");
}

#[test]
fn a_holder_joins_a_batch_unless_its_term_is_ending() {
    let mut single = Single::holding();
    single.after(SECOND, Event::Along);
    assert!(single.asks);
    let mut single = Single::holding();
    single.step(Event::Eligible(Err("ill".to_owned())));
    single.after(SECOND, Event::Along);
    assert!(!single.asks);
}

#[test]
fn a_follower_joins_a_batch_only_after_its_cool_down() {
    let mut single = Single::stepped_down();
    assert!(!single.asks && !single.state.holds_or_acquires());
    single.after(4 * SECOND, Event::Along);
    assert!(!single.asks);
    single.after(SECOND, Event::Along);
    assert!(single.asks);
}

#[test]
fn a_disconnect_triggers_an_early_poll_with_jitter() {
    let mut waits = Vec::new();
    for keeper in 0..50 {
        let mut single = Single::new(rules(keeper));
        single.reply("other", 7);
        single.step(Event::Disconnected);
        waits.push(single.state.wake().unwrap().since(single.now));
    }
    let longest = waits.iter().max().unwrap();
    assert!(
        (INTERVAL / 20..=INTERVAL / 10).contains(longest),
        "{waits:?}"
    );
}

#[test]
fn a_stop_gives_a_release_that_hangs_more_time() {
    let mut single = Single::holding();
    single.step(done(1));
    single.after(SECOND, Event::Stop);
    let stop = single.now;
    while !single.stopped {
        single.wake();
    }
    assert_eq!(single.now.since(stop), 3 * TIMEOUT);
}

#[test]
fn backoff_grows_and_resets_on_success() {
    let mut single = Single::new(rules(0));
    single.reply("other", 7);
    single.wake();
    let began = single.now;
    single.fail(12);
    let Some(Standing::Unreachable { since, .. }) = single.standing else {
        panic!("{:?}", single.standing);
    };
    assert_eq!(since, began, "since the first of them");
    single.reply("other", 7);
    single.wake();
    single.fail(1);
}

#[test]
fn a_holder_renews_every_interval_whenever_it_is_answered() {
    let mut single = Single::holding();
    let mut sent = single.now;
    for _ in 0..20 {
        single.wake();
        let pause = single.now.since(sent);
        assert!((INTERVAL * 9 / 10..=INTERVAL).contains(&pause), "{pause:?}");
        sent = single.now;
        single.now = single.now + SECOND;
        single.reply("keeper-0", 1);
        let until = sent + (TTL - rules(0).margin);
        assert_eq!(single.state.authority_until(), Some(until));
    }
}

#[test]
fn the_polling_phase_is_randomized_at_startup() {
    let looks = (0..50).map(|keeper| {
        let mut single = Single::new(rules(keeper));
        // The row expires long after the next poll, so it does not affect the schedule.
        single.reply("other", 7);
        single.wake()
    });
    let looks: Vec<Duration> = looks.collect();
    let first = looks.iter().min().unwrap();
    let last = looks.iter().max().unwrap();
    assert!(*first < INTERVAL / 10, "{looks:?}");
    assert!((INTERVAL * 9 / 10..=INTERVAL).contains(last), "{looks:?}");
}

#[test]
fn an_expiry_is_noticed_within_a_fiftieth_of_the_ttl() {
    for (ttl, spread) in [(SECOND, 20), (TTL, 50)] {
        for keeper in 0..20 {
            let mut single = Single::new(Rules {
                ttl,
                others_ttl: ttl,
                interval: 3 * TTL,
                ..rules(keeper)
            });
            let expiry = single.now + ttl;
            single.reply_until("other", 7, ttl);
            while single.now < expiry {
                single.wake();
                if single.now < expiry {
                    single.reply_until("other", 7, expiry.since(single.now));
                }
            }
            // The row is free from the next millisecond on.
            let late = single.now.since(expiry).as_millis();
            assert!(late <= spread + 1, "{late} ms");
        }
    }
}

#[test]
fn a_step_down_is_published_until_the_cool_down_ends() {
    let mut single = Single::stepped_down();
    let down = |single: &Single| matches!(&single.standing, Some(Standing::Ineligible { reason }) if reason.contains("stepped"));
    assert!(down(&single));
    single.after(5 * SECOND - Duration::from_millis(1), Event::Along);
    assert!(down(&single));
    single.after(Duration::from_millis(1), Event::Along);
    assert!(!down(&single));
}

#[test]
fn a_renewal_that_fails_is_tried_again_a_little_later() {
    let mut single = Single::holding();
    single.wake();
    for _ in 0..3 {
        single.fail(4);
        single.reply("keeper-0", 1);
        single.wake();
    }
}

#[test]
fn only_a_change_to_eligible_triggers_a_poll() {
    let mut single = Single::new(rules(0));
    single.reply("other", 7);
    let soon = Duration::from_millis(1);
    single.after(soon, Event::Eligible(Ok(())));
    assert!(!single.asks);
    single.after(soon, Event::Eligible(Err("ill".to_owned())));
    assert!(!single.asks);
    single.after(soon, Event::Eligible(Ok(())));
    assert!(single.asks);
}

/// The event that a term's ticks have ended.
fn done(epoch: u64) -> Event {
    Event::OwnerDone {
        epoch,
        cool_down: None,
    }
}

#[test]
fn repeated_releases_wait_for_the_database() {
    let mut single = Single::holding();
    single.step(done(1));
    single.step(done(1));
    assert_eq!(single.released, []);
    // An older term has nothing left to release.
    single.step(done(0));
    assert_eq!(single.released, [0]);
    single.reply("", 1);
    assert_eq!(single.released, [0, 1]);
}

#[test]
fn an_ineligible_node_releases_a_lost_terms_row() {
    let ill = || Event::Eligible(Err("ill".to_owned()));
    let release = Request::Release { epoch: 1 };
    let mut single = Single::holding();
    single.step(Event::Ended { epoch: 1 });
    single.step(done(1));
    assert_eq!(single.released, [1], "it is taken back under a new epoch");

    let mut single = Single::holding();
    single.step(Event::Ended { epoch: 1 });
    // Ending another term does not release this one.
    single.step(done(0));
    single.step(ill());
    single.reply("keeper-0", 1);
    assert_eq!((single.asks, &*single.released), (false, &[0][..]));
    single.step(done(1));
    assert_eq!(single.released, [0]);
    assert_eq!(single.asked.as_ref().unwrap().1, release);
    single.reply("", 1);
    assert_eq!(single.released, [0, 1]);
}

#[test]
fn a_failed_renewal_does_not_delay_a_release() {
    let mut single = Single::holding();
    single.wake();
    single.step(done(1));
    assert!(!single.asks, "one request at a time");
    single.answer(Reply::Failed("no answer".to_owned()));
    assert!(single.asks);
    assert_eq!(single.asked.unwrap().1, Request::Release { epoch: 1 });
}

#[test]
fn a_successful_renewal_does_not_delay_what_follows_its_term() {
    for (end, next) in [
        (done(1), Request::Release { epoch: 1 }),
        (Event::Stop, Request::Release { epoch: 1 }),
        (Event::Ended { epoch: 1 }, Request::Read),
    ] {
        let mut single = Single::holding();
        single.wake();
        single.step(end);
        single.reply("keeper-0", 1);
        assert_eq!(single.state.authority_until(), None);
        assert_eq!(single.asked.unwrap().1, next);
    }
}

#[test]
fn a_holder_whose_database_takes_no_writes_asks_again_soon() {
    let mut single = Single::holding();
    single.wake();
    single.answer(Reply::WrongRole("a standby".to_owned()));
    assert!(single.wake() <= Duration::from_millis(20));
}

#[test]
fn a_renewal_answered_with_anothers_row_ends_the_term() {
    for (holder, epoch) in [("other", 2), ("other", 1), ("keeper-0", 2)] {
        let mut single = Single::holding();
        single.wake();
        single.reply(holder, epoch);
        assert_eq!(single.state.authority_until(), None, "{holder} {epoch}");
    }
}

/// An ineligible keeper whose acquisition, or its reply, was lost.
fn in_doubt() -> Single {
    let mut single = Single::new(rules(0));
    single.reply("", 0);
    assert!(single.state.holds_or_acquires());
    single.answer(Reply::Failed("no answer".to_owned()));
    single.step(Event::Eligible(Err("ill".to_owned())));
    single
}

#[test]
fn an_in_doubt_acquisition_is_polled_until_its_deadline() {
    let mut single = in_doubt();
    let lost = single.now;
    let mut looks = 0;
    while single.state.wake().is_some() {
        single.wake();
        single.reply("", 0);
        looks += 1;
    }
    assert!((4..=6).contains(&looks), "{looks}");
    let looked = single.now.since(lost);
    assert!((TIMEOUT..TIMEOUT * 3 / 2).contains(&looked), "{looked:?}");

    // Another holder's term has superseded the acquisition.
    let mut single = in_doubt();
    single.wake();
    single.reply("other", 1);
    assert_eq!(single.state.wake(), None);

    // The acquisition committed, so it is released exactly once.
    let mut single = in_doubt();
    single.wake();
    single.reply("keeper-0", 1);
    assert_eq!(single.asked.unwrap().1, Request::Release { epoch: 1 });
    let mut single = in_doubt();
    single.wake();
    single.answer(Reply::Row(Row {
        holder: "keeper-0".to_owned(),
        epoch: 1,
        expires_at_ms: 0,
        now_ms: 1,
    }));
    assert!(!single.asks);
}

#[test]
fn its_own_row_is_taken_back_at_once() {
    let mut single = Single::holding();
    single.state.set_acquire_delay(SECOND);
    single.step(Event::Ended { epoch: 1 });
    single.reply("keeper-0", 1);
    assert!(single.state.holds_or_acquires());
    // It is released if the node has stopped contending when the reply arrives.
    single.step(done(1));
    single.step(Event::Eligible(Err("ill".to_owned())));
    single.reply("keeper-0", 2);
    assert_eq!(single.asked.unwrap().1, Request::Release { epoch: 2 });
}
