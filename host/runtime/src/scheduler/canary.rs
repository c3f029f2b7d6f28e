//! Canary ticks: compares dry runs of a new revision and the current one.
//!
//! Both use the same view, time, seed and input, and run before the current version's live tick.
//! Any difference is therefore caused by the revision. Nothing that the canary does is
//! applied.

mod actions;
pub(super) mod progress;

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{Mutant, UnixMillis, mutant};
use aedile_control::model::entropy::tick_seed;
use aedile_control::model::schedule::Failure;
use aedile_control::model::tick::TickOutcome;
use aedile_control::{RunOutcome, why_unproven};
use aedile_engine::Control;
use aedile_guard::Guards;
use aedile_guard::backend::{Answers, Backend as _, BackendError, Dry, Live};
use aedile_log::View;
use aedile_picomq::Gc;

use self::actions::{Actions, shows_effects};
use self::progress::{CanaryProgress, CanaryStep, Comparison, LiveEnd, Occasion, Stakes};
use super::{JobStats, LeaderIdentity, tick_on};
use crate::host::run::CurrentRun;
use crate::source::{Canary, LoadedJob};
use crate::tasks::TermTasks;

/// What a canary tick shares with the live tick that it mirrors.
#[derive(Debug)]
pub(crate) struct Mirror {
    pub(super) input: Option<String>,
    pub(super) run: Option<Arc<CurrentRun>>,
    /// The live run that is due or under way. The canary itself does not see this id.
    pub(super) run_id: Option<String>,
}

/// Reads or changes a canary's progress. `None` if the canary has been replaced.
pub(super) fn with_progress<T>(
    stats: &JobStats,
    canary: &Canary,
    change: impl FnOnce(&mut CanaryProgress) -> T,
) -> Option<T> {
    let changed = stats.canary(canary.loaded.name(), |progress| {
        if progress.revision != canary.revision {
            return None;
        }
        Some(change(progress))
    });
    changed.flatten()
}

/// Makes a dry run of both versions on one view and compares the plans, unless the canary has made all
/// its runs.
pub(crate) async fn step(
    tasks: &Arc<TermTasks<Live>>,
    loaded: &LoadedJob,
    (canary, Mirror { input, run, run_id }, occasion): (&Canary, Mirror, Occasion),
    identity: &LeaderIdentity,
    control: impl Fn() -> Control,
    stats: &JobStats,
) -> CanaryStep {
    let backend = &tasks.guards.backend;
    let pinned = async { Ok::<_, BackendError>((backend.fresh().await?, backend.now().await?)) };
    let update = |change: &dyn Fn(&mut CanaryProgress) -> CanaryStep| {
        with_progress(stats, canary, change).unwrap_or(CanaryStep::Interrupted)
    };
    if with_progress(stats, canary, |progress| progress.is_complete()) == Some(true) {
        let waits = CanaryStep::Continue { difference: None };
        return update(&|progress| progress.passed().unwrap_or(waits.clone()));
    }
    let (view, now) = match pinned.await {
        Ok(pinned) => pinned,
        Err(BackendError::LeaseLost) => return CanaryStep::Interrupted,
        Err(BackendError::Unavailable(reason)) => {
            return update(&|progress| progress.postponed(&reason, Duration::ZERO));
        }
    };
    let seed = tick_seed(loaded.plugin.digest(), view.index);
    let retried_input = with_progress(stats, canary, |progress| {
        let found_earlier = why_unproven(&view.state, loaded.name(), canary.revision);
        progress.unproven = found_earlier.or(progress.unproven.take());
        progress.retried_input.take()
    });
    let input = input.or(retried_input.flatten());
    let plan = async |loaded: &LoadedJob| {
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
            shows_effects: shows_effects(&effects, loaded),
            actions: Actions::of(effects),
        }
    };
    let new = plan(&canary.loaded).await;
    if new.end.is_lost() {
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
    if live.as_ref().is_some_and(|live| live.end.is_lost()) {
        return CanaryStep::Interrupted;
    }
    let text = &new.end.text;
    update(
        &|progress| match assess(&new, live.as_ref(), input.as_deref()) {
            Assessment::Counts => {
                let none = Actions::default();
                let old = live.as_ref().map_or(&none, |live| &live.actions);
                progress.compared(Comparison {
                    occasion,
                    run_id: run_id.clone(),
                    stakes: stakes(loaded, &canary.loaded),
                    live: live.as_ref().map_or(LiveEnd::Absent, DryTick::live_end),
                    difference: Actions::difference(old, &new.actions),
                    shows_effects: new.shows_effects,
                    gaps: (new.answers).not_exercised(new.end.failure.map(|_| text.as_str())),
                    records: new.answers.records,
                    had_input: input.is_some(),
                })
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
    shows_effects: bool,
}

impl DryTick {
    fn live_end(&self) -> LiveEnd {
        match (self.end.failure, self.end.outcome) {
            (Some(_), _) => LiveEnd::Failed,
            (None, RunOutcome::More) => LiveEnd::More,
            (None, _) => LiveEnd::Finished,
        }
    }
}

fn stakes(live: &LoadedJob, canary: &LoadedJob) -> Stakes {
    let (old, new) = (&live.settings, &canary.settings);
    let has_same_rules = live.plugin.digest() == canary.plugin.digest()
        && (&old.config, &old.grants, &old.kv_prefixes)
            == (&new.config, &new.grants, &new.kv_prefixes);
    if !live.has_effects() && !canary.has_effects() {
        Stakes::NoEffects
    } else if has_same_rules {
        Stakes::SameRules
    } else {
        Stakes::NewRules
    }
}

/// What a tick says about a canary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Assessment {
    /// Its plan can be compared.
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
    let guards = Guards::new(dry, guards.trust.for_dry_run(), guards.entropy.clone())
        .with_services(guards.services.clone())
        .with_quotas(guards.quotas);
    let gc = Gc::new(guards, live.gc.options).with_window(live.gc.window.snapshot());
    Arc::new(TermTasks::new(gc))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_invented_answer_of_its_own_excuses_a_canary() {
        use aedile_control::model::not_exercised::{DataSource, NotExercised};
        use aedile_control::model::plan::PlannedCommand;
        use aedile_control::model::tick::describe;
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
                shows_effects: false,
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
}
