//! Canary ticks: compares dry runs of a new revision and the current one.
//!
//! Both use the same view, time, seed and input, and run before the current version's live tick.
//! Any difference is therefore caused by the revision. Nothing that the canary does is
//! applied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{Mutant, UnixMillis, mutant};
use aedile_engine::{Control, Grant};
use aedile_log::View;
use aedile_state::Command;

use super::{LeaderIdentity, PluginStats, tick_on};
use crate::backend::{Answers, Backend as _, BackendError, Dry, Effects, Live, fingerprint};
use crate::guard::{DeferredDeletes, Guards, RetryPolicy};
use crate::host::run::CurrentRun;
use crate::model::not_exercised::{DataSource, NotExercised};
use crate::model::schedule::Failure;
use crate::model::tick::TickOutcome;
use crate::source::{Canary, LoadedPlugin};
use crate::tasks::TermTasks;

/// Maximum number of differences listed in a summary.
const MAX_LISTED: usize = 3;

/// A canary fails once it has asked for this many retries in a row that the current version
/// did not need.
const MAX_RETRIES: u32 = 5;

/// A canary's progress on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CanaryProgress {
    revision: u64,
    of: u32,
    done: u32,
    differing: u32,
    last: Option<String>,
    /// Consecutive retries that count against the canary.
    retries: u32,
    /// Why the last tick did not advance the count.
    obstacle: Option<String>,
    /// How many records its ticks have read, if it reads any.
    records: Option<u64>,
    /// What the invented answers of its ticks have left untested.
    gaps: BTreeMap<DataSource, NotExercised>,
    /// Whether it reads an input, and no tick that counts has had one.
    lacks_input: bool,
    /// The input with which only the canary asked for a retry.
    retried_input: Option<String>,
}

/// The result of one canary tick.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CanaryStep {
    /// More ticks are required.
    Continue {
        /// How the canary's plan differed, if it did.
        difference: Option<String>,
    },
    /// The last required tick succeeded.
    Passed {
        /// A summary of all canary ticks.
        summary: String,
        /// What they could not exercise.
        gaps: Vec<NotExercised>,
    },
    /// The new version failed.
    Failed(String),
    /// The tick does not count, for example because the log or the store was unavailable.
    Inconclusive {
        /// The explanation, unless the previous tick did not count either.
        news: Option<String>,
        /// The delay that the plugin asked for.
        after: Duration,
    },
    /// The term ended or the canary was replaced.
    Interrupted,
}

impl CanaryProgress {
    /// Resets the progress if the canary has changed.
    pub(crate) fn track(&mut self, canary: Option<&Canary>) {
        let revision = canary.map_or(0, |canary| canary.revision);
        if self.revision != revision {
            let requests = |grant| {
                canary.is_some_and(|canary| canary.loaded.manifest().grants.contains(&grant))
            };
            *self = Self {
                revision,
                of: canary.map_or(0, |canary| canary.ticks),
                lacks_input: requests(Grant::RUN_INPUT),
                records: requests(Grant::RECORDS_READ).then_some(0),
                ..Self::default()
            };
        }
    }

    /// Ticks done, those that differed, and the last difference.
    pub(crate) fn counts(&self) -> (u32, u32, Option<String>) {
        (self.done, self.differing, self.last.clone())
    }

    /// Why the canary is not advancing, if it is not.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle.clone()
    }

    /// Records a failure. It stays in the status if the canary cannot be rolled back.
    fn failed(&mut self, error: String) -> CanaryStep {
        self.obstacle = Some(format!("canary failed: {error}"));
        CanaryStep::Failed(error)
    }

    /// Records a retry that the current version did not need.
    fn retried(&mut self, reason: &str, after: Duration) -> CanaryStep {
        self.retries = self.retries.saturating_add(1);
        if self.retries >= MAX_RETRIES {
            return self.failed(format!(
                "it asked for {MAX_RETRIES} retries in a row: {reason}"
            ));
        }
        self.inconclusive(reason, after)
    }

    /// Records a retry that does not count against the canary.
    fn postponed(&mut self, reason: &str, after: Duration) -> CanaryStep {
        self.retries = 0;
        self.inconclusive(reason, after)
    }

    fn inconclusive(&mut self, reason: &str, after: Duration) -> CanaryStep {
        let text = format!("canary tick will be retried: {reason}");
        let news = self
            .obstacle
            .replace(text.clone())
            .is_none()
            .then_some(text);
        CanaryStep::Inconclusive { news, after }
    }

    /// Adds the answers of a tick that counts.
    fn saw(&mut self, tick: &DryTick) {
        self.records = self.records.map(|count| count + tick.answers.records);
        let failure = tick.end.failure.map(|_| &*tick.end.text);
        for gap in tick.answers.not_exercised(failure) {
            if failure.is_some() || !self.gaps.contains_key(&gap.source) {
                self.gaps.insert(gap.source, gap);
            }
        }
    }

    fn not_exercised(&self) -> Vec<NotExercised> {
        let mut gaps = self.gaps.clone();
        for (applies, source, reason) in [
            (self.records == Some(0), DataSource::Records, "it read none"),
            (self.lacks_input, DataSource::Input, "no run had one"),
        ] {
            if applies {
                gaps.entry(source)
                    .or_insert(NotExercised::new(source, reason));
            }
        }
        gaps.into_values().collect()
    }

    /// Records one comparison.
    fn compared(&mut self, difference: Option<String>) -> CanaryStep {
        self.retries = 0;
        self.obstacle = None;
        self.done = self.done.saturating_add(1);
        if difference.is_some() {
            self.differing = self.differing.saturating_add(1);
            self.last.clone_from(&difference);
        }
        if self.done < self.of {
            return CanaryStep::Continue { difference };
        }
        let mut ticks = match self.done {
            1 => "1 canary tick".to_owned(),
            done => format!("{done} canary ticks"),
        };
        if let Some(count @ 1..) = self.records {
            ticks += &format!(" (records read: {count})");
        }
        let gaps = self.not_exercised();
        for gap in &gaps {
            ticks += &format!(" ({gap})");
        }
        let summary = match (&self.last, self.differing) {
            (Some(last), differing) => {
                format!("{ticks}, {differing} with differences; the last: {last}")
            }
            (None, _) => format!("{ticks}, no differences"),
        };
        CanaryStep::Passed { summary, gaps }
    }
}

/// The actions that a dry run would take, with their counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Actions(BTreeMap<String, u64>);

impl Actions {
    fn of(noted: Effects) -> Self {
        let mut actions = Self::default();
        for delete in noted.deletes {
            actions.add(format!("delete {}", delete.key));
        }
        for effect in noted.external {
            actions.add(effect);
        }
        for expiry in noted.expires {
            actions.add(format!("expire reservation {}", expiry.id));
        }
        for command in noted.proposed {
            match command {
                Command::CleanDestroyedObjects { objects } => {
                    for object in objects {
                        actions.add(format!("clean {object}"));
                    }
                }
                // Expired reservations were listed individually above.
                Command::ExpirePreparedObjects { .. } => {}
                Command::PutKv { key, value } | Command::PutKvIfAbsent { key, value } => {
                    actions.add(format!("put {key} = {}", text(&value)));
                }
                Command::DeleteKv { key } => actions.add(format!("delete key {key}")),
                other => actions.add(format!("{other:?}")),
            }
        }
        actions
    }

    fn add(&mut self, what: String) {
        *self.0.entry(what).or_default() += 1;
    }

    /// The actions in `self` but not in `other`.
    fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a str, u64)> {
        self.0.iter().filter_map(|(what, times)| {
            let more = times.saturating_sub(other.0.get(what).copied().unwrap_or(0));
            (more > 0).then_some((what.as_str(), more))
        })
    }

    /// Describes how the plans differ, if they do.
    fn difference(old: &Self, new: &Self) -> Option<String> {
        let side = |word: &str, all: Vec<(&str, u64)>| {
            let total: u64 = all.iter().map(|(_, times)| times).sum();
            let named: Vec<&str> = all.iter().take(MAX_LISTED).map(|(what, _)| *what).collect();
            let more = if all.len() > MAX_LISTED { ", …" } else { "" };
            (total > 0).then(|| format!("{total} {word} ({}{more})", named.join(", ")))
        };
        let sides: Vec<String> = [
            side("more", new.beyond(old).collect()),
            side("fewer", old.beyond(new).collect()),
        ]
        .into_iter()
        .flatten()
        .collect();
        (!sides.is_empty()).then(|| sides.join(", "))
    }
}

/// Formats a value for display. Long or binary values are shown as a length and a hash.
fn text(value: &[u8]) -> String {
    match std::str::from_utf8(value) {
        Ok(text) if text.len() <= 64 => text.escape_debug().to_string(),
        _ => format!("{} bytes ({:08x})", value.len(), fingerprint(value) as u32),
    }
}

/// What a canary tick shares with the live tick that it mirrors.
#[derive(Debug)]
pub(crate) struct Mirror {
    pub(super) input: Option<String>,
    pub(super) run: Option<Arc<CurrentRun>>,
}

/// Makes a dry run of both versions on one view and compares the plans.
pub(crate) async fn step(
    tasks: &Arc<TermTasks<Live>>,
    loaded: &LoadedPlugin,
    (canary, Mirror { input, run }): (&Canary, Mirror),
    identity: &LeaderIdentity,
    control: impl Fn() -> Control,
    stats: &PluginStats,
) -> CanaryStep {
    let backend = &tasks.guards.backend;
    let pinned = async { Ok::<_, BackendError>((backend.fresh().await?, backend.now().await?)) };
    let update = |change: &dyn Fn(&mut CanaryProgress) -> CanaryStep| {
        // The canary may have been replaced during its tick.
        let step = stats.canary(loaded.name(), |progress| {
            (progress.revision == canary.revision).then(|| change(progress))
        });
        step.flatten().unwrap_or(CanaryStep::Interrupted)
    };
    let (view, now) = match pinned.await {
        Ok(pinned) => pinned,
        Err(BackendError::LeaseLost) => return CanaryStep::Interrupted,
        Err(BackendError::Unavailable(reason)) => {
            return update(&|progress| progress.postponed(&reason, Duration::ZERO));
        }
    };
    let seed = crate::model::entropy::tick_seed(loaded.plugin.digest(), view.index);
    let retried_input = stats.canary(loaded.name(), |progress| progress.retried_input.take());
    let input = input.or(retried_input.flatten());
    let plan = async |loaded: &LoadedPlugin| {
        let scratch = scratch(tasks, &view, now);
        let pinned = (scratch.guards.backend.latest(), seed);
        let ticked = tick_on(&scratch, loaded, identity, control(), pinned, |mut host| {
            host.input = input.clone().filter(|_| !mutant(Mutant::CanaryLacksInput));
            host.run.clone_from(&run);
            Ok(Box::new(host))
        })
        .await;
        let mut effects = scratch.guards.backend.take_effects();
        DryTick {
            end: ticked.end,
            answers: effects.answers.remove(loaded.name()).unwrap_or_default(),
            actions: Actions::of(effects),
        }
    };
    let new = plan(&canary.loaded).await;
    if new.end.lost {
        return CanaryStep::Interrupted;
    }
    if let (Some(reason), 0) = (&new.answers.outage, new.answers.records) {
        return update(&|progress| progress.postponed(reason, Duration::ZERO));
    }
    let live = if loaded.canary_only {
        None
    } else {
        Some(plan(loaded).await)
    };
    if live.as_ref().is_some_and(|live| live.end.lost) {
        return CanaryStep::Interrupted;
    }
    let text = &new.end.text;
    update(
        &|progress| match assess(&new, live.as_ref(), input.as_deref()) {
            Assessment::Counts => {
                progress.saw(&new);
                progress.lacks_input &= input.is_none();
                let none = Actions::default();
                let old = live.as_ref().map_or(&none, |live| &live.actions);
                progress.compared(Actions::difference(old, &new.actions))
            }
            Assessment::BadInput => CanaryStep::Continue { difference: None },
            Assessment::Fails if new.answers.excuse_failure() && !new.end.exceeded_limit() => {
                progress.failed(format!(
                    "{text} (on invented answers, which the live version handles)"
                ))
            }
            Assessment::Fails => progress.failed(text.clone()),
            Assessment::RetriesAlone(after) => {
                progress.retried_input.clone_from(&input);
                progress.retried(text, after)
            }
            Assessment::Waits(after) => progress.postponed(text, after),
        },
    )
}

/// A dry run of one version.
struct DryTick {
    end: TickOutcome,
    answers: Answers,
    actions: Actions,
}

/// What a tick says about a canary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Assessment {
    /// It brings the promotion closer.
    Counts,
    /// Nothing, because both versions fail this input.
    BadInput,
    Fails,
    /// It asked for a retry that the live version did not need.
    RetriesAlone(Duration),
    /// It asked for a retry that is not known to be its own fault.
    Waits(Duration),
}

/// A correct version may fail on an invented answer. That excuses no exceeded limit, and no failure on
/// answers with which the live version succeeds.
fn assess(new: &DryTick, live: Option<&DryTick>, input: Option<&str>) -> Assessment {
    let successful = live.filter(|live| live.end.failure.is_none());
    let is_excused = new.answers.excuse_failure()
        && !new.end.exceeded_limit()
        && !successful.is_some_and(|live| new.answers.were_shared_by(&live.answers));
    let live_fails = live.is_none_or(|live| {
        let has_failed = matches!(live.end.failure, Some(Failure::Reject | Failure::Fault));
        has_failed && !live.answers.excuse_failure()
    });
    let failure = match new.end.failure {
        // No retry corrects a mistake.
        Some(Failure::Retry(_)) if new.answers.ends_in_mistake => Some(Failure::Reject),
        failure => failure,
    };
    match failure {
        None => Assessment::Counts,
        Some(_) if is_excused => Assessment::Counts,
        Some(Failure::Retry(after)) if successful.is_some() => Assessment::RetriesAlone(after),
        Some(Failure::Retry(after)) => Assessment::Waits(after),
        Some(_) if input.is_some() && live_fails => Assessment::BadInput,
        Some(_) => Assessment::Fails,
    }
}

/// The tasks of a dry run on `view`, configured like those of the term.
fn scratch(live: &TermTasks<Live>, view: &Arc<View>, now: UnixMillis) -> Arc<TermTasks<Dry>> {
    let guards = &live.guards;
    let backend = &guards.backend;
    let dry = Dry::new(
        View::clone(view),
        now,
        backend.store.clone(),
        backend.clock.clone(),
    )
    .with_catalog(backend.catalog());
    let guards = Guards::new(
        dry,
        Arc::new(DeferredDeletes::new(RetryPolicy::Once)),
        guards.trust.for_dry_run(),
        guards.entropy.clone(),
    )
    .with_services(guards.services.clone())
    .with_window(guards.window.snapshot());
    Arc::new(TermTasks::new(guards, live.orphans.options()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn actions(all: &[&str]) -> Actions {
        let mut actions = Actions::default();
        for what in all {
            actions.add((*what).to_owned());
        }
        actions
    }

    #[test]
    fn what_differs_is_counted_and_named() {
        let old = actions(&["a", "b", "b"]);
        assert_eq!(Actions::difference(&old, &old), None);
        let new = actions(&["a", "b", "c", "d", "e", "f"]);
        assert_eq!(
            Actions::difference(&old, &new).as_deref(),
            Some("4 more (c, d, e, …), 1 fewer (b)")
        );
    }

    #[test]
    fn only_an_invented_answer_of_its_own_excuses_a_canary() {
        use crate::model::plan::PlannedCommand;
        use crate::model::tick::describe;
        use aedile_engine::{LimitName, TickEnd};

        let trap = describe(&TickEnd::Trap {
            message: String::new(),
        });
        let limit = describe(&TickEnd::Limit {
            which: LimitName::Cpu,
            detail: String::new(),
        });
        let ending = |failure| TickOutcome {
            failure,
            ..trap.clone()
        };
        let (done, retry) = (ending(None), ending(Some(Failure::Retry(Duration::ZERO))));
        let tick = |end: &TickOutcome, urls: &[u64]| {
            let mut answers = Answers::default();
            for &url in urls {
                let command = PlannedCommand {
                    plugin: String::new(),
                    command: String::new(),
                    detail: String::new(),
                };
                answers.invent(NotExercised::new(DataSource::Http, ""), url, &mut [command]);
            }
            DryTick {
                end: end.clone(),
                answers,
                actions: Actions::default(),
            }
        };
        let input = Some("{}");
        let cases = [
            (
                tick(&trap, &[1]),
                tick(&trap, &[1]),
                None,
                Assessment::Counts,
            ),
            (
                tick(&retry, &[1]),
                tick(&retry, &[1]),
                None,
                Assessment::Counts,
            ),
            (
                tick(&trap, &[1]),
                tick(&done, &[]),
                None,
                Assessment::Counts,
            ),
            (
                tick(&trap, &[1, 2]),
                tick(&done, &[1]),
                None,
                Assessment::Counts,
            ),
            (
                tick(&trap, &[1]),
                tick(&done, &[1, 2]),
                None,
                Assessment::Fails,
            ),
            (
                tick(&trap, &[]),
                tick(&trap, &[1]),
                input,
                Assessment::Fails,
            ),
            (
                tick(&limit, &[1]),
                tick(&trap, &[1]),
                None,
                Assessment::Fails,
            ),
            (
                tick(&limit, &[1]),
                tick(&trap, &[1]),
                input,
                Assessment::Fails,
            ),
            (
                tick(&trap, &[]),
                tick(&trap, &[]),
                input,
                Assessment::BadInput,
            ),
            (
                tick(&retry, &[1]),
                tick(&done, &[1]),
                None,
                Assessment::RetriesAlone(Duration::ZERO),
            ),
            (
                tick(&retry, &[]),
                tick(&retry, &[]),
                None,
                Assessment::Waits(Duration::ZERO),
            ),
        ];
        for (index, (new, live, input, expected)) in cases.into_iter().enumerate() {
            assert_eq!(assess(&new, Some(&live), input), expected, "case {index}");
        }
    }

    #[test]
    fn the_last_tick_decides_and_sums_up() {
        let mut progress = CanaryProgress {
            of: 3,
            ..CanaryProgress::default()
        };
        let on = progress.compared(None);
        assert_eq!(on, CanaryStep::Continue { difference: None });
        let _ = progress.compared(Some("1 more (x)".to_owned()));
        let CanaryStep::Passed { summary, .. } = progress.compared(None) else {
            panic!("it was the last");
        };
        assert_eq!(
            summary,
            "3 canary ticks, 1 with differences; the last: 1 more (x)"
        );
    }
}
