//! Generates the commands for the timed probe, as episodes of about ten seconds that each set up
//! one situation. Commands at random times would seldom leave a schedule alone until it is due.

use std::time::Duration;

use super::{Conduct, Schedule, Timing, VERSIONS};
use crate::commands::{Command, Job};
use crate::random::Random;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Episode {
    /// A few requests of any kind.
    Requests,
    /// Enough requested work to starve a schedule.
    Burst,
    /// Enough scheduled work to starve a request.
    Backlog,
    /// A request between two recorded runs, and then perhaps a new leader.
    Recorded,
    /// A request that a handover, swap, disable, freeze or cancellation interrupts.
    Interruption,
    /// A new version, directly or as a canary.
    Upgrade,
}

const EPISODES: [(usize, Episode); 6] = [
    (6, Episode::Requests),
    (2, Episode::Burst),
    (2, Episode::Backlog),
    (2, Episode::Recorded),
    (2, Episode::Interruption),
    (2, Episode::Upgrade),
];

const SCHEDULES: [(usize, Schedule); 6] = [
    (3, Schedule::OnDemand),
    (3, Schedule::FrequentCron),
    (2, Schedule::YearlyCron),
    (3, Schedule::ShortInterval),
    (1, Schedule::MediumInterval),
    (2, Schedule::LongInterval),
];

const FREQUENT: [(usize, Schedule); 2] =
    [(1, Schedule::FrequentCron), (1, Schedule::ShortInterval)];

const RECORDED: [(usize, Schedule); 2] =
    [(3, Schedule::MediumInterval), (1, Schedule::LongInterval)];

/// None of these keeps a request without an input running for ever.
const CONDUCTS: [(usize, Conduct); 11] = [
    (10, Conduct::Always(Job::Succeeds)),
    (1, Conduct::Always(Job::Traps)),
    (1, Conduct::Always(Job::Rejects)),
    (1, Conduct::Always(Job::Idles)),
    (1, Conduct::Always(Job::Slow)),
    (1, Conduct::Always(Job::FailsSome)),
    (2, Conduct::Always(Job::FailsAll)),
    (2, Conduct::InSpells(Job::Traps)),
    (1, Conduct::InSpells(Job::Rejects)),
    (2, Conduct::InSpells(Job::Retries)),
    (1, Conduct::InSpells(Job::Idles)),
];

const JOBS: [(usize, Job); 11] = [
    (7, Job::Plain),
    (2, Job::Succeeds),
    (2, Job::Rejects),
    (2, Job::Retries),
    (1, Job::Long),
    (3, Job::Traps),
    (2, Job::Idles),
    (1, Job::Slow),
    (1, Job::FailsSome),
    (2, Job::FailsAll),
    (1, Job::FailsLater),
];

/// The seeds in a thousand that end with [`Job::Stalls`], which takes over a minute.
const STALLS: u64 = 50;

/// Appends commands at increasing times.
struct Writer<'a> {
    random: &'a mut Random,
    at: Duration,
    commands: Vec<(Duration, Command)>,
}

impl Writer<'_> {
    fn wait(&mut self, least_ms: u64, most_ms: u64) -> &mut Self {
        let [least, most] = [least_ms, most_ms].map(Duration::from_millis);
        self.at += self.random.between(least, most);
        self
    }

    fn issue(&mut self, command: Command) -> &mut Self {
        self.commands.push((self.at, command));
        self
    }

    fn set(&mut self, schedules: &[(usize, Schedule)], conduct: Conduct) -> &mut Self {
        let schedule = self.random.weighted(schedules);
        self.issue(Command::Reschedule(Timing { schedule, conduct }))
    }

    fn request(&mut self) -> &mut Self {
        let job = self.random.weighted(&JOBS);
        self.issue(Command::Run(job))
    }

    fn version(&mut self) -> u8 {
        *self.random.pick(&VERSIONS).expect("a version")
    }

    fn episode(&mut self) {
        let works = Conduct::Always(Job::Succeeds);
        match self.random.weighted(&EPISODES) {
            Episode::Requests => {
                let conduct = self.random.weighted(&CONDUCTS);
                self.set(&SCHEDULES, conduct);
                for _ in 0..=self.random.below(3) {
                    self.wait(200, 3500).request();
                }
            }
            Episode::Burst => {
                self.set(&FREQUENT, works).wait(500, 2000);
                for _ in 0..3 {
                    let job = self.random.weighted(&[(3, Job::Slow), (1, Job::Long)]);
                    self.wait(0, 100).issue(Command::Run(job));
                }
                self.wait(2000, 3000);
            }
            Episode::Backlog => {
                self.set(&FREQUENT, Conduct::InSpells(Job::Long));
                self.wait(1500, 3000).request().wait(1500, 3000).request();
            }
            Episode::Recorded => {
                self.set(&RECORDED, works).wait(3000, 6000).request();
                self.wait(1000, 3000);
                if self.random.in_thousand(600) {
                    self.issue(Command::StepDown);
                }
                self.wait(6000, 8000);
            }
            Episode::Interruption => {
                let job = self.random.weighted(&[(2, Job::Long), (1, Job::Retries)]);
                self.issue(Command::Run(job)).wait(300, 2000).interrupt();
            }
            Episode::Upgrade => {
                self.set(&SCHEDULES, works).wait(1000, 4000);
                let version = self.version();
                if self.random.in_thousand(300) {
                    self.issue(Command::Canary(version))
                        .wait(200, 1000)
                        .request();
                    self.wait(500, 2000).issue(Command::Promote);
                } else {
                    self.issue(Command::Deploy(version));
                }
            }
        }
        self.wait(3000, 5000);
    }

    fn interrupt(&mut self) {
        let version = self.version();
        let command = self.random.weighted(&[
            (4, Command::StepDown),
            (2, Command::Deploy(version)),
            (1, Command::RollBack),
            (2, Command::Disable),
            (1, Command::Freeze(Duration::from_secs(3))),
            (2, Command::Cancel),
        ]);
        self.issue(command);
        if command == Command::Disable {
            self.wait(500, 3000).issue(Command::Enable);
        }
    }
}

/// The command that creates the probe.
pub(in crate::commands) fn first_deploy(random: &mut Random) -> Command {
    let timing = Timing {
        schedule: random.weighted(&SCHEDULES),
        conduct: random.weighted(&CONDUCTS),
    };
    Command::DeployWith(VERSIONS[0], timing)
}

/// The commands from `start` until about `end`. The last ones leave the probe enabled and working,
/// so that the cluster can settle.
pub(in crate::commands) fn random_episodes(
    random: &mut Random,
    start: Duration,
    end: Duration,
) -> Vec<(Duration, Command)> {
    let mut writer = Writer {
        random,
        at: start,
        commands: Vec::new(),
    };
    writer.wait(1000, 4000);
    while writer.at < end {
        writer.episode();
    }
    writer.commands.retain(|(at, _)| *at < end);
    writer.at = end;
    let last = writer.commands.last().map(|(_, command)| *command);
    if last == Some(Command::Disable) {
        writer.issue(Command::Enable).wait(200, 300);
    }
    writer.set(&SCHEDULES, Conduct::Always(Job::Succeeds));
    if writer.random.in_thousand(STALLS) {
        writer.wait(500, 1000).issue(Command::Run(Job::Stalls));
        writer.wait(1000, 3000).interrupt();
    }
    writer.commands
}
