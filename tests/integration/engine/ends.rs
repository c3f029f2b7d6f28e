//! Assertions on tick outcomes.

use aedile_engine::wit::Report;
use aedile_engine::{LimitName, Tick, TickEnd};
use aedile_tests_support::guests::{Double, Trial};

pub(crate) fn idle() -> Report {
    Report {
        summary: String::new(),
        done: 0,
        failed: 0,
        more: false,
    }
}

pub(crate) fn done(done: u64) -> TickEnd {
    TickEnd::Done(Report { done, ..idle() })
}

#[track_caller]
pub(crate) fn limited(tick: &Tick, expected: LimitName) -> &str {
    match &tick.end {
        TickEnd::Limit { which, detail } if *which == expected => detail,
        end => panic!("{end:?}"),
    }
}

#[track_caller]
pub(crate) fn trapped<'t>(end: &'t TickEnd, text: &str) -> &'t str {
    match end {
        TickEnd::Trap { message } if message.contains(text) => message,
        end => panic!("{end:?}"),
    }
}

pub(crate) async fn run(name: &str) -> Tick {
    Trial::of(name).await.run(Double::default()).await
}
