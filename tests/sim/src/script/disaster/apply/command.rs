//! One `aedile apply`, and the checks of what it wrote and reported.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::mpsc;
use std::time::Duration;

use aedile_ops::internal::{ApplyOptions, JobsFile, JobsPlan, Modules};
use aedile_ops::{Change, Cluster, Deploy, Edit, Error, ErrorKind};
use serde_json::{Value, json};

use super::{Script, author};
use crate::jobs::secs;
use crate::jobs_file::{DESTRUCTIVE, History, JOBS, kind_of};
use crate::plan::Fault;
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
}

/// A command's JSON, and the kind of its error.
type Ending = (Value, Option<ErrorKind>);
type Histories = BTreeMap<&'static str, History>;

async fn plan(cluster: &Cluster, text: &str, flags: Flags) -> Result<JobsPlan, Error> {
    let file = JobsFile::parse(text.as_bytes()).expect("a valid file");
    let mut modules = Modules::default();
    for entry in &file.entries {
        let path = entry.module.as_deref().expect("a module");
        let (name, version) = path.split_once('-').expect("a probe");
        let bytes = kind_of(name).build(version.parse().expect("a version"));
        modules.add(cluster, entry, Deploy::new(bytes, path))?;
    }
    let mut options = ApplyOptions::default();
    options.grants.names = Vec::from_iter(flags.grant.then(|| DESTRUCTIVE.to_owned()));
    options.redeploy = flags
        .redeploy
        .map(str::to_owned)
        .into_iter()
        .collect::<Vec<_>>();
    Box::pin(JobsPlan::new(cluster, &file, modules, &options, &author())).await
}

impl Script<'_> {
    /// Applies the file, and checks the result.
    pub(super) fn apply(&mut self, flags: Flags, fate: Fate) {
        self.note(format!("apply {:?} with {flags:?}: {fate:?}", self.file));
        let before = self.histories();
        let mut text = String::from_iter(self.file.iter().map(|(name, entry)| entry.text(name)));
        let lines = text.lines().count();
        if fate == Fate::HasMistake {
            text += "[[job]]\nname = 'job.wrong'\nmodule = 'job.a-1'\ngrants = ['state']\n";
        }
        let ending = self.execute(text, flags, fate);
        self.note(format!(
            "it ended with {:?}",
            ending.as_ref().map(|(_, error)| error)
        ));
        let written = self.check_writes(&before);

        let outcomes = BTreeMap::from_iter(self.file.iter().map(|(&name, entry)| {
            (
                name,
                before[name].outcome(entry, flags.redeploy == Some(name)),
            )
        }));
        let mut due: Vec<_> = outcomes.keys().copied().collect();
        due.retain(|name| outcomes[name] == "written");
        let is_destructive = |name: &&&str| kind_of(name).effect == Some(DESTRUCTIVE);
        let destructive = due.iter().find(is_destructive).filter(|_| !flags.grant);
        let lacks_grant = destructive.is_some_and(|name| before[name].live().is_none());
        if fate == Fate::DryRun || fate == Fate::HasMistake || lacks_grant {
            assert!(written.is_empty(), "A1, A2: {written:?} changed");
        }
        assert!(due.starts_with(&written), "A3: {written:?} of {due:?}");

        match (fate, ending) {
            (Fate::HasMistake, Some((report, error))) => {
                assert_eq!(error, Some(ErrorKind::Invalid), "A1");
                assert_eq!(report["mistakes"][0]["line"], lines + 4, "A1: {report}");
                self.fired_if(!due.is_empty(), "A1: a mistake stopped other changes");
            }
            (Fate::DryRun, Some((_, error))) => assert_eq!(error, None, "A1"),
            (Fate::IsKilled, None)
            | (Fate::LosesMessages, Some((_, Some(ErrorKind::Database)))) => {
                let is_partial = !written.is_empty() && written != due;
                self.fired_if(is_partial, "A3: an interrupted file was partly written");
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
                assert_eq!(written, due, "A3");
                self.check_report(&report, &before, &outcomes);
                self.fired_if(
                    destructive.is_some(),
                    "A2: a job kept its destructive grant",
                );
            }
            (_, ending) => panic!("A3: the command ended with {ending:?}"),
        }
    }

    /// `None` if the command was killed.
    fn execute(&mut self, text: String, flags: Flags, fate: Fate) -> Option<Ending> {
        let (previewed, has_previewed) = mpsc::channel();
        let ended = self.scenario.launch(async move |cluster| {
            let mut plan = plan(&cluster, &text, flags).await.expect("a plan");
            previewed.send(()).expect("the script waits");
            if let Fate::Races(name) = fate {
                let disable = Change::Edit(name.to_owned(), Edit::Disable);
                cluster.apply(disable, &author()).await.expect("an edit");
            }
            let result = match fate {
                Fate::DryRun => Ok(()),
                _ => Box::pin(plan.apply(&cluster, &author(), |_| ControlFlow::Continue(()))).await,
            };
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

    /// Checks each new deploy, and returns the jobs that have one.
    fn check_writes(&mut self, before: &Histories) -> Vec<&'static str> {
        let mut written = Vec::new();
        for (name, History(mut revisions)) in self.histories() {
            let earlier = &before[name];
            let mut added = revisions.split_off(earlier.0.len());
            added.retain(|revision| !revision.is_automatic && revision.action != "disable");
            let [deploy] = &added[..] else {
                assert!(added.is_empty(), "A3: {name} got {added:?}");
                continue;
            };
            assert_eq!(Some(&deploy.entry), self.file.get(name), "A3, A6: {name}");
            let enabled = earlier.live().is_none_or(|live| live.enabled);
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
            written.push(name);
        }
        written
    }

    fn check_report(&self, report: &Value, before: &Histories, outcomes: &BTreeMap<&str, &str>) {
        let jobs = report["jobs"].as_array().expect("jobs");
        assert_eq!(jobs.len(), outcomes.len(), "A3: {report}");
        for (job, (&name, &outcome)) in jobs.iter().zip(outcomes) {
            assert_eq!(job["outcome"], outcome, "A3, A5: {job}");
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
        others.retain(|name| !self.file.contains_key(name) && before[name].live().is_some());
        assert_eq!(report["not_in_file"], json!(others), "A6");
        self.fired_if(!others.is_empty(), "A6: a job was left out of the file");
    }
}
