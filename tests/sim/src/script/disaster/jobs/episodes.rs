//! Each episode puts one job into a situation, and lets random things happen to it there.

use aedile_ops::{Edit, Settings};

use super::Script;
use crate::jobs::probe::{BROKEN, End, Reply, SLOWEST, SOUND};
use crate::jobs::{Job, Schedule, secs};

pub(super) type Step<'a> = fn(&mut Script<'a>, &Job);

impl<'a> Script<'a> {
    pub(super) fn one_of(&mut self, job: &Job, steps: &[(usize, Step<'a>)]) {
        let step = self.random().weighted(steps);
        step(self, job);
    }

    pub(super) fn episode(&mut self, job: &Job) {
        let has_long_waits = job.attempts > Some(2)
            && matches!(job.schedule, Schedule::Cron(period) | Schedule::Interval(period) if period > secs(60));
        self.one_of(
            job,
            &[
                (8, Self::incident),
                (3, Self::canary),
                (5, Self::outage),
                (5, Self::slow_tick),
                (1, Self::backlog),
                (3 * usize::from(has_long_waits), Self::long_outage),
                (4 * usize::from(job.deadline.is_some()), Self::absence),
                (3, Self::change_during_outage),
                (3, Self::broken_deploy),
            ],
        );
    }

    fn incident(&mut self, job: &Job) {
        self.one_of(
            job,
            &[
                (3, Self::swap),
                (1, |script, job| drop(script.configure(job))),
                (1, |script, job| script.edit(job, Edit::Rollback(None))),
                (3, Self::canary),
                (2, Self::disable_for_a_while),
                (5, Self::requests),
                (3, Self::move_lease),
                (4, Self::step_down),
                (2, Self::restart),
                (4, Self::crash),
                (2, Self::freeze_for_a_while),
                (3, Self::lose_connection),
                (2, |script, _| script.restore()),
            ],
        );
    }

    pub(super) fn freeze_for_a_while(&mut self, _: &Job) {
        let length = self.random().between(secs(1), secs(20));
        self.freeze(length);
    }

    /// Nobody leads at a cron time, and for a few seconds after it.
    fn absence(&mut self, _: &Job) {
        let until_due = secs(30 - self.now().as_secs() % 30);
        let length = until_due + self.random().between(secs(1), secs(10));
        self.freeze(length);
        self.sim().advance(length);
    }

    /// The service fails until a later episode on this job, which is not soon.
    fn long_outage(&mut self, job: &Job) {
        self.serve(job, Reply::at_once(End::Retry));
        self.await_tick(job);
        self.sim().advance(secs(40));
        self.incident(job);
        self.sim().advance(secs(50));
    }

    fn other_module(&mut self, job: &Job) -> u8 {
        let live = self.revision(job).live.module;
        SOUND[usize::from(live == SOUND[0])]
    }

    fn maybe_new_config(&mut self) -> Settings {
        if self.random().in_thousand(300) {
            self.new_config()
        } else {
            Settings::default()
        }
    }

    pub(super) fn swap(&mut self, job: &Job) {
        let module = self.other_module(job);
        self.deploy(job, module, Settings::default(), None);
    }

    pub(super) fn requests(&mut self, job: &Job) {
        for _ in 0..=self.random().below(3) {
            self.request(job);
        }
    }

    fn disable_for_a_while(&mut self, job: &Job) {
        self.edit(job, Edit::Disable);
        self.pause(secs(8));
        self.edit(job, Edit::Enable);
    }

    fn canary(&mut self, job: &Job) {
        let sound = self.other_module(job);
        let module = self.random().weighted(&[(2, sound), (1, BROKEN)]);
        let settings = self.maybe_new_config();
        self.deploy(job, module, settings, Some(3));
        self.pause(secs(6));
        if self.random().in_thousand(250) {
            self.incident(job);
        }
        let promotes = module != BROKEN && self.random().in_thousand(200);
        self.edit(
            job,
            if promotes {
                Edit::Promote
            } else {
                Edit::Withdraw
            },
        );
    }

    /// The service fails, at times until a later episode.
    fn outage(&mut self, job: &Job) {
        let delayed = Reply {
            delay: 10 + self.random().below(40) as u8,
            ..Reply::at_once(End::Retry)
        };
        let reply = self.random().weighted(&[
            (3, delayed),
            (3, Reply::at_once(End::Retry)),
            (3, Reply::at_once(End::Trap)),
            (1, Reply::slow(End::Retry, 4)),
            (1, Reply::at_once(End::Reject)),
        ]);
        self.serve(job, reply);
        self.await_tick(job);
        for _ in 0..self.random().below(3) {
            self.pause(secs(5));
            self.one_of(
                job,
                &[(1, Self::crash), (1, Self::step_down), (4, Self::incident)],
            );
        }
        self.pause(secs(10));
        if self.random().in_thousand(600) {
            self.serve(job, Reply::at_once(End::Done));
        }
    }

    fn slow_tick(&mut self, job: &Job) {
        let length = self.random().weighted(&[(1, 2), (1, 6), (1, SLOWEST)]);
        self.serve(job, Reply::slow(End::Done, length));
        self.await_tick(job);
        self.pause(secs(1));
        self.serve(job, Reply::at_once(End::Done));
        self.one_of(
            job,
            &[(1, Self::move_lease), (1, Self::crash), (2, Self::incident)],
        );
    }

    fn backlog(&mut self, job: &Job) {
        self.serve(job, Reply::slow(End::More, 2));
        self.await_tick(job);
        self.pause(secs(12));
        self.incident(job);
        self.pause(secs(12));
        self.serve(job, Reply::at_once(End::Done));
    }

    /// Gives a failing version the ticks that end its probation.
    fn exercise(&mut self, job: &Job) {
        if job.schedule == Schedule::OnDemand || self.random().in_thousand(400) {
            (0..4).for_each(|_| self.request(job));
        } else if let Schedule::Cron(_) = job.schedule {
            self.await_tick(job);
        }
    }

    fn change_during_outage(&mut self, job: &Job) {
        let end = self.random().weighted(&[(4, End::Trap), (1, End::Reject)]);
        self.serve(job, Reply::at_once(end));
        let report = self.configure(job);
        if self.random().in_thousand(200) {
            self.swap(job);
        }
        self.exercise(job);
        match report.filter(|_| job.kind.effect.is_some()) {
            Some(report) => self.wait(report),
            None => self.sim().advance(secs(10)),
        }
        self.serve(job, Reply::at_once(End::Done));
    }

    fn broken_deploy(&mut self, job: &Job) {
        let settings = self.maybe_new_config();
        self.deploy(job, BROKEN, settings, None);
        self.one_of(
            job,
            &[(2, Self::canary), (1, Self::incident), (2, |_, _| {})],
        );
        self.exercise(job);
        self.sim().advance(secs(10));
        if self.revision(job).live.module == BROKEN {
            self.swap(job);
        }
    }
}
