use super::Trigger::{Request, RequestWithInput, Schedule};
use super::*;

const HOUR: Duration = Duration::from_secs(3600);

const UNFINISHED: [TickStatus; 10] = [
    TickStatus::More(Work::Seen),
    TickStatus::More(Work::Reported),
    TickStatus::More(Work::None),
    TickStatus::Retry(Duration::ZERO),
    TickStatus::Failed,
    TickStatus::NotStarted,
    TickStatus::Waiting,
    TickStatus::Paused(Work::Seen),
    TickStatus::Paused(Work::None),
    TickStatus::Interrupted,
];

fn at(millis: u64) -> BootInstant {
    BootInstant::from_boot(Duration::from_millis(millis))
}

fn policy(versions: LoadedVersions, interval: Option<Duration>, due: Due) -> Policy {
    let mut policy = Policy::new(versions, interval, at(0));
    policy.set_due(due);
    policy
}

fn hourly(due: u64) -> Policy {
    policy(LoadedVersions::Live, Some(HOUR), Due::At(at(due)))
}

fn cron(due: u64) -> Policy {
    policy(LoadedVersions::Live, None, Due::At(at(due)))
}

fn inputs(queue: Queue) -> Inputs {
    Inputs {
        stopped: false,
        queue,
        backoff: None,
        is_held: false,
        run_ends: None,
        wait_ends: None,
    }
}

#[test]
fn a_wait_postpones_due_ticks_but_not_a_deadline() {
    let waiting = |run_ends: Option<u64>| Inputs {
        wait_ends: Some(at(60)),
        run_ends: run_ends.map(at),
        ..inputs(Queue::Empty)
    };
    let with_canary = policy(LoadedVersions::LiveAndCanary, None, Due::At(at(0)));
    for (policy, run_ends, now, expected) in [
        (cron(0), None, 10, Next::Postpone(at(60))),
        (cron(0), Some(30), 10, Next::Postpone(at(30))),
        (cron(0), Some(30), 30, Next::GiveUp),
        (with_canary, None, 10, Next::Postpone(at(60))),
        (with_canary, None, 60, Next::Tick(Schedule)),
        (cron(90), None, 10, Next::Wait(Some(at(90)))),
    ] {
        assert_eq!(policy.next(&waiting(run_ends), at(now)), expected);
    }
}

fn backing_off(queue: Queue, until: u64) -> Inputs {
    Inputs {
        backoff: Some(at(until)),
        ..inputs(queue)
    }
}

/// Applies a tick that takes no time.
fn tick(policy: &mut Policy, trigger: Trigger, status: TickStatus, now: u64) -> ScheduleChange {
    let ticked = Ticked {
        trigger,
        began: at(now),
        status,
        interval_left: policy.interval,
    };
    policy.ticked(&ticked, at(now))
}

fn wait(until: u64) -> Next {
    Next::Wait(Some(at(until)))
}

#[test]
fn the_schedule_and_the_queue_decide_the_next_tick() {
    let (due, later) = (Due::At(at(10)), Due::At(at(90)));
    let recheck = |time| Due::Recheck {
        at: at(time),
        run: Some(at(10)),
    };
    let ready = Queue::Ready(RequestWithInput);
    let running = Queue::Running(RequestWithInput);
    for (schedule, queue, expected) in [
        (Due::Never, Queue::Empty, Next::Wait(None)),
        (Due::Never, ready, Next::Tick(RequestWithInput)),
        (Due::Never, Queue::Delayed(at(70)), wait(70)),
        (later, Queue::Empty, wait(90)),
        (later, Queue::Delayed(at(70)), wait(70)),
        (later, ready, Next::Tick(RequestWithInput)),
        (due, Queue::Empty, Next::Tick(Schedule)),
        (due, ready, Next::Tick(Schedule)),
        (due, Queue::Ready(Request), Next::Tick(Request)),
        (due, Queue::Delayed(at(70)), Next::Tick(Schedule)),
        (due, running, Next::Tick(RequestWithInput)),
        (recheck(50), ready, Next::ReadSchedule),
        (recheck(60), Queue::Empty, wait(60)),
        (recheck(60), ready, Next::Tick(RequestWithInput)),
    ] {
        let policy = policy(LoadedVersions::Live, None, schedule);
        let next = policy.next(&inputs(queue), at(50));
        assert_eq!(next, expected, "{schedule:?}, {queue:?}");
        let stopped = Inputs {
            stopped: true,
            ..inputs(queue)
        };
        assert_eq!(policy.next(&stopped, at(50)), Next::Wait(None));
    }
}

#[test]
fn a_backoff_only_delays_the_schedule() {
    for (schedule, queue, expected) in [
        (Due::Never, Queue::Empty, Next::Wait(None)),
        (Due::At(at(10)), Queue::Empty, wait(70)),
        (Due::At(at(90)), Queue::Empty, wait(90)),
        (Due::At(at(10)), Queue::Ready(Request), Next::Tick(Request)),
    ] {
        let policy = policy(LoadedVersions::Live, None, schedule);
        assert_eq!(policy.next(&backing_off(queue, 70), at(50)), expected);
    }
}

#[test]
fn only_a_finished_request_without_an_input_moves_the_schedule() {
    let on_demand = policy(LoadedVersions::Live, None, Due::Never);
    let unfinished = UNFINISHED
        .into_iter()
        .flat_map(|status| [(Request, status), (RequestWithInput, status)]);
    for (trigger, status) in unfinished.chain([(RequestWithInput, TickStatus::Finished)]) {
        for before in [on_demand, hourly(10), hourly(900), cron(10), cron(900)] {
            let mut after = before;
            assert_eq!(tick(&mut after, trigger, status, 50), ScheduleChange::None);
            assert_eq!(after.schedule, before.schedule, "{trigger:?}, {status:?}");
        }
    }
    let an_hour_later = Next::Wait(Some(at(50) + HOUR));
    for (mut policy, change, next) in [
        (on_demand, ScheduleChange::None, Next::Wait(None)),
        (hourly(10), ScheduleChange::RunCompleted, an_hour_later),
        (hourly(900), ScheduleChange::RunCompleted, an_hour_later),
        (cron(10), ScheduleChange::RunCompleted, Next::ReadSchedule),
        (cron(900), ScheduleChange::None, wait(900)),
    ] {
        assert_eq!(tick(&mut policy, Request, TickStatus::Finished, 50), change);
        assert_eq!(policy.next(&inputs(Queue::Empty), at(50)), next);
    }
}

#[test]
fn a_scheduled_run_continues_until_a_tick_finishes_it() {
    for (status, pause) in UNFINISHED.into_iter().zip([0, 100, 200, 0, 0, 0, 0]) {
        for mut policy in [hourly(10), cron(10)] {
            let change = tick(&mut policy, Schedule, status, 50);
            assert_eq!(change, ScheduleChange::None);
            assert_eq!(policy.next_run(None), Some(at(50 + pause)), "{status:?}");
            let change = tick(&mut policy, Schedule, TickStatus::Finished, 300);
            assert_eq!(change, ScheduleChange::RunCompleted);
        }
    }
}

#[test]
fn the_pause_without_work_doubles_up_to_the_interval() {
    let every_second = policy(
        LoadedVersions::Live,
        Some(Duration::from_secs(1)),
        Due::At(at(0)),
    );
    for (mut policy, longest) in [(cron(0), 51_200), (every_second, 1000)] {
        for stalls in 1..=12 {
            let _ = tick(&mut policy, Schedule, TickStatus::More(Work::None), 0);
            assert_eq!(policy.next_run(None), Some(at(longest.min(100 << stalls))));
        }
    }
}

#[test]
fn a_backlog_and_a_queue_take_turns() {
    let mut policy = hourly(0);
    let inputs = inputs(Queue::Ready(RequestWithInput));
    for _ in 0..3 {
        assert_eq!(policy.next(&inputs, at(0)), Next::Tick(Schedule));
        let _ = tick(&mut policy, Schedule, TickStatus::More(Work::Seen), 0);
        assert_eq!(policy.next(&inputs, at(0)), Next::Tick(RequestWithInput));
        let _ = tick(&mut policy, RequestWithInput, TickStatus::Finished, 0);
    }
    let _ = tick(&mut policy, Schedule, TickStatus::Finished, 0);
    policy.idled();
    assert_eq!(policy.next(&inputs, at(0) + HOUR), Next::Tick(Schedule));
}

#[test]
fn a_request_that_only_reports_work_pauses_without_yielding() {
    let mut policy = hourly(0);
    let status = TickStatus::More(Work::Reported);
    let _ = tick(&mut policy, RequestWithInput, status, 50);
    let running = inputs(Queue::Running(RequestWithInput));
    assert_eq!(policy.next(&running, at(50)), wait(150));
}

#[test]
fn a_canary_starts_at_once_and_then_mirrors_live_ticks() {
    let second = Duration::from_secs(1);
    let started = policy(
        LoadedVersions::LiveAndCanary,
        Some(second),
        Due::At(at(500)),
    );
    let (idle, asked) = (inputs(Queue::Empty), inputs(Queue::Ready(Request)));
    let failing = backing_off(Queue::Empty, 9000);
    assert_eq!(started.next(&idle, at(0)), Next::Canary);
    let (ended, retry) = (CanaryStatus::Ended, CanaryStatus::Retry(Duration::ZERO));
    for (status, inputs, now, expected) in [
        (ended, idle, 0, wait(500)),
        (ended, idle, 500, Next::CanaryAndTick(Schedule)),
        (ended, asked, 0, Next::CanaryAndTick(Request)),
        (ended, failing, 500, wait(1000)),
        (ended, failing, 1000, Next::Canary),
        (retry, idle, 500, Next::Tick(Schedule)),
        (retry, idle, 1000, Next::CanaryAndTick(Schedule)),
        (retry, asked, 0, Next::CanaryAndTick(Request)),
    ] {
        let mut policy = started;
        policy.canary_ticked(status, at(0));
        let next = policy.next(&inputs, at(now));
        assert_eq!(next, expected, "{status:?}, {inputs:?}, {now}");
    }
}

#[test]
fn a_request_waits_for_a_live_version_and_speeds_up_the_canary() {
    let (idle, asked) = (inputs(Queue::Empty), inputs(Queue::Ready(Request)));
    let due = Due::At(at(500));
    for (schedule, status, inputs, expected) in [
        (Due::Never, CanaryStatus::Ended, idle, Next::Wait(None)),
        (Due::Never, CanaryStatus::Ended, asked, Next::Canary),
        (Due::Never, CanaryStatus::Failed, asked, Next::Wait(None)),
        (
            Due::Never,
            CanaryStatus::AwaitsPromotion,
            asked,
            Next::Wait(None),
        ),
        (due, CanaryStatus::Ended, asked, Next::CanaryAsScheduledRun),
    ] {
        let mut policy = policy(LoadedVersions::CanaryOnly, None, schedule);
        policy.canary_ticked(status, at(0));
        assert_eq!(policy.next(&inputs, at(1000)), expected);
    }
}

#[test]
fn a_run_is_given_up_at_its_limit_unless_a_request_may_complete_it() {
    let ending = |queue| Inputs {
        run_ends: Some(at(50)),
        ..backing_off(queue, 90)
    };
    assert_eq!(cron(0).next(&ending(Queue::Empty), at(10)), wait(50));
    for queue in [
        Queue::Empty,
        Queue::Ready(Request),
        Queue::Running(RequestWithInput),
    ] {
        assert_eq!(cron(0).next(&ending(queue), at(90)), Next::GiveUp);
    }
    assert_eq!(
        cron(0).next(&ending(Queue::Running(Request)), at(90)),
        Next::Tick(Request)
    );
}
