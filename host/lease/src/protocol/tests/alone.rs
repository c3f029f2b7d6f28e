//! Steps a single keeper through events and inspects its state between them.

use std::time::Duration;

use aedile_clock::BootInstant;

use super::world::{INTERVAL, TIMEOUT, TTL, rules};
use crate::protocol::{Action, Event, Reply, Request, Row, Rules, Standing, State};

const SECOND: Duration = Duration::from_secs(1);

struct Alone {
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

impl Alone {
    fn new(rules: Rules) -> Self {
        let now = BootInstant::from_boot(Duration::from_secs(3600));
        let mut alone = Self {
            state: State::new(rules, now),
            now,
            asked: None,
            asks: false,
            standing: None,
            released: Vec::new(),
            stopped: false,
        };
        alone.step(Event::Eligible(Ok(())));
        alone
    }

    fn holding() -> Self {
        let mut alone = Self::new(rules(0));
        alone.reply("", 0);
        alone.reply("keeper-0", 1);
        assert!(alone.state.authority_until().is_some());
        alone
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
        let mut alone = Self::holding();
        alone.step(Event::OwnerDone {
            epoch: 1,
            cool_down: Some(5 * SECOND),
        });
        alone.reply("", 1);
        alone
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
            let (wait, most) = (self.wake(), Duration::from_millis(20 << nth).min(TTL / 10));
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
fn who_asks_for_the_lease_takes_it_and_who_reads_does_not() {
    let mut alone = Alone::new(rules(0));
    assert!(alone.asks && !alone.state.takes());
    alone.reply("", 0);
    assert!(alone.state.takes() && alone.state.authority_until().is_none());
    alone.reply("keeper-0", 1);
    assert!(alone.state.takes());
    let until = alone.now + (TTL - rules(0).margin);
    assert_eq!(alone.state.authority_until(), Some(until));
}

#[test]
fn a_free_lease_is_left_to_others_for_as_long_as_told() {
    let mut alone = Alone::new(rules(0));
    alone.state.set_modesty(SECOND);
    let free = alone.now;
    alone.reply("", 0);
    let mut looks = 0;
    while !alone.state.takes() {
        alone.wake();
        alone.reply("", 0);
        looks += 1;
    }
    assert_eq!(alone.now.since(free), SECOND);
    assert!(looks <= 2, "{looks}: it is free all the while");
}

#[test]
fn a_holder_goes_along_unless_its_term_is_ending() {
    let mut alone = Alone::holding();
    alone.after(SECOND, Event::Along);
    assert!(alone.asks);
    let mut alone = Alone::holding();
    alone.step(Event::Eligible(Err("ill".to_owned())));
    alone.after(SECOND, Event::Along);
    assert!(!alone.asks);
}

#[test]
fn who_has_stepped_down_goes_along_when_its_time_is_over() {
    let mut alone = Alone::stepped_down();
    assert!(!alone.asks && !alone.state.takes());
    alone.after(4 * SECOND, Event::Along);
    assert!(!alone.asks);
    alone.after(SECOND, Event::Along);
    assert!(alone.asks);
}

#[test]
fn who_loses_its_connection_looks_soon_and_not_when_all_others_do() {
    let mut waits = Vec::new();
    for keeper in 0..50 {
        let mut alone = Alone::new(rules(keeper));
        alone.reply("other", 7);
        alone.step(Event::Disconnected);
        waits.push(alone.state.wake().unwrap().since(alone.now));
    }
    let longest = waits.iter().max().unwrap();
    assert!(
        (INTERVAL / 20..=INTERVAL / 10).contains(longest),
        "{waits:?}"
    );
}

#[test]
fn a_stop_gives_a_release_that_hangs_more_time() {
    let mut alone = Alone::holding();
    alone.step(done(1));
    alone.after(SECOND, Event::Stop);
    let stop = alone.now;
    while !alone.stopped {
        alone.wake();
    }
    assert_eq!(alone.now.since(stop), 3 * TIMEOUT);
}

#[test]
fn each_failure_is_waited_out_longer_and_an_answer_ends_that() {
    let mut alone = Alone::new(rules(0));
    alone.reply("other", 7);
    alone.wake();
    let began = alone.now;
    alone.fail(12);
    let Some(Standing::Unreachable { since, .. }) = alone.standing else {
        panic!("{:?}", alone.standing);
    };
    assert_eq!(since, began, "since the first of them");
    alone.reply("other", 7);
    alone.wake();
    alone.fail(1);
}

#[test]
fn a_holder_renews_every_interval_whenever_it_is_answered() {
    let mut alone = Alone::holding();
    let mut sent = alone.now;
    for _ in 0..20 {
        alone.wake();
        let pause = alone.now.since(sent);
        assert!((INTERVAL * 9 / 10..=INTERVAL).contains(&pause), "{pause:?}");
        sent = alone.now;
        alone.now = alone.now + SECOND;
        alone.reply("keeper-0", 1);
        let until = sent + (TTL - rules(0).margin);
        assert_eq!(alone.state.authority_until(), Some(until));
    }
}

#[test]
fn who_starts_with_others_finds_a_place_of_its_own() {
    let looks = (0..50).map(|keeper| {
        let mut alone = Alone::new(rules(keeper));
        // The row expires long after the next poll, so it does not affect the schedule.
        alone.reply("other", 7);
        alone.wake()
    });
    let looks: Vec<Duration> = looks.collect();
    let (first, last) = (looks.iter().min().unwrap(), looks.iter().max().unwrap());
    assert!(*first < INTERVAL / 10, "{looks:?}");
    assert!((INTERVAL * 9 / 10..=INTERVAL).contains(last), "{looks:?}");
}

#[test]
fn a_lapse_is_met_within_a_fiftieth_of_the_ttl() {
    for (ttl, spread) in [(SECOND, 20), (TTL, 50)] {
        for keeper in 0..20 {
            let mut alone = Alone::new(Rules {
                ttl,
                others_ttl: ttl,
                interval: 3 * TTL,
                ..rules(keeper)
            });
            let lapse = alone.now + ttl;
            alone.reply_until("other", 7, ttl);
            while alone.now < lapse {
                alone.wake();
                if alone.now < lapse {
                    alone.reply_until("other", 7, lapse.since(alone.now));
                }
            }
            // The row is free from the next millisecond on.
            let late = alone.now.since(lapse).as_millis();
            assert!(late <= spread + 1, "{late} ms");
        }
    }
}

#[test]
fn who_has_stepped_down_says_so_until_it_contends_again() {
    let mut alone = Alone::stepped_down();
    let down = |alone: &Alone| matches!(&alone.standing, Some(Standing::Ineligible { reason }) if reason.contains("stepped"));
    assert!(down(&alone));
    alone.after(5 * SECOND - Duration::from_millis(1), Event::Along);
    assert!(down(&alone));
    alone.after(Duration::from_millis(1), Event::Along);
    assert!(!down(&alone));
}

#[test]
fn a_renewal_that_fails_is_tried_again_a_little_later() {
    let mut alone = Alone::holding();
    alone.wake();
    for _ in 0..3 {
        alone.fail(4);
        alone.reply("keeper-0", 1);
        alone.wake();
    }
}

#[test]
fn who_becomes_eligible_looks_at_once_and_who_is_does_not() {
    let mut alone = Alone::new(rules(0));
    alone.reply("other", 7);
    let soon = Duration::from_millis(1);
    alone.after(soon, Event::Eligible(Ok(())));
    assert!(!alone.asks);
    alone.after(soon, Event::Eligible(Err("ill".to_owned())));
    assert!(!alone.asks);
    alone.after(soon, Event::Eligible(Ok(())));
    assert!(alone.asks);
}

/// The event that a term's ticks have ended.
fn done(epoch: u64) -> Event {
    Event::OwnerDone {
        epoch,
        cool_down: None,
    }
}

#[test]
fn a_lease_is_given_back_when_its_row_says_so_however_often_it_is_asked_for() {
    let mut alone = Alone::holding();
    alone.step(done(1));
    alone.step(done(1));
    assert_eq!(alone.released, []);
    // An older term has nothing left to release.
    alone.step(done(0));
    assert_eq!(alone.released, [0]);
    alone.reply("", 1);
    assert_eq!(alone.released, [0, 1]);
}

#[test]
fn a_lost_terms_row_is_released_by_who_does_not_contend() {
    let ill = || Event::Eligible(Err("ill".to_owned()));
    let release = Request::Release { epoch: 1 };
    let mut alone = Alone::holding();
    alone.step(Event::Ended { epoch: 1 });
    alone.step(done(1));
    assert_eq!(alone.released, [1], "it is taken back under a new epoch");

    let mut alone = Alone::holding();
    alone.step(Event::Ended { epoch: 1 });
    // Ending another term does not release this one.
    alone.step(done(0));
    alone.step(ill());
    alone.reply("keeper-0", 1);
    assert_eq!((alone.asks, &*alone.released), (false, &[0][..]));
    alone.step(done(1));
    assert_eq!(alone.released, [0]);
    assert_eq!(alone.asked.as_ref().unwrap().1, release);
    alone.reply("", 1);
    assert_eq!(alone.released, [0, 1]);
}

#[test]
fn a_renewal_that_fails_while_the_term_is_given_up_holds_up_no_release() {
    let mut alone = Alone::holding();
    alone.wake();
    alone.step(done(1));
    assert!(!alone.asks, "one request at a time");
    alone.answer(Reply::Failed("no answer".to_owned()));
    assert!(alone.asks);
    assert_eq!(alone.asked.unwrap().1, Request::Release { epoch: 1 });
}

#[test]
fn a_holder_whose_database_takes_no_writes_asks_again_soon() {
    let mut alone = Alone::holding();
    alone.wake();
    alone.answer(Reply::WrongRole("a standby".to_owned()));
    assert!(alone.wake() <= Duration::from_millis(20));
}

#[test]
fn a_renewal_answered_with_anothers_row_ends_the_term() {
    for (holder, epoch) in [("other", 2), ("other", 1), ("keeper-0", 2)] {
        let mut alone = Alone::holding();
        alone.wake();
        alone.reply(holder, epoch);
        assert_eq!(alone.state.authority_until(), None, "{holder} {epoch}");
    }
}

/// An ineligible keeper whose acquisition, or its reply, was lost.
fn unsettled() -> Alone {
    let mut alone = Alone::new(rules(0));
    alone.reply("", 0);
    assert!(alone.state.takes());
    alone.answer(Reply::Failed("no answer".to_owned()));
    alone.step(Event::Eligible(Err("ill".to_owned())));
    alone
}

#[test]
fn an_acquisition_that_was_lost_is_looked_for_until_it_cannot_land_any_more() {
    let mut alone = unsettled();
    let lost = alone.now;
    let mut looks = 0;
    while alone.state.wake().is_some() {
        alone.wake();
        alone.reply("", 0);
        looks += 1;
    }
    assert!((4..=6).contains(&looks), "{looks}");
    let looked = alone.now.since(lost);
    assert!((TIMEOUT..TIMEOUT * 3 / 2).contains(&looked), "{looked:?}");

    // Another holder's term has superseded the acquisition.
    let mut alone = unsettled();
    alone.wake();
    alone.reply("other", 1);
    assert_eq!(alone.state.wake(), None);

    // The acquisition committed, so it is released exactly once.
    let mut alone = unsettled();
    alone.wake();
    alone.reply("keeper-0", 1);
    assert_eq!(alone.asked.unwrap().1, Request::Release { epoch: 1 });
    let mut alone = unsettled();
    alone.wake();
    alone.answer(Reply::Row(Row {
        holder: "keeper-0".to_owned(),
        epoch: 1,
        expires_at_ms: 0,
        now_ms: 1,
    }));
    assert!(!alone.asks);
}

#[test]
fn its_own_row_is_taken_back_at_once() {
    let mut alone = Alone::holding();
    alone.state.set_modesty(SECOND);
    alone.step(Event::Ended { epoch: 1 });
    alone.reply("keeper-0", 1);
    assert!(alone.state.takes());
    // It is released if the node has stopped contending when the reply arrives.
    alone.step(done(1));
    alone.step(Event::Eligible(Err("ill".to_owned())));
    alone.reply("keeper-0", 2);
    assert_eq!(alone.asked.unwrap().1, Request::Release { epoch: 2 });
}
