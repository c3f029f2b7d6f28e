//! Counts the rows that a sweep would delete, and those that it would keep.

use std::time::Duration;

use aedile_plugin::sql::Error;
use aedile_plugin::{Failure, Host};
use aedile_turns::Stopwatch;
use serde::{Deserialize, Serialize};

use crate::count::counts::{Count, Kept};
use crate::count::sample::Sample;
use crate::count::scan::Scan;
use crate::delete::pace;
use crate::progress::deadline::Deadline;
use crate::read::explain::MAX_FOUND;
use crate::read::pages;
use crate::read::range::{Range, Scope, Subset};
use crate::read::timing::Timing;
use crate::read::walk::{Census, Walker, Window};
use crate::table::target::CAUTIOUS_SPAN;

/// How much the limit of a lookup can grow at once.
const LOOKUP_GROWTH: u64 = 32;
/// How long the statement that reads all pages may be expected to take.
const WHOLE_TABLE_TIME: Duration = Duration::from_secs(3);

/// Whether a count may miss a row that an update moves to another page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Accuracy {
    /// It may, and has a partial figure after each step.
    Preview,
    /// It may not, because it decides whether a run deletes or succeeds.
    Exact,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tally {
    scan: Scan<Census>,
    /// What an exact count by page reads next.
    sample: Sample,
}

impl Tally {
    pub(crate) fn new(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Failure> {
        Self::with_span(host, walker, walker.statements.target.first_span())
    }

    /// For guards that no index serves.
    pub(crate) fn in_small_steps(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Failure> {
        Self::with_span(host, walker, CAUTIOUS_SPAN)
    }

    fn with_span(host: &impl Host, walker: &Walker<'_>, span: u64) -> Result<Self, Failure> {
        let scan = Scan::new(walker.route(host)?, span, walker);
        let table_pages = (walker.statements.target.heap.as_ref()).map_or(0, |heap| heap.end);
        let sample = Sample::first(scan.stride.pages(), table_pages);
        Ok(Self { scan, sample })
    }

    pub(crate) fn step(
        &mut self,
        host: &impl Host,
        walker: &Walker<'_>,
        accuracy: Accuracy,
    ) -> Result<(), Failure> {
        let route = &self.scan.route;
        let next = route.next().filter(|_| walker.can_follow(route));
        let result = match (next.map(|range| range.scope.clone()), accuracy) {
            (Some(Scope::Lookup(times)), _) => self.look_up(host, walker, &times),
            (Some(Scope::Pages), Accuracy::Exact) => self.read_all_pages(host, walker),
            _ => {
                let census = |window: &Range| walker.census(host, Subset::Range(window));
                return self.scan.step(host, walker, census);
            }
        };
        if let Err(error) = result {
            let detour = walker.detour(host, &self.scan.route, error)?;
            self.scan.restart(detour);
        }
        Ok(())
    }

    /// A lookup cannot continue an earlier one. It is repeated with a higher limit while it is quick.
    fn look_up(
        &mut self,
        host: &impl Host,
        walker: &Walker<'_>,
        times: &Range,
    ) -> Result<(), Error> {
        let scan = &mut self.scan;
        let stopwatch = Stopwatch::start(host);
        let census = walker.verdicts(host, &walker.statements.count_lookup(times, scan.span))?;
        let timing = Timing::new(stopwatch.elapsed(host), scan.overhead_ms);
        let higher = timing
            .next_span(scan.span)
            .min(scan.span.saturating_mul(LOOKUP_GROWTH));
        if census.rows() < scan.span {
            self.pass_range(census);
        } else if scan.span < higher.min(MAX_FOUND) {
            (scan.span, scan.overhead_ms) = (higher.min(MAX_FOUND), timing.overhead_ms);
        } else {
            scan.span = scan.span.min(pace::MAX_SPAN);
            scan.restart(walker.route_in_steps(host)?);
        }
        Ok(())
    }

    /// Only a single statement sees each row once, wherever it moves. If samples show that it would
    /// be slow, an index is walked, in which rows keep their place.
    fn read_all_pages(&mut self, host: &impl Host, walker: &Walker<'_>) -> Result<(), Error> {
        let Some(percent) = self.sample.percent() else {
            self.pass_range(walker.census(host, Subset::Range(&pages::all()))?);
            return Ok(());
        };
        let stopwatch = Stopwatch::start(host);
        (walker.db).read(host, &walker.statements.census_of_sample(percent))?;
        let limit = Deadline::after(host, WHOLE_TABLE_TIME).remaining(host);
        match self.sample.after(stopwatch.elapsed(host), limit) {
            Some(larger) => self.sample = larger,
            None => self.scan.restart(walker.route_by_index(host)?),
        }
        Ok(())
    }

    /// Moves past the whole of the route's next range, which has these rows.
    fn pass_range(&mut self, census: Census) {
        if let Some(window) = self.scan.route.next().map(|range| Window::of(range, None)) {
            self.scan.total += census;
            self.scan.route.pass(window);
        }
    }

    pub(crate) fn is_by_page(&self) -> bool {
        (self.scan.route.next()).is_some_and(|range| range.scope == Scope::Pages)
    }

    pub(crate) fn expired(&self) -> Count {
        self.scan.count(self.scan.total.expired)
    }

    pub(crate) fn kept(&self, host: &impl Host, walker: &Walker<'_>) -> Result<Kept, Error> {
        let mut kept = self.scan.total.kept();
        kept.protected = self.scan.count(kept.protected.rows);
        kept.unreadable = self.scan.count(kept.unreadable.rows);
        kept += walker.kept_elsewhere(host, &self.scan.route)?;
        Ok(kept)
    }
}
