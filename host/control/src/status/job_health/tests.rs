use aedile_clock::UnixMillis;
use aedile_log::RunRecord;
use aedile_state::State;

use super::HealthState::{Failing, Late, New, Off, Ok};
use super::facts::{AfterTick, Event, RECENT_RUNS, Tick, Urgency};
use super::*;
use crate::model::trigger::Items;

const MINUTE: i64 = 60_000;

fn tick(run: &str, outcome: &str, [done, failed]: [u64; 2], after_tick: AfterTick) -> Event {
    let result = RunResult::of_outcome(outcome, 0, 10).expect("an attempt");
    let attempt = Attempt {
        result,
        ..Attempt::default()
    };
    Event::Ticked(Tick {
        is_setback: false,
        attempt,
        run: Some(run.to_owned()),
        items: Items { done, failed },
        after_tick,
    })
}

fn success(run: &str) -> Event {
    tick(run, "done", [0, 0], AfterTick::AnotherRunSoon)
}

fn retry(run: &str) -> Event {
    tick(run, "retry", [0, 0], AfterTick::SameRun)
}

/// The state and whether it alerts, as another node would find them.
fn at(facts: &Facts, now: i64) -> (HealthState, bool) {
    let health = assess(
        Job::default(),
        Facts::parse(&serde_json::json!(facts).to_string()),
        now,
    );
    (health.state, health.alerting)
}

#[test]
fn a_failure_alerts_after_five_minutes_or_once_it_is_permanent() {
    let mut facts = Facts::default();
    assert_eq!(at(&facts, 0), (New, false));
    facts.apply(retry("a"), 0);
    facts.apply(retry("a"), 4 * MINUTE);
    assert_eq!(at(&facts, 5 * MINUTE - 1), (Failing, false));
    assert_eq!(at(&facts, 5 * MINUTE), (Failing, true));
    facts.apply(success("a"), 4 * MINUTE + 1);
    assert_eq!(
        (at(&facts, 5 * MINUTE), &facts.resolved),
        ((Ok, false), &None)
    );

    facts.apply(tick("b", "failed", [0, 0], AfterTick::Nothing), 6 * MINUTE);
    facts.apply(retry("c"), 6 * MINUTE + 1);
    assert_eq!(at(&facts, 6 * MINUTE + 1), (Failing, true));
    let off = assess(
        Job {
            is_off: true,
            ..Job::default()
        },
        facts.clone(),
        7 * MINUTE,
    );
    assert_eq!(
        (off.state, off.alerting, off.permanent),
        (Off, false, false)
    );
    facts.apply(success("c"), 7 * MINUTE);
    let period = facts
        .resolved
        .map(|incident| (incident.since, incident.until));
    assert_eq!(period, Some((6 * MINUTE, 7 * MINUTE)));
    assert_eq!(
        facts
            .recent
            .iter()
            .map(|run| run.succeeded)
            .collect::<Vec<_>>(),
        [true, false, true]
    );
}

#[test]
fn a_run_fails_if_no_item_of_any_of_its_ticks_was_done() {
    for (first, last, expected) in [
        ([0, 3], [0, 0], Failing),
        ([0, 3], [1, 0], Ok),
        ([1, 0], [0, 3], Ok),
    ] {
        let mut facts = Facts::default();
        facts.apply(tick("a", "more", first, AfterTick::SameRun), 0);
        facts.apply(tick("a", "done", last, AfterTick::Nothing), 1);
        assert_eq!(at(&facts, 1).0, expected, "{first:?} {last:?}");
        assert_eq!(
            (&*facts.recent[0].outcome, facts.recent[0].took_ms),
            ("items-failed", 20)
        );
    }
}

#[test]
fn a_run_stays_late_under_new_leaders_until_it_starts() {
    let mut facts = Facts::default();
    for minute in 0..3 {
        facts.apply(Event::Planned(Some(minute * MINUTE)), minute * MINUTE);
    }
    assert_eq!(at(&facts, 2 * MINUTE), (New, false));
    assert_eq!(at(&facts, 2 * MINUTE + 1), (Late, true));
    assert_eq!(facts.apply(Event::Active, 3 * MINUTE), Urgency::Immediate);
    assert_eq!(
        facts.resolved.as_ref().map(|incident| incident.since),
        Some(0)
    );
    assert_eq!(at(&facts, 4 * MINUTE), (New, false));
    // The node has crashed during the tick.
    facts.apply(Event::Planned(Some(4 * MINUTE)), 4 * MINUTE);
    assert_eq!(at(&facts, 5 * MINUTE + 1), (Late, true));
}

#[test]
fn a_frequent_job_is_stored_at_once_only_when_its_health_changes() {
    let mut facts = Facts::default();
    let mut urgent = Vec::new();
    for run in 0..100 {
        let (now, id) = (run * 5000, run.to_string());
        let end = if (40..60).contains(&run) {
            retry(&id)
        } else {
            success(&id)
        };
        let events = [Event::Active, end, Event::Planned(Some(now + 5000))];
        if events
            .map(|event| facts.apply(event, now))
            .contains(&Urgency::Immediate)
        {
            urgent.push(run);
        }
    }
    assert_eq!((urgent, facts.recent.len()), (vec![0, 40, 60], RECENT_RUNS));
}

#[test]
fn a_damaged_document_is_a_new_job() {
    for text in ["", "[1", r#"{"due": "soon"}"#] {
        assert_eq!(at(&Facts::parse(text), i64::MAX), (New, false));
    }
}

#[test]
fn the_last_failure_in_the_history_stands_unless_the_log_has_a_later_run() {
    const NOW: i64 = 600 * MINUTE;
    let run = |outcome: &str, minute: i64| RunRecord {
        id: minute,
        plugin: "job".to_owned(),
        version: String::new(),
        digest: String::new(),
        node: "a".to_owned(),
        epoch: 1,
        started: UnixMillis(minute * MINUTE),
        ended: UnixMillis(minute * MINUTE),
        outcome: outcome.to_owned(),
        summary: String::new(),
        detail: serde_json::json!({}),
    };
    for (outcome, completed, expected) in [
        ("failed", 20, (Failing, true)),
        ("retry", 10, (Failing, false)),
        ("retry", 30, (New, false)),
        ("canary-failed", 10, (Ok, false)),
    ] {
        let (runs, completed) = (
            [run(outcome, 20), run("done", 10)],
            Some(completed * MINUTE),
        );
        let mut outdated = Facts::default();
        (outdated.revision, outdated.due) = (Some(0), Some(10 * MINUTE));
        for mut facts in [Facts::default(), outdated] {
            assert!(facts.have_gap(completed));
            facts.fill_gap(&State::default(), "job", &runs, completed, NOW);
            assert_eq!(
                (at(&facts, NOW), facts.last_success),
                (expected, Some(10 * MINUTE)),
                "{outcome}"
            );
        }
    }
}
