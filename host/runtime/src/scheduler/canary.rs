//! Canary ticks: compares dry runs of a new revision and the current one.
//!
//! Both use the same view, time, seed and input, and run before the current version's live tick.
//! Any difference is therefore caused by the revision. Nothing that the canary does is
//! applied.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{Mutant, UnixMillis, mutant};
use aedile_engine::Control;
use aedile_log::View;
use aedile_state::Command;

use super::{LeaderIdentity, PluginHealthRegistry, tick_on};
use crate::backend::{Backend as _, BackendError, Dry, Effects, Live, RecordsSeen, fingerprint};
use crate::capability::Capabilities;
use crate::guard::{DeferredDeletes, Guards, RetryPolicy};
use crate::model::plan::{INPUT_NOT_EXERCISED, NOT_EXERCISED};
use crate::model::schedule::Failure;
use crate::source::{Canary, LoadedPlugin};

/// Maximum number of differences listed in a summary.
const MAX_LISTED: usize = 3;

/// A canary fails once it has asked for this many retries in a row that the current version
/// did not need.
const MAX_RETRIES: u32 = 5;

/// A canary's progress on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    revision: u64,
    of: u32,
    done: u32,
    differing: u32,
    last: Option<String>,
    /// Consecutive retries that count against the canary.
    retries: u32,
    /// Why the last tick did not advance the count.
    obstacle: Option<String>,
    /// What its ticks have read, if it reads records.
    records: Option<RecordsSeen>,
    /// Whether it reads an input, and no tick that counts has had one.
    lacks_input: bool,
    /// The input with which only the canary asked for a retry.
    retried_input: Option<String>,
}

/// The result of one canary tick.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// More ticks are required.
    Continue {
        /// How the canary's plan differed, if it did.
        difference: Option<String>,
    },
    /// The last required tick succeeded.
    Passed {
        /// A summary of all canary ticks.
        summary: String,
        /// How the canary's plan differed, if it did.
        difference: Option<String>,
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

impl Progress {
    /// Resets the progress if the canary has changed.
    pub(crate) fn track(&mut self, canary: Option<&Canary>) {
        let revision = canary.map_or(0, |canary| canary.revision);
        if self.revision != revision {
            *self = Self {
                revision,
                of: canary.map_or(0, |canary| canary.ticks),
                lacks_input: canary.is_some_and(|it| it.loaded.manifest().requests("run.input")),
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
    fn failed(&mut self, error: String) -> Step {
        self.obstacle = Some(format!("canary failed: {error}"));
        Step::Failed(error)
    }

    /// Records a retry that the current version did not need.
    fn retried(&mut self, reason: &str, after: Duration) -> Step {
        self.retries = self.retries.saturating_add(1);
        if self.retries >= MAX_RETRIES {
            return self.failed(format!(
                "it asked for {MAX_RETRIES} retries in a row: {reason}"
            ));
        }
        self.inconclusive(reason, after)
    }

    /// Records a retry that does not count against the canary.
    fn postponed(&mut self, reason: &str, after: Duration) -> Step {
        self.retries = 0;
        self.inconclusive(reason, after)
    }

    fn inconclusive(&mut self, reason: &str, after: Duration) -> Step {
        let text = format!("canary tick will be retried: {reason}");
        let news = self
            .obstacle
            .replace(text.clone())
            .is_none()
            .then_some(text);
        Step::Inconclusive { news, after }
    }

    /// Adds what one tick has read.
    fn saw(&mut self, tick: &RecordsSeen) {
        let records = self.records.get_or_insert_default();
        records.count += tick.count;
        if tick.skipped.is_some() {
            records.skipped.clone_from(&tick.skipped);
        }
    }

    /// Records one comparison.
    fn compared(&mut self, difference: Option<String>) -> Step {
        self.retries = 0;
        self.obstacle = None;
        self.done = self.done.saturating_add(1);
        if difference.is_some() {
            self.differing = self.differing.saturating_add(1);
            self.last.clone_from(&difference);
        }
        if self.done < self.of {
            return Step::Continue { difference };
        }
        let ticks = match self.done {
            1 => "1 canary tick".to_owned(),
            done => format!("{done} canary ticks"),
        };
        let ticks = match &self.records {
            None => ticks,
            Some(RecordsSeen {
                skipped: Some(reason),
                ..
            }) => format!("{ticks} ({NOT_EXERCISED}{reason})"),
            Some(RecordsSeen { count: 0, .. }) => format!("{ticks} ({NOT_EXERCISED}it read none)"),
            Some(RecordsSeen { count, .. }) => format!("{ticks} (records read: {count})"),
        };
        let ticks = if self.lacks_input {
            format!("{ticks} ({INPUT_NOT_EXERCISED})")
        } else {
            ticks
        };
        let summary = match (&self.last, self.differing) {
            (Some(last), differing) => {
                format!("{ticks}, {differing} with differences; the last: {last}")
            }
            (None, _) => format!("{ticks}, no differences"),
        };
        Step::Passed {
            summary,
            difference,
        }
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
            let more = match all.len() > MAX_LISTED {
                true => ", …",
                false => "",
            };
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

/// Makes a dry run of both versions on one view and compares the plans.
pub(crate) async fn step(
    capabilities: &Arc<Capabilities<Live>>,
    loaded: &LoadedPlugin,
    (canary, input): (&Canary, Option<String>),
    identity: &LeaderIdentity,
    control: impl Fn() -> Control,
    health: &PluginHealthRegistry,
) -> Step {
    let backend = &capabilities.guards.backend;
    let pinned = async { Ok::<_, BackendError>((backend.fresh().await?, backend.now().await?)) };
    let update = |change: &dyn Fn(&mut Progress) -> Step| {
        // The canary may have been replaced during its tick.
        let step = health.canary(loaded.name(), |progress| {
            (progress.revision == canary.revision).then(|| change(progress))
        });
        step.flatten().unwrap_or(Step::Interrupted)
    };
    let (view, now) = match pinned.await {
        Ok(pinned) => pinned,
        Err(BackendError::LeaseLost) => return Step::Interrupted,
        Err(BackendError::Unavailable(reason)) => {
            return update(&|progress| progress.postponed(&reason, Duration::ZERO));
        }
    };
    let seed = crate::model::entropy::tick_seed(loaded.plugin.digest(), view.index);
    let retried_input = health.canary(loaded.name(), |progress| progress.retried_input.take());
    let input = input.or(retried_input.flatten());
    let plan = async |loaded: &LoadedPlugin| {
        let scratch = scratch(capabilities, &view, now);
        let pinned = (scratch.guards.backend.latest(), seed);
        let ticked = tick_on(&scratch, loaded, identity, control(), pinned, |mut host| {
            host.input = input.clone().filter(|_| !mutant(Mutant::CanaryLacksInput));
            Box::new(host)
        })
        .await;
        let mut effects = scratch.guards.backend.take_effects();
        let records = effects.records.remove(loaded.name()).unwrap_or_default();
        (ticked, Actions::of(effects), records)
    };
    let (ticked, new, mut records) = plan(&canary.loaded).await;
    let text = &ticked.end.text;
    if let Some(reason) = &records.outage
        && records.count == 0
    {
        return update(&|progress| progress.postponed(reason, Duration::ZERO));
    }
    let mut failure = ticked.end.failure;
    // A correct version may fail without the records that it asked for.
    if let Some(reason) = &mut records.skipped
        && failure.take().is_some()
    {
        *reason = format!("{reason}; without them, its tick failed: {text}");
    }
    match failure {
        Some(Failure::Reject | Failure::Fault) => {
            // An input that both versions fail says nothing about the canary.
            if input.is_some()
                && let Some(Failure::Reject | Failure::Fault) = plan(loaded).await.0.end.failure
            {
                return Step::Continue { difference: None };
            }
            return update(&|progress| progress.failed(text.clone()));
        }
        Some(Failure::Retry(after)) => {
            let alone = !loaded.canary_only && plan(loaded).await.0.end.failure.is_none();
            if alone {
                return update(&|progress| {
                    progress.retried_input.clone_from(&input);
                    progress.retried(text, after)
                });
            }
            return update(&|progress| progress.postponed(text, after));
        }
        None if ticked.end.lost => return Step::Interrupted,
        None => {}
    }
    let old = if loaded.canary_only {
        Actions::default()
    } else {
        plan(loaded).await.1
    };
    let difference = Actions::difference(&old, &new);
    update(&|progress| {
        if canary.loaded.manifest().requests("records.read") {
            progress.saw(&records);
        }
        progress.lacks_input &= input.is_none();
        progress.compared(difference.clone())
    })
}

/// Capabilities for a dry run on `view`, configured like those of the term.
fn scratch(live: &Capabilities<Live>, view: &Arc<View>, now: UnixMillis) -> Arc<Capabilities<Dry>> {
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
    Arc::new(Capabilities::new(guards, live.orphans.options()))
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
    fn the_last_tick_decides_and_sums_up() {
        let mut progress = Progress {
            of: 3,
            ..Progress::default()
        };
        let on = progress.compared(None);
        assert_eq!(on, Step::Continue { difference: None });
        let _ = progress.compared(Some("1 more (x)".to_owned()));
        let Step::Passed { summary, .. } = progress.compared(None) else {
            panic!("it was the last");
        };
        assert_eq!(
            summary,
            "3 canary ticks, 1 with differences; the last: 1 more (x)"
        );
    }
}
