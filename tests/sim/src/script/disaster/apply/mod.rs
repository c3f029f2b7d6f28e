//! Edits and applies a file of jobs, between other commands. [`crate::jobs_file`] has the rules.

mod command;

use std::collections::BTreeMap;
use std::time::Duration;

use aedile_ops::{Author, Change, Edit, ErrorKind, Grants, Settings};
use serde_json::json;

use self::command::{Fate, Flags};
use super::Scenario;
use crate::jobs::probe::{BROKEN, End, Reply, SOUND};
use crate::jobs::{Journal, secs};
use crate::jobs_file::{Entry, File, History, JOBS, kind_of};
use crate::plan::{Fault, Plan};
use crate::run::Outcome;
use crate::script::{OPERATOR, Sim};

const ROUNDS: usize = 12;
const CRONS: [&str; 2] = ["*/2 * * * * *", "*/3 * * * * *"];
/// Longer than an election and the failures that cause a rollback.
const PROBATION: Duration = secs(20);

/// Runs a seed on the cluster of [`super::standalone::plan`].
pub(crate) fn run(plan: &Plan) -> Outcome {
    super::play(plan, |scenario| {
        super::jobs::prepare(scenario);
        let mut script = Script {
            scenario,
            file: File::new(),
            group: None,
            serial: 0,
        };
        script.start();
        (0..ROUNDS).for_each(|_| script.round());
    })
}

struct Script<'a> {
    scenario: &'a mut Scenario,
    file: File,
    group: Option<&'static str>,
    /// The last number that has made a configuration unique.
    serial: u64,
}

fn author() -> Author {
    Author::new(OPERATOR, "")
}

impl Script<'_> {
    fn start(&mut self) {
        for (name, _) in JOBS {
            // A removal can come during these ticks.
            let (key, contents) = Reply::slow(End::Done, 1).file(name);
            self.scenario.picomq.store(&key, Some(contents));
            self.edit(name);
        }
        let sim = self.sim();
        (0..sim.0.plan.nodes).for_each(|node| sim.boot(node));
        sim.leader();
    }

    fn round(&mut self) {
        for (name, _) in JOBS {
            match self.scenario.random.below(10) {
                0..=4 => self.edit(name),
                5 | 6 => drop(self.file.remove(name)),
                _ => {}
            }
        }
        if self.file.is_empty() {
            self.edit(JOBS[0].0);
        }
        let (names, histories) = (
            self.file.keys().copied().collect::<Vec<_>>(),
            self.histories(),
        );
        let random = &mut self.scenario.random;
        let name = *random.pick(&names).expect("a job");
        let (rival, _) = *random.pick(&JOBS).expect("a job");
        let can_race = histories[rival].live().is_some_and(|live| live.enabled);
        let groups = [
            (6, Some("red")),
            (1, Some("blue")),
            (1, None),
            (6, self.group),
        ];
        self.group = random.weighted(&groups);
        let fate = random.weighted(&[
            (5, Fate::Ends),
            (1, Fate::DryRun),
            (1, Fate::HasMistake),
            (4, Fate::IsKilled),
            (1, Fate::LosesMessages),
            (usize::from(can_race), Fate::Races(rival)),
        ]);
        let flags = Flags {
            grant: random.in_thousand(500),
            redeploy: random.in_thousand(200).then_some(name),
            prune: random.in_thousand(600),
            adopt: self.group.is_some() && random.in_thousand(700),
        };
        self.apply(flags, fate);
        self.settle();
        // This completes the first command, or else must write nothing.
        self.apply(
            Flags {
                redeploy: None,
                ..flags
            },
            Fate::Ends,
        );
        self.settle();
        self.check_ticks(&histories);
        for (name, _) in JOBS {
            self.intervene(name);
        }
        self.settle();
    }

    /// Changes one part of a job's entry, or adds it.
    fn edit(&mut self, name: &'static str) {
        self.serial += 1;
        let random = &mut self.scenario.random;
        let entry = self.file.entry(name).or_insert_with(|| Entry {
            module: SOUND[0],
            config: self.serial,
            cron: CRONS[0].to_owned(),
        });
        match random.below(3) {
            0 => entry.config = self.serial,
            1 => entry.cron = CRONS[usize::from(entry.cron == CRONS[0])].to_owned(),
            _ => entry.module = random.weighted(&[(2, SOUND[0]), (2, SOUND[1]), (1, BROKEN)]),
        }
    }

    /// Sometimes changes a deployed job without the file, or kills the leader.
    fn intervene(&mut self, name: &'static str) {
        let history = &self.histories()[name];
        let Some(live) = history.live() else { return };
        let grant = kind_of(name).effect.unwrap_or("bucket.get");
        let grant = Grants::new(vec![grant.to_owned()], Vec::new());
        let edit = |edit| Change::Edit(name.to_owned(), edit);
        let change = match self.scenario.random.below(20) {
            0..=6 if !live.enabled => edit(Edit::Enable),
            0..=6 if !history.revoked(name).is_empty() => edit(Edit::Grant(grant)),
            7 => edit(Edit::Disable),
            8 => edit(Edit::Revoke(grant)),
            9..=12 => edit(Edit::Rollback(None)),
            13 => edit(Edit::Remove),
            14 => {
                self.serial += 1;
                let settings = Settings {
                    config: json!({"command": self.serial}).as_object().cloned(),
                    ..Settings::default()
                };
                Change::Set(name.to_owned(), settings)
            }
            15 => {
                let sim = self.sim();
                let leader = sim.leader();
                sim.inject(Fault::Crash(leader, secs(1)));
                return sim.advance(secs(2));
            }
            _ => return,
        };
        self.note(format!("{change:?}"));
        let command =
            async move |cluster: aedile_ops::Cluster| cluster.apply(change, &author()).await;
        // For example, there may be nothing to roll back to.
        if let Err(error) = self.scenario.command(command) {
            assert_ne!(error.kind(), ErrorKind::Internal, "{error}");
            self.note(format!("refused: {error}"));
        }
    }

    /// Waits until the leader has no reason to write a revision.
    fn settle(&mut self) {
        self.sim().leader();
        let mut earlier = BTreeMap::new();
        loop {
            let histories = self.histories();
            let mut live = histories.values().filter_map(History::live);
            if histories == earlier || !live.any(|job| job.enabled && job.entry.module == BROKEN) {
                return;
            }
            earlier = histories;
            self.sim().advance(PROBATION);
        }
    }

    /// Checks that each sound job runs as its latest revision says, and that no stopped one does.
    fn check_ticks(&mut self, before: &BTreeMap<&str, History>) {
        self.sim().advance(secs(1));
        let since = Duration::from_nanos(self.sim().0.shared.lock().now);
        self.sim().advance(secs(4));
        for (name, history) in self.histories() {
            let world = self.scenario.picomq.sim.0.shared.lock();
            let journal: &Journal = world.journal.as_ref().expect("a journal");
            let tick = journal.latest(name, since);
            let ran = tick.map(|tick| (tick.version.module, tick.version.config));
            drop(world);
            match history
                .live()
                .filter(|live| live.enabled)
                .map(|live| &live.entry)
            {
                None => assert_eq!(ran, None, "A7: {name} is stopped"),
                Some(live) if live.module != BROKEN && history.revoked(name).is_empty() => {
                    assert_eq!(ran, Some((live.module, Some(live.config))), "A7: {name}");
                    self.fired_if(history != before[name], "A7: a changed job ran");
                }
                Some(_) => {}
            }
        }
    }

    fn histories(&mut self) -> BTreeMap<&'static str, History> {
        let state = self.scenario.picomq.state();
        JOBS.map(|(name, _)| (name, History::read(&state, name)))
            .into()
    }

    fn sim(&mut self) -> &mut Sim {
        &mut self.scenario.picomq.sim
    }

    fn note(&mut self, step: String) {
        self.sim().0.shared.lock().note("step", &step);
    }

    fn fired_if(&self, has_happened: bool, event: &'static str) {
        if has_happened {
            self.scenario.fired(event);
        }
    }
}
