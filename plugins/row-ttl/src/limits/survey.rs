//! Counts what a run would delete, and as much of the table as its limits need to judge that.

use aedile_plugin::{Failure, Host};
use serde::{Deserialize, Serialize};

use crate::count::counts::{Count, Kept};
use crate::count::scan::Counter;
use crate::count::tally::{Accuracy, Tally};
use crate::limits::limit;
use crate::limits::limit::{Approval, Base, Judgement, Limit};
use crate::progress::outcome::Excess;
use crate::protect::guards::{Guards, Selection};
use crate::read::walk::Walker;

/// The size of the sample that can spare a new selection the count.
const SAMPLE_PAGES: f64 = 2048.0;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Survey {
    #[serde(default)]
    has_begun: bool,
    selection: Selection,
    tally: Tally,
    size: Option<Counter>,
}

/// How a survey ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    /// No row can be deleted, and these are kept.
    Nothing(Kept),
    /// The run may delete up to this many rows.
    Allowed(u64),
    TooMany(Excess),
}

impl Survey {
    pub(crate) fn new(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Failure> {
        Ok(Self {
            has_begun: false,
            selection: Selection::Indexed,
            tally: Tally::new(host, walker)?,
            size: None,
        })
    }

    /// Reads one window, or decides.
    pub(crate) fn step(
        &mut self,
        host: &impl Host,
        (walker, guards): (&Walker<'_>, &Guards),
        limits: &[Limit],
        approval: Option<Approval>,
    ) -> Result<Option<Finding>, Failure> {
        let base = limit::base(limits);
        if !std::mem::replace(&mut self.has_begun, true) {
            if self.is_cleared_by_sample(host, walker, limits)? {
                return Ok(Some(Finding::Allowed(limit::UNLIMITED)));
            }
            // A key that is not tested would add its rows to this base too.
            if base == Base::Expirable && guards.has_more_than(self.selection) {
                self.test_all_keys(host, walker)?;
            }
        }
        let guarded = guards.for_counting(walker.clone(), self.selection);
        let found = self.tally.expired();
        if found.is_partial {
            self.tally.step(host, &guarded, Accuracy::Exact)?;
            return Ok(None);
        }
        if found.rows == 0 {
            return Ok(Some(Finding::Nothing(self.tally.kept(host, walker)?)));
        }
        let size = match &self.size {
            Some(counter) => counter.base_size(found),
            None => Count::exactly(0).or_more(),
        };
        match (
            limit::judge(limits, found.rows, approval, size),
            &mut self.size,
        ) {
            (Judgement::Within(rows), _) => return Ok(Some(Finding::Allowed(rows))),
            (Judgement::NeedsSize, Some(size)) => size.step(host, &guarded)?,
            (Judgement::NeedsSize, None) => {
                self.size = Some(Counter::size(host, walker, base)?);
            }
            // Keys without an index are slow to test, so they are tested only if they can matter.
            (Judgement::Exceeded(_), _) if guards.has_more_than(self.selection) => {
                self.test_all_keys(host, walker)?;
            }
            (Judgement::Exceeded(limit), _) => {
                let excess = Excess {
                    found: found.rows,
                    limit,
                    approval,
                    size: size.rows,
                };
                return Ok(Some(Finding::TooMany(excess)));
            }
        }
        Ok(None)
    }

    /// A count by page would cost a backlog about as much as its deletion.
    fn is_cleared_by_sample(
        &self,
        host: &impl Host,
        walker: &Walker<'_>,
        limits: &[Limit],
    ) -> Result<bool, Failure> {
        match &walker.statements.target.heap {
            Some(heap) if limits == [Limit::Most(Base::Table)] && self.tally.is_by_page() => {
                let sample = walker.sample(host, heap, SAMPLE_PAGES)?;
                Ok(limit::is_far_from_most(sample))
            }
            _ => Ok(false),
        }
    }

    /// Starts the count again, with the keys that have no index.
    fn test_all_keys(&mut self, host: &impl Host, walker: &Walker<'_>) -> Result<(), Failure> {
        self.tally = Tally::in_small_steps(host, walker)?;
        self.selection = Selection::All;
        Ok(())
    }
}
