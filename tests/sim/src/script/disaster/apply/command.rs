//! One `aedile apply`, and the checks of what it wrote and reported.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;
use std::time::Duration;

use aedile_engine::Engine;
use aedile_ops::jobs::{ApplyOptions, Ending, JobsFile, JobsPlan, Modules};
use aedile_ops::{Author, Change, Cluster, Connection, Deploy, Edit, Error, ErrorKind};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{Script, author};
use crate::jobs::{secs, time_of};
use crate::jobs_file::{APPLIED, DESTRUCTIVE, History, JOBS, Revision, kind_of};
use crate::plan::Fault;
use crate::script::OPERATOR;
use crate::world::{LOST, Server};

/// About the time that it takes to write a file's jobs.
const WRITING: Duration = Duration::from_millis(80);

/// What happens to a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Ends,
    DryRun,
    /// The file ends with an entry that lacks a grant of its module.
    HasMistake,
    IsKilled,
    LosesMessages,
    /// Someone disables this job between the preview and the writes.
    Races(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Flags {
    pub(super) grant: bool,
    pub(super) redeploy: Option<&'static str>,
    pub(super) prune: bool,
    /// Whether the file may take over any group's jobs.
    pub(super) adopt: bool,
}

/// A command's JSON, and the kind of its error.
type Report = (Value, Option<ErrorKind>);
type Histories = BTreeMap<&'static str, History>;

/// What the manual says that a command does.
struct Expected {
    /// Each entry's outcome, apart from joining a group.
    outcomes: BTreeMap<&'static str, &'static str>,
    removals: Vec<&'static str>,
    /// The jobs that get a revision, in order.
    due: Vec<&'static str>,
    /// The file's jobs that another group owns.
    foreign: Vec<&'static str>,
}

fn modules(cluster: &Cluster, file: &JobsFile) -> Result<Modules, Error> {
    let (options, compile) = (cluster.engine.clone(), cluster.compile.clone());
    let engine = Engine::with_compiler(options, compile, cluster.clock.clone())?;
    let mut modules = Modules::new(engine, cluster.trust.clone());
    for entry in &file.entries {
        let path = entry.module.as_deref().expect("a module");
        let (name, version) = path.split_once('-').expect("a probe");
        let bytes = kind_of(name).build(version.parse().expect("a version"));
        modules.add(entry, Deploy::new(bytes, path))?;
    }
    Ok(modules)
}

fn options(flags: Flags) -> ApplyOptions {
    let mut options = ApplyOptions::default();
    options.grants.names = Vec::from_iter(flags.grant.then(|| DESTRUCTIVE.to_owned()));
    options.redeploy = flags
        .redeploy
        .map(str::to_owned)
        .into_iter()
        .collect::<Vec<_>>();
    options.prune = flags.prune;
    if flags.adopt {
        options.adopt_from = vec!["red".to_owned(), "blue".to_owned()];
    }
    options
}

impl Script<'_> {
    fn expect(&self, before: &Histories, flags: Flags) -> Expected {
        let outcomes = BTreeMap::from_iter(self.file.iter().map(|(&name, entry)| {
            let is_redeployed = flags.redeploy == Some(name);
            (name, before[name].outcome(entry, is_redeployed))
        }));
        let mut removals = Vec::from(JOBS.map(|(name, _)| name));
        removals.retain(|name| {
            let is_own = self.group.is_some() && before[name].group() == self.group;
            flags.prune && is_own && !self.file.contains_key(name)
        });
        let names = || outcomes.keys().copied();
        let joins = |name: &&str| before[name].joins(self.group);
        let changed = names().filter(|name| outcomes[name] == "written" || joins(name));
        let foreign = names().filter(|name| joins(name) && before[name].group().is_some());
        Expected {
            due: removals.iter().copied().chain(changed).collect(),
            foreign: foreign.collect(),
            removals,
            outcomes,
        }
    }

    /// Applies the file, and checks the result.
    pub(super) fn apply(&mut self, flags: Flags, fate: Fate) {
        let (file, group) = (&self.file, self.group);
        self.note(format!("apply {group:?} {file:?} with {flags:?}: {fate:?}"));
        let before = self.histories();
        let mut text = group.map_or(String::new(), |name| format!("group = '{name}'\n"));
        text.extend(self.file.iter().map(|(name, entry)| entry.text(name)));
        let lines = text.lines().count();
        if fate == Fate::HasMistake {
            text += "[[job]]\nname = 'job.wrong'\nmodule = 'job.a-1'\ngrants = ['state']\n";
        }
        let ending = self.execute(text, flags, fate);
        let error = ending.as_ref().map(|(_, error)| error);
        self.note(format!("it ended with {error:?}"));
        let expected = self.expect(&before, flags);
        let written = self.check_writes(&before, &expected);
        let Expected { due, outcomes, .. } = &expected;

        let is_destructive = |name: &&&str| {
            kind_of(name).effect == Some(DESTRUCTIVE) && outcomes.get(*name) == Some(&"written")
        };
        let destructive = due.iter().find(is_destructive).filter(|_| !flags.grant);
        let lacks_grant = destructive.is_some_and(|name| {
            before[name].live().is_none() && before[name].revoked(name).is_empty()
        });
        let lacks_group = flags.prune && group.is_none();
        let takes_over = !expected.foreign.is_empty() && !flags.adopt;
        let is_refused = fate == Fate::HasMistake || lacks_grant || lacks_group || takes_over;
        if fate == Fate::DryRun || is_refused {
            assert!(written.is_empty(), "A1, A2, A8, A9: {written:?} changed");
        }
        assert!(due.starts_with(&written), "A3: {written:?} of {due:?}");

        match (fate, ending) {
            (Fate::DryRun, Some((_, error))) => assert_eq!(error, None, "A1"),
            (Fate::IsKilled, None)
            | (Fate::LosesMessages, Some((_, Some(ErrorKind::Database)))) => {
                let is_partial = !written.is_empty() && written != *due;
                self.fired_if(is_partial, "A3: an interrupted file was partly written");
                let has_pruned = is_partial && !expected.removals.is_empty();
                self.fired_if(has_pruned, "A8: a prune was interrupted");
            }
            (_, Some((_, error))) if lacks_group => {
                assert_eq!(error, Some(ErrorKind::Invalid), "A8");
            }
            (_, Some((report, error))) if takes_over => {
                assert_eq!(error, Some(ErrorKind::Invalid), "A9");
                assert_eq!(report["mistakes"][0]["plugin"], expected.foreign[0], "A9");
                self.scenario.fired("A9: another group's job was refused");
            }
            (Fate::HasMistake, Some((report, error))) => {
                assert_eq!(error, Some(ErrorKind::Invalid), "A1");
                assert_eq!(report["mistakes"][0]["line"], lines + 4, "A1: {report}");
                self.fired_if(!due.is_empty(), "A1: a mistake stopped other changes");
            }
            (_, Some((_, error))) if lacks_grant => {
                assert_eq!(error, Some(ErrorKind::Invalid), "A2");
                self.scenario.fired("A2: a grant was missing");
            }
            (Fate::Races(name), Some((_, error))) if due.contains(&name) => {
                assert_eq!(error, Some(ErrorKind::Conflict), "A3");
                assert_eq!(due.get(written.len()), Some(&name), "A3");
                self.scenario.fired("A3: a concurrent change won");
            }
            (_, Some((report, None))) => {
                assert_eq!(written, *due, "A3");
                self.check_report(&report, &before, &expected, flags);
                self.fired_if(
                    destructive.is_some(),
                    "A2: a job kept its destructive grant",
                );
                let has_adopted = !expected.foreign.is_empty();
                self.fired_if(has_adopted, "A9: another group's job was adopted");
            }
            (_, ending) => panic!("A3: the command ended with {ending:?}"),
        }
        if group.is_some() {
            self.check_pruned_ticks(&written, &expected);
        }
    }

    /// `None` if the command was killed.
    fn execute(&mut self, text: String, flags: Flags, fate: Fate) -> Option<Report> {
        let (previewed, has_previewed) = mpsc::channel();
        let applier = Author::new(OPERATOR, format!("{APPLIED}{}", self.group.unwrap_or("")));
        let ended = self.scenario.launch(async move |cluster| {
            let file = JobsFile::parse(text.as_bytes()).expect("a valid file");
            let (modules, options) = (modules(&cluster, &file).expect("modules"), options(flags));
            let mut connection = Connection::new(&cluster);
            let planning = JobsPlan::new(&mut connection, &file, modules, &options, &applier);
            let mut plan = Box::pin(planning).await.expect("a plan");
            previewed.send(()).expect("the script waits");
            if let Fate::Races(name) = fate {
                let disable = Change::Edit(name.to_owned(), Edit::Disable);
                cluster.apply(disable, &author()).await.expect("an edit");
            }
            let stop = CancellationToken::new();
            let result = match fate {
                Fate::DryRun => Ok(Ending::Complete),
                _ => Box::pin(plan.apply(&mut connection, &applier, &stop, |_| {})).await,
            };
            connection.close().await;
            let result = result.map(|ending| assert_eq!(ending, Ending::Complete, "A8"));
            (json!(plan), result.err().map(|error| error.kind()))
        });
        let delay = self.scenario.random.between(Duration::ZERO, WRITING);
        let sim = self.sim();
        let operator = sim.operator();
        while sim.is_up(operator) && has_previewed.try_recv().is_err() {
            sim.advance(Duration::from_millis(5));
        }
        sim.advance(delay);
        match fate {
            Fate::IsKilled => sim.crash(operator),
            Fate::LosesMessages => sim.inject(Fault::Lossy(operator, Server::Database, secs(2))),
            _ => {}
        }
        sim.wait_until("the command ends", |sim| !sim.is_up(operator));
        if matches!(fate, Fate::IsKilled | Fate::LosesMessages) {
            // Requests that were on their way still arrive.
            sim.advance(secs(2) + LOST);
        }
        ended.try_recv().ok()
    }

    /// Checks each new revision, and returns the jobs that have one, the removed ones first.
    fn check_writes(&mut self, before: &Histories, expected: &Expected) -> Vec<&'static str> {
        let (mut removed, mut written) = (Vec::new(), Vec::new());
        for (name, History(revisions)) in self.histories() {
            let earlier = &before[name];
            let (kept, added) = revisions.split_at(earlier.0.len());
            assert_eq!(kept, earlier.0, "A8: {name} keeps its history");
            let added = added
                .iter()
                .filter(|revision| revision.applied_under.is_some());
            let added: Vec<_> = added.collect();
            let [revision] = added[..] else {
                assert!(added.is_empty(), "A3: {name} got {added:?}");
                continue;
            };
            match expected.outcomes.get(name) {
                None => {
                    assert!(revision.removed, "A6: {name}");
                    self.scenario.fired("A8: a job was pruned");
                    removed.push(name);
                    continue;
                }
                Some(&"written") => self.check_deploy(name, revision, earlier),
                Some(_) => {
                    let settings = |revision: &Revision| {
                        (
                            revision.entry.clone(),
                            revision.enabled,
                            revision.grants.clone(),
                        )
                    };
                    let live = earlier.live().map(settings);
                    assert_eq!(Some(settings(revision)), live, "A9: {name}");
                    self.scenario.fired("A9: a job only joined a group");
                }
            }
            written.push(name);
        }
        [removed, written].concat()
    }

    /// Checks that no job was deployed while one that the group has pruned still ticked.
    fn check_pruned_ticks(&mut self, written: &[&'static str], expected: &Expected) {
        let Some(first) = written
            .iter()
            .find(|name| !expected.removals.contains(name))
        else {
            return;
        };
        self.sim().advance(secs(2));
        let histories = self.histories();
        let deploy = histories[first]
            .0
            .iter()
            .rfind(|revision| revision.applied_under.is_some());
        let deployed = time_of(deploy.expect("a revision").at_ms);
        for (name, history) in &histories {
            let is_pruning = |revision: &&Revision| {
                revision.removed && revision.applied_under.as_deref() == self.group
            };
            let removal = history.0.last().filter(is_pruning);
            let Some(removal) = removal.filter(|_| !self.file.contains_key(name)) else {
                continue;
            };
            let world = self.scenario.picomq.sim.0.shared.lock();
            let tick = world
                .journal
                .as_ref()
                .and_then(|journal| journal.latest(name, Duration::ZERO));
            let ended = tick.map(|tick| tick.ended).unwrap_or_default();
            drop(world);
            assert!(
                ended <= deployed,
                "A8: {name} ticked until {ended:?}, after {deployed:?}"
            );
            let has_waited = ended > time_of(removal.at_ms);
            self.fired_if(has_waited, "A8: a deploy waited for a pruned job's tick");
        }
    }

    fn check_deploy(&self, name: &str, deploy: &Revision, earlier: &History) {
        assert_eq!(Some(&deploy.entry), self.file.get(name), "A3, A6: {name}");
        let enabled = earlier.binding().is_none_or(|live| live.enabled);
        let revoked = earlier.revoked(name);
        assert_eq!(
            (deploy.enabled, deploy.removed),
            (enabled, false),
            "A4: {name}"
        );
        let mut grants = BTreeSet::from_iter(kind_of(name).grants());
        grants.insert("metrics".to_owned());
        assert_eq!(deploy.grants, &grants - &revoked, "A2, A4: {name}");

        self.fired_if(!enabled, "A4: a disabled job was changed");
        self.fired_if(
            !revoked.is_empty(),
            "A4: a job with a revocation was changed",
        );
        let replacement = match earlier.undone_by(&deploy.entry) {
            Some(_) => "A5: a rollback was replaced on request",
            None => "A5: a fix replaced a rollback",
        };
        self.fired_if(earlier.rollbacks().next().is_some(), replacement);
        let returns = earlier.live().is_none();
        self.fired_if(returns && !enabled, "A10: a pruned job returned disabled");
        let lacks_grant = returns && !revoked.is_empty();
        self.fired_if(lacks_grant, "A10: a pruned job returned without a grant");
    }

    fn check_report(&self, report: &Value, before: &Histories, expected: &Expected, flags: Flags) {
        let jobs = report["jobs"].as_array().expect("jobs");
        assert_eq!(jobs.len(), expected.outcomes.len(), "A3: {report}");
        for (job, (&name, &outcome)) in jobs.iter().zip(&expected.outcomes) {
            let is_due = expected.due.contains(&name);
            let reported = if is_due { "written" } else { outcome };
            assert_eq!(job["outcome"], reported, "A3, A5: {job}");
            let kept = job["kept"].as_array().expect("decisions").iter();
            let kept = BTreeSet::from_iter(kept.filter_map(|kept| kept["action"].as_str()));
            assert_eq!(kept, before[name].kept(name, outcome), "A4, A5: {job}");
            if outcome == "written" {
                let has_every_grant = before[name].revoked(name).is_empty();
                assert_eq!(job["preflight"].is_object(), has_every_grant, "A4: {job}");
            }
            if let (Some(rollback), "skipped") = (before[name].undone_by(&self.file[name]), outcome)
            {
                self.scenario.fired(if rollback.is_automatic {
                    "A5: an automatic rollback was kept"
                } else {
                    "A5: an operator's rollback was kept"
                });
            }
        }
        let mut others = Vec::from(JOBS.map(|(name, _)| name));
        others.retain(|name| {
            let stays = before[name].live().is_some() && !expected.removals.contains(name);
            stays && !self.file.contains_key(name)
        });
        assert_eq!(report["not_in_file"], json!(others), "A6");
        self.fired_if(!others.is_empty(), "A6: a job was left out of the file");
        let has_spared = flags.prune && !others.is_empty();
        self.fired_if(has_spared, "A8: pruning left a job outside the group");
        let removals = report["removals"].as_array().expect("removals").iter();
        let removals: Vec<_> = removals.map(|removal| &removal["plugin"]).collect();
        assert_eq!(json!(removals), json!(expected.removals), "A8");
    }
}
