//! Counts a canary's runs, and decides whether the leader may promote it. It has no I/O.
//!
//! Every tick of a live run is compared, and the run counts once, at its end. A canary of a job with
//! effects is *unproven* unless the comparisons have shown those effects, and no difference.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aedile_clock::{Mutant, mutant};
use aedile_control::WantedState;
use aedile_control::model::not_exercised::{DataSource, NotExercised};
use aedile_engine::Grant;

use crate::source::Canary;

/// A canary fails once it has asked for this many retries in a row that the current version
/// did not need.
const MAX_RETRIES: u32 = 5;

/// Why a canary ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Occasion {
    /// A live tick follows.
    LiveTick,
    /// It is new, repeats a tick, or takes the place of a version that does not work.
    Alone,
}

/// What is at risk if the canary is wrong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Stakes {
    /// Neither version can delete or send.
    #[default]
    NoEffects,
    /// Both have the same module, configuration and rights, so they treat any real answer alike.
    SameRules,
    /// It deletes or sends by other rules.
    NewRules,
}

/// How the live version's dry run has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LiveEnd {
    /// No version is live.
    Absent,
    Failed,
    /// It asked for another tick.
    More,
    Finished,
}

/// The result of one dry tick of each version.
#[derive(Clone, Debug)]
pub(super) struct Comparison {
    pub(super) occasion: Occasion,
    /// The live run that is due or under way, if there is one.
    pub(super) run_id: Option<String>,
    pub(super) stakes: Stakes,
    pub(super) live: LiveEnd,
    pub(super) difference: Option<String>,
    /// Whether the canary would delete or send.
    pub(super) shows_effects: bool,
    /// What its invented answers have left untested.
    pub(super) gaps: Vec<NotExercised>,
    /// How many records it has read.
    pub(super) records: u64,
    pub(super) had_input: bool,
}

impl Comparison {
    /// Why this alone keeps the canary from being promoted automatically.
    fn doubt(&self) -> Option<String> {
        if self.stakes == Stakes::NoEffects || self.live == LiveEnd::Absent {
            return None;
        }
        if let Some(difference) = &self.difference {
            return Some(format!(
                "its effects differed from the live version's: {difference}"
            ));
        }
        let hides_effects =
            |gap: &&NotExercised| self.stakes == Stakes::NewRules || gap.failure.is_some();
        self.gaps.iter().find(hides_effects).map(unseen_effects)
    }
}

fn unseen_effects(gap: &NotExercised) -> String {
    format!("it may have effects that were not seen: {gap}")
}

/// A canary's progress on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CanaryProgress {
    pub(super) revision: u64,
    of: u32,
    done: u32,
    differing: u32,
    last: Option<String>,
    /// The ids of the live runs that have counted.
    counted: BTreeSet<String>,
    /// Whether the live run that is under way has been compared.
    is_mirroring: bool,
    /// Whether a tick has differed since the last run counted.
    run_differs: bool,
    /// The last difference in the history.
    recorded: Option<String>,
    /// Consecutive retries that count against the canary.
    retries: u32,
    /// Why the last tick could not be compared.
    obstacle: Option<String>,
    /// How many records its ticks have read, if it reads any.
    records: Option<u64>,
    /// What the invented answers of its ticks have left untested.
    gaps: BTreeMap<DataSource, NotExercised>,
    /// Whether it reads an input, and no compared tick has had one.
    lacks_input: bool,
    stakes: Stakes,
    /// Whether a live version has been there to compare it with.
    had_live: bool,
    /// Whether it would have deleted or sent beside that version.
    showed_effects: bool,
    /// Why only an operator may promote it.
    pub(super) unproven: Option<String>,
    /// The input with which only the canary asked for a retry.
    pub(super) retried_input: Option<String>,
}

/// What follows from a canary tick, or from the end of a live run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CanaryStep {
    /// It is not promoted now.
    Continue {
        /// How a run has differed, unless the history already says so.
        difference: Option<String>,
    },
    /// It has made its runs, and may be promoted.
    Passed {
        /// A summary of those runs.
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
                of: canary.map_or(0, |canary| canary.runs),
                lacks_input: requests(Grant::RUN_INPUT),
                records: requests(Grant::RECORDS_READ).then_some(0),
                ..Self::default()
            };
        }
    }

    /// Fills in the state of a revision that is a canary.
    pub(crate) fn report(&self, state: &mut WantedState) {
        if let WantedState::Canary {
            done,
            differing,
            last,
            awaits_promotion,
            ..
        } = state
        {
            (*done, *differing) = (self.done, self.differing);
            last.clone_from(&self.last);
            awaits_promotion.clone_from(&self.unproven);
        }
    }

    /// Why the canary is not advancing, if it is not.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle.clone()
    }

    /// Whether it has made all its runs.
    pub(crate) fn is_complete(&self) -> bool {
        self.done >= self.of
    }

    /// Why only an operator may promote it, and what it has not exercised so far.
    pub(crate) fn why_unproven(&self) -> Option<(String, Vec<NotExercised>)> {
        Some((self.unproven.clone()?, self.not_exercised()))
    }

    /// Records a failure. It stays in the status if the canary cannot be rolled back.
    pub(super) fn failed(&mut self, error: String) -> CanaryStep {
        self.is_mirroring = false;
        self.obstacle = Some(format!("canary failed: {error}"));
        CanaryStep::Failed(error)
    }

    /// Records a retry that the current version did not need.
    pub(super) fn retried(&mut self, reason: &str, after: Duration) -> CanaryStep {
        self.retries = self.retries.saturating_add(1);
        if self.retries >= MAX_RETRIES {
            return self.failed(format!(
                "it asked for {MAX_RETRIES} retries in a row: {reason}"
            ));
        }
        self.inconclusive(reason, after)
    }

    /// Records a retry that does not count against the canary.
    pub(super) fn postponed(&mut self, reason: &str, after: Duration) -> CanaryStep {
        self.retries = 0;
        self.inconclusive(reason, after)
    }

    fn inconclusive(&mut self, reason: &str, after: Duration) -> CanaryStep {
        self.is_mirroring = false;
        let text = format!("canary tick will be retried: {reason}");
        let news = self
            .obstacle
            .replace(text.clone())
            .is_none()
            .then_some(text);
        CanaryStep::Inconclusive { news, after }
    }

    /// Records one comparison.
    pub(super) fn compared(&mut self, tick: Comparison) -> CanaryStep {
        let is_run = self.is_run_of_its_own(&tick);
        self.retries = 0;
        self.obstacle = None;
        self.unproven = self.unproven.take().or_else(|| tick.doubt());
        self.stakes = tick.stakes;
        self.had_live |= tick.live != LiveEnd::Absent;
        self.showed_effects |= tick.shows_effects && tick.live != LiveEnd::Absent;
        self.records = self.records.map(|count| count + tick.records);
        self.lacks_input &= !tick.had_input;
        for gap in tick.gaps {
            if gap.failure.is_some() || !self.gaps.contains_key(&gap.source) {
                self.gaps.insert(gap.source, gap);
            }
        }
        if tick.difference.is_some() {
            (self.run_differs, self.last) = (true, tick.difference);
        }
        if is_run {
            return self.count(tick.run_id);
        }
        self.is_mirroring = tick.run_id.is_some() || tick.occasion == Occasion::LiveTick;
        CanaryStep::Continue { difference: None }
    }

    /// Whether a comparison counts as a run now, instead of at the end of a live one.
    fn is_run_of_its_own(&self, tick: &Comparison) -> bool {
        let is_counted = (tick.run_id.as_ref()).is_some_and(|id| self.counted.contains(id));
        match (tick.live, tick.occasion) {
            // The canary may be the fix, and the live run may never end.
            (LiveEnd::Absent | LiveEnd::Failed, Occasion::Alone) => true,
            (LiveEnd::Absent | LiveEnd::Failed, Occasion::LiveTick) => !is_counted,
            (_, Occasion::LiveTick) => false,
            (live, Occasion::Alone) => {
                let is_first_or_repeated = self.done == 0 || self.obstacle.is_some();
                let is_whole_run = live == LiveEnd::Finished && tick.run_id.is_none();
                let shows_enough = is_whole_run || tick.stakes == Stakes::NoEffects;
                is_first_or_repeated && shows_enough && !is_counted
            }
        }
    }

    /// Records the end of a live run. `None` if it does not count.
    pub(crate) fn run_ended(&mut self, run_id: &str) -> Option<CanaryStep> {
        let counts = std::mem::take(&mut self.is_mirroring) && !self.counted.contains(run_id);
        counts.then(|| self.count(Some(run_id.to_owned())))
    }

    fn count(&mut self, run_id: Option<String>) -> CanaryStep {
        self.counted.extend(run_id);
        self.is_mirroring = false;
        self.done = self.done.saturating_add(1);
        let mut difference = None;
        if std::mem::take(&mut self.run_differs) {
            self.differing = self.differing.saturating_add(1);
            difference = self.last.clone().filter(|_| self.last != self.recorded);
            self.recorded.clone_from(&self.last);
        }
        if self.is_complete() {
            self.unproven = self.unproven.take().or_else(|| self.final_doubt());
        }
        self.passed().unwrap_or(CanaryStep::Continue { difference })
    }

    /// Why all its runs together have not shown enough.
    fn final_doubt(&self) -> Option<String> {
        match self.stakes {
            Stakes::NoEffects => None,
            _ if !self.had_live => Some("no live version was there to compare it with".to_owned()),
            _ if !self.showed_effects => Some(format!(
                "it had nothing to delete or send{}, so its effects were not seen",
                self.records_read()
            )),
            Stakes::SameRules => None,
            Stakes::NewRules => self.not_exercised().first().map(unseen_effects),
        }
    }

    /// [`CanaryStep::Passed`], if the leader may promote it.
    pub(super) fn passed(&self) -> Option<CanaryStep> {
        let is_unproven = self.unproven.is_some() && !mutant(Mutant::PromotesUnproven);
        if !self.is_complete() || is_unproven {
            return None;
        }
        let mut runs = match self.done {
            1 => "1 canary run".to_owned(),
            done => format!("{done} canary runs"),
        };
        runs += &self.records_read();
        let gaps = self.not_exercised();
        for gap in &gaps {
            runs += &format!(" ({gap})");
        }
        let summary = match (&self.last, self.differing) {
            (Some(last), differing) => {
                format!("{runs}, {differing} with differences; the last: {last}")
            }
            (None, _) => format!("{runs}, no differences"),
        };
        Some(CanaryStep::Passed { summary, gaps })
    }

    fn records_read(&self) -> String {
        match self.records {
            Some(count @ 1..) => format!(" (records read: {count})"),
            _ => String::new(),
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
}

#[cfg(test)]
mod tests {
    use super::*;

    fn canary(of: u32) -> CanaryProgress {
        CanaryProgress {
            of,
            ..CanaryProgress::default()
        }
    }

    /// A first tick that would do what the live version does.
    fn matching(stakes: Stakes) -> Comparison {
        Comparison {
            occasion: Occasion::Alone,
            run_id: None,
            stakes,
            live: LiveEnd::Finished,
            difference: None,
            shows_effects: true,
            gaps: Vec::new(),
            records: 0,
            had_input: false,
        }
    }

    fn in_run(id: &str, occasion: Occasion, stakes: Stakes) -> Comparison {
        Comparison {
            occasion,
            run_id: Some(id.to_owned()),
            ..matching(stakes)
        }
    }

    #[test]
    fn a_run_counts_once_however_many_ticks_and_attempts_it_has() {
        for stakes in [Stakes::NoEffects, Stakes::NewRules] {
            let mut progress = canary(2);
            progress.compared(in_run("a", Occasion::Alone, stakes));
            for _attempt in 0..3 {
                for _tick in 0..3 {
                    progress.compared(in_run("a", Occasion::LiveTick, stakes));
                }
                progress.run_ended("a");
                assert_eq!(progress.done, 1);
            }
            assert_eq!(progress.run_ended("not compared"), None);
            progress.compared(in_run("b", Occasion::LiveTick, stakes));
            assert_eq!(progress.passed(), None);
            let step = progress.run_ended("b");
            assert!(matches!(step, Some(CanaryStep::Passed { .. })));
        }
    }

    #[test]
    fn a_part_of_a_run_promotes_no_canary_with_effects() {
        let begins_run = Comparison {
            live: LiveEnd::More,
            ..matching(Stakes::NewRules)
        };
        for tick in [begins_run, in_run("a", Occasion::Alone, Stakes::NewRules)] {
            let mut progress = canary(1);
            progress.compared(tick);
            assert_eq!((progress.done, progress.unproven), (0, None));
        }
    }

    #[test]
    fn effects_must_be_seen_and_match() {
        fn invented(tick: &mut Comparison, failure: Option<String>) {
            tick.gaps.push(NotExercised {
                failure,
                ..NotExercised::new(DataSource::Http, "")
            });
        }
        type Case = (fn(&mut Comparison), [bool; 3]);
        let cases: [Case; 6] = [
            (|_| {}, [true, true, true]),
            (|tick| invented(tick, None), [true, true, false]),
            (
                |tick| invented(tick, Some(String::new())),
                [true, false, false],
            ),
            (
                |tick| tick.difference = Some("x".to_owned()),
                [true, false, false],
            ),
            (|tick| tick.shows_effects = false, [true, false, false]),
            (|tick| tick.live = LiveEnd::Absent, [true, false, false]),
        ];
        for (index, (change, expected)) in cases.into_iter().enumerate() {
            let stakes = [Stakes::NoEffects, Stakes::SameRules, Stakes::NewRules];
            let is_promoted = stakes.map(|stakes| {
                let (mut progress, mut tick) = (canary(1), matching(stakes));
                change(&mut tick);
                let has_passed = matches!(progress.compared(tick), CanaryStep::Passed { .. });
                assert_eq!(progress.unproven.is_none(), has_passed, "case {index}");
                has_passed
            });
            assert_eq!(is_promoted, expected, "case {index}");
        }
    }

    #[test]
    fn new_rules_for_an_input_must_have_had_one() {
        for had_input in [false, true] {
            let mut progress = canary(1);
            progress.lacks_input = true;
            progress.compared(Comparison {
                had_input,
                ..matching(Stakes::NewRules)
            });
            assert_eq!(progress.passed().is_some(), had_input);
        }
    }

    #[test]
    fn the_last_run_sums_up_and_a_difference_is_recorded_once() {
        let mut progress = canary(4);
        let difference = Some("1 more (x)".to_owned());
        progress.compared(matching(Stakes::NoEffects));
        let steps = ["a", "b", "c"].map(|id| {
            progress.compared(Comparison {
                difference: difference.clone(),
                ..in_run(id, Occasion::LiveTick, Stakes::NoEffects)
            });
            progress.run_ended(id).expect("it counts")
        });
        let summary = "4 canary runs, 3 with differences; the last: 1 more (x)".to_owned();
        let gaps = Vec::new();
        let expected = [
            CanaryStep::Continue { difference },
            CanaryStep::Continue { difference: None },
            CanaryStep::Passed { summary, gaps },
        ];
        assert_eq!(steps, expected);
    }
}
