//! One plugin's ticks. The production `Policy` decides; the queue, the backoff and the records are
//! modelled, and a separate account says when a run is owed.

use std::time::Duration;

use aedile_clock::BootInstant;
use aedile_runtime::scheduler::{
    Due, Inputs, LoadedVersions, Next, Policy, Queue, ScheduleChange, Settlement, TickStatus,
    Ticked, Trigger, Work,
};
use stateright::{Model, Property};

/// The interval, and the time between cron times, in seconds.
const PERIOD: u8 = 2;
/// No time passes after this second.
const HORIZON: u8 = 5;
/// The backoff after a scheduled tick fails. It is shorter than the period, so that it could make a
/// run due early.
const BACKOFF: u8 = 1;

const STATUSES: [TickStatus; 8] = [
    TickStatus::Finished,
    TickStatus::More(Work::Seen),
    TickStatus::More(Work::Reported),
    TickStatus::More(Work::None),
    TickStatus::Retry(Duration::ZERO),
    TickStatus::Failed,
    TickStatus::NotStarted,
    TickStatus::Interrupted,
];

/// A kind of schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Timetable {
    /// An interval.
    Interval,
    /// A cron expression.
    Cron,
    /// None.
    OnDemand,
}

/// How many more events of each kind may occur.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Requests.
    pub requests: u8,
    /// Ticks that do not finish their run.
    pub unfinished_ticks: u8,
    /// Ticks that last a whole period.
    pub slow_ticks: u8,
    /// New revisions.
    pub swaps: u8,
    /// Changes of leader.
    pub leader_changes: u8,
}

/// An event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// An operator requests a run.
    Request(Trigger),
    /// An operator cancels the first request.
    Cancel,
    /// The leader reads the schedule.
    ReadSchedule,
    /// The leader runs a tick, which ends in this way after this many seconds.
    Tick(Trigger, TickStatus, u8),
    /// The leader waits for a second.
    Wait(Option<BootInstant>),
    /// A new revision is swapped in.
    Swap,
    /// Another node takes over.
    ChangeLeader,
}

/// A rule that an event can break.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Rule {
    OnlyWhenOwed,
    RunIsNotOverslept,
    RequestIsNotOverslept,
    RunGoesFirst,
    RequestWaitsOneTick,
    AttemptIsContiguous,
    CompletionIsRecorded,
}

/// The state of the plugin.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    now: u8,
    budget: Budget,
    policy: Policy,
    requests: Vec<Trigger>,
    first_request: FirstRequest,
    backoff: Option<u8>,
    /// The start of the last recorded run; on an interval, only of the current revision.
    recorded: Option<u8>,
    /// From when a scheduled run is owed, by the rules.
    owed: Option<u8>,
    /// The scheduled ticks since the first request became ready.
    overtaken: u8,
    /// The trigger of the last tick, unless the leader has waited or changed since.
    previous: Option<Trigger>,
    broken: Option<Rule>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum FirstRequest {
    ReadyAt(u8),
    Running,
}

/// The scheduler of a plugin with this timetable.
#[derive(Clone, Copy, Debug)]
pub struct SchedulerModel {
    /// The plugin's schedule.
    pub timetable: Timetable,
    /// The events that may occur.
    pub budget: Budget,
}

fn instant(second: u8) -> BootInstant {
    BootInstant::from_boot(Duration::from_secs(second.into()))
}

fn next_cron_time(after: u8) -> u8 {
    (after / PERIOD + 1) * PERIOD
}

impl World {
    fn queue(&self) -> Queue {
        match (self.requests.first(), self.first_request) {
            (None, _) => Queue::Empty,
            (Some(&trigger), FirstRequest::Running) => Queue::Running(trigger),
            (Some(_), FirstRequest::ReadyAt(at)) if at > self.now => Queue::Delayed(instant(at)),
            (Some(&trigger), FirstRequest::ReadyAt(_)) => Queue::Ready(trigger),
        }
    }

    fn next(&self) -> Next {
        let inputs = Inputs {
            stopped: false,
            queue: self.queue(),
            backoff: self.backoff.map(instant),
            is_held: false,
            run_ends: None,
            wait_ends: None,
        };
        self.policy.next(&inputs, instant(self.now))
    }

    /// When the owed run may tick.
    fn run_time(&self) -> Option<u8> {
        Some(self.owed?.max(self.backoff.unwrap_or(0)))
    }

    fn require(&mut self, rule: Rule, holds: bool) {
        if !holds {
            self.broken = Some(rule);
        }
    }

    fn end_first_request(&mut self) {
        self.requests.remove(0);
        self.first_request = FirstRequest::ReadyAt(0);
        self.overtaken = 0;
    }

    fn check_start(&mut self, trigger: Trigger) {
        let is_due = self.run_time().is_some_and(|time| time <= self.now);
        let queue = self.queue();
        if trigger == Trigger::Schedule {
            self.overtaken += u8::from(matches!(queue, Queue::Ready(_)));
            self.require(Rule::OnlyWhenOwed, is_due);
            self.require(Rule::RequestWaitsOneTick, self.overtaken <= 1);
            self.require(
                Rule::AttemptIsContiguous,
                !matches!(queue, Queue::Running(_)),
            );
            return;
        }
        self.overtaken = 0;
        let is_asked = queue == Queue::Ready(trigger) || queue == Queue::Running(trigger);
        self.require(Rule::OnlyWhenOwed, is_asked);
        if is_due && queue == Queue::Ready(Trigger::RequestWithInput) {
            // A pause between the run's own ticks also lets a request through.
            let has_had_its_turn = self.previous == Some(Trigger::Schedule)
                || self.policy.next_run(None) > Some(instant(self.now));
            self.require(Rule::RunGoesFirst, has_had_its_turn);
        }
    }

    fn wait(&mut self, until: Option<BootInstant>) {
        // Pauses between the ticks of one run stay below a second here.
        let soon = instant(self.now + 1);
        let wakes_by = |time: BootInstant| until.is_some_and(|until| until <= time.max(soon));
        let queue = self.queue();
        let serves_request = match queue {
            Queue::Empty => true,
            Queue::Delayed(time) => wakes_by(time),
            Queue::Ready(_) => false,
            Queue::Running(_) => wakes_by(soon),
        };
        self.require(Rule::RequestIsNotOverslept, serves_request);
        let starts_run = self.run_time().is_none_or(|time| wakes_by(instant(time)));
        self.require(Rule::RunIsNotOverslept, starts_run);
        self.policy.idled();
        self.previous = None;
        self.now += 1;
    }
}

impl SchedulerModel {
    fn interval(&self) -> Option<Duration> {
        (self.timetable == Timetable::Interval).then_some(Duration::from_secs(PERIOD.into()))
    }

    fn policy(&self, now: u8) -> Policy {
        Policy::new(LoadedVersions::Live, self.interval(), instant(now))
    }

    /// When a run is due after one that started at `last`.
    fn run_after(&self, last: Option<u8>) -> Option<u8> {
        match self.timetable {
            Timetable::Interval => Some(last.map_or(0, |last| last + PERIOD)),
            Timetable::Cron => Some(next_cron_time(last.unwrap_or(0))),
            Timetable::OnDemand => None,
        }
    }

    fn tick(&self, world: &mut World, trigger: Trigger, status: TickStatus, took: u8) {
        world.check_start(trigger);
        let began = world.now;
        world.now += took;
        world.previous = Some(trigger);
        world.budget.slow_ticks -= u8::from(took > 0);
        world.budget.unfinished_ticks -= u8::from(status != TickStatus::Finished);
        let ticked = Ticked {
            trigger,
            began: instant(began),
            status,
            interval_left: (self.interval()).map(|all| all - Duration::from_secs(took.into())),
        };
        let change = world.policy.ticked(&ticked, instant(world.now));
        if change == ScheduleChange::RunCompleted {
            world.recorded = Some(began);
        }

        let was_owed = world.owed.is_some_and(|owed| owed <= began);
        let completes_run = status == TickStatus::Finished
            && trigger != Trigger::RequestWithInput
            && (was_owed || self.timetable == Timetable::Interval);
        if completes_run {
            world.owed = self.run_after(Some(began));
            world.backoff = None;
        }
        let is_recorded = change == ScheduleChange::RunCompleted;
        world.require(Rule::CompletionIsRecorded, is_recorded == completes_run);

        match (trigger, status.settlement()) {
            (Trigger::Schedule, Settlement::Fail | Settlement::Retry(_) | Settlement::Postpone) => {
                world.backoff = Some(world.now + BACKOFF);
            }
            (Trigger::Schedule, _) => {}
            (_, Settlement::Continue) => world.first_request = FirstRequest::Running,
            (_, Settlement::Complete | Settlement::Fail) => world.end_first_request(),
            (_, Settlement::Retry(_) | Settlement::Postpone) => {
                world.first_request = FirstRequest::ReadyAt(world.now + 1);
            }
            (_, Settlement::Requeue | Settlement::Wait) => {
                world.first_request = FirstRequest::ReadyAt(0)
            }
        }
    }

    /// Starts again from what is stored, as a new version or leader does.
    fn restart(&self, world: &mut World) {
        world.policy = self.policy(world.now);
        world.backoff = None;
        world.previous = None;
        world.overtaken = 0;
        if world.first_request == FirstRequest::Running {
            world.first_request = FirstRequest::ReadyAt(0);
        }
    }
}

impl Model for SchedulerModel {
    type State = World;
    type Action = Action;

    fn init_states(&self) -> Vec<World> {
        vec![World {
            now: 0,
            budget: self.budget,
            policy: self.policy(0),
            requests: Vec::new(),
            first_request: FirstRequest::ReadyAt(0),
            backoff: None,
            recorded: None,
            owed: self.run_after(None),
            overtaken: 0,
            previous: None,
            broken: None,
        }]
    }

    fn actions(&self, world: &World, actions: &mut Vec<Action>) {
        let budget = world.budget;
        if world.now > HORIZON {
            return;
        }
        if budget.requests > 0 {
            actions.extend([Trigger::Request, Trigger::RequestWithInput].map(Action::Request));
        }
        actions.extend((!world.requests.is_empty()).then_some(Action::Cancel));
        actions.extend((budget.swaps > 0).then_some(Action::Swap));
        actions.extend((budget.leader_changes > 0).then_some(Action::ChangeLeader));
        match world.next() {
            Next::ReadSchedule => actions.push(Action::ReadSchedule),
            Next::Wait(until) => actions.push(Action::Wait(until)),
            Next::Tick(trigger) => {
                let statuses = if budget.unfinished_ticks > 0 {
                    &STATUSES[..]
                } else {
                    &STATUSES[..1]
                };
                for &status in statuses {
                    actions.push(Action::Tick(trigger, status, 0));
                    let slow = Action::Tick(trigger, status, PERIOD);
                    actions.extend((budget.slow_ticks > 0).then_some(slow));
                }
            }
            other => panic!("{other:?} without a canary or a limit"),
        }
    }

    fn next_state(&self, world: &World, action: Action) -> Option<World> {
        let mut world = world.clone();
        match action {
            Action::Request(trigger) => {
                world.budget.requests -= 1;
                world.requests.push(trigger);
            }
            Action::Cancel => world.end_first_request(),
            Action::ReadSchedule => {
                let time = self.run_after(world.recorded);
                (world.policy).set_due(time.map_or(Due::Never, |time| Due::At(instant(time))));
            }
            Action::Tick(trigger, status, took) => self.tick(&mut world, trigger, status, took),
            Action::Wait(until) => world.wait(until),
            Action::Swap => {
                world.budget.swaps -= 1;
                if self.timetable == Timetable::Interval {
                    (world.recorded, world.owed) = (None, Some(0));
                }
                self.restart(&mut world);
            }
            Action::ChangeLeader => {
                world.budget.leader_changes -= 1;
                self.restart(&mut world);
            }
        }
        Some(world)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        macro_rules! rule {
            ($name:literal, $rule:ident) => {
                Property::always($name, |_, world: &World| world.broken != Some(Rule::$rule))
            };
        }
        vec![
            rule!("every tick is owed or requested", OnlyWhenOwed),
            rule!("the leader wakes for an owed run", RunIsNotOverslept),
            rule!("the leader wakes for a request", RequestIsNotOverslept),
            rule!("a due run starts before the next request", RunGoesFirst),
            rule!(
                "a request waits for one scheduled tick",
                RequestWaitsOneTick
            ),
            rule!("no scheduled tick splits an attempt", AttemptIsContiguous),
            rule!(
                "exactly the completed runs are recorded",
                CompletionIsRecorded
            ),
            Property::sometimes(
                "a request waits for a run",
                |model: &Self, world: &World| {
                    world.overtaken == 1 || model.timetable == Timetable::OnDemand
                },
            ),
            Property::sometimes("an attempt has several ticks", |_, world: &World| {
                world.first_request == FirstRequest::Running
            }),
        ]
    }
}
