//! Counts rows one window at a time, so that no statement is long and a later tick can continue.

use aedile_plugin::sql::Error;
use aedile_plugin::{Failure, Host};
use aedile_turns::Stopwatch;
use serde::{Deserialize, Serialize};

use crate::counts::{Count, Kept};
use crate::explain::MAX_FOUND;
use crate::range::{Range, Scope, Subset};
use crate::route::{Evasion, Route};
use crate::stride::Stride;
use crate::target::{CAUTIOUS_SPAN, FIRST_SPAN};
use crate::timing::Timing;
use crate::walk::{Census, Next, Walker, Window};
use crate::{pace, pages};

/// The most rows without a time that count towards the size of a table without a key.
const MAX_TIMELESS_ROWS: u64 = 1_000_000;

/// How much the limit of a lookup can grow at once.
const LOOKUP_GROWTH: u64 = 32;

/// Adds up a figure for each window of a route.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Scan<T> {
    route: Route,
    span: u64,
    #[serde(default)]
    stride: Stride,
    overhead_ms: u64,
    total: T,
}

impl<T: Default + std::ops::AddAssign> Scan<T> {
    fn new(route: Route, span: u64, walker: &Walker<'_>) -> Self {
        Self {
            route,
            span,
            stride: Stride::first(span, walker.statements.target.heap.as_ref()),
            overhead_ms: 0,
            total: T::default(),
        }
    }

    fn is_done(&self) -> bool {
        self.route.next().is_none()
    }

    fn restart(&mut self, route: Route) {
        (self.route, self.total) = (route, T::default());
    }

    fn step(
        &mut self,
        host: &impl Host,
        walker: &Walker<'_>,
        read: impl FnOnce(&Range) -> Result<T, Error>,
    ) -> Result<(), Failure> {
        if !walker.can_follow(&self.route) {
            self.restart(walker.route_by_index(host)?);
        }
        match self.route.next().cloned() {
            Some(range) if range.scope == Scope::Pages => {
                let result = self.read_pages(host, walker, &range, read);
                result.or_else(|error| self.evade(host, walker, error))
            }
            _ => self.read_index(host, walker, read),
        }
    }

    fn evade(
        &mut self,
        host: &impl Host,
        walker: &Walker<'_>,
        error: Error,
    ) -> Result<(), Failure> {
        match walker.evade(host, &self.route, self.stride, error)? {
            Evasion::Smaller(stride) => self.stride = stride,
            Evasion::Restart(route) => self.restart(route),
        }
        Ok(())
    }

    fn read_pages(
        &mut self,
        host: &impl Host,
        walker: &Walker<'_>,
        range: &Range,
        read: impl FnOnce(&Range) -> Result<T, Error>,
    ) -> Result<(), Error> {
        let window = Window::of(range, pages::end_of(range, self.stride.pages()));
        let stopwatch = Stopwatch::start(host);
        let figure = read(&window.range)?;
        let stride = self.stride.after_reading(stopwatch.elapsed(host));
        // A count that has missed rows could let a run through that `max-delete` must refuse.
        let is_void = window.rest.is_none() && walker.was_rewritten(host, &self.route)?;
        match stride.filter(|_| !is_void) {
            Some(stride) => {
                self.stride = stride;
                self.total += figure;
                self.route.pass(window);
            }
            None => self.restart(walker.route_by_index(host)?),
        }
        Ok(())
    }

    fn read_index(
        &mut self,
        host: &impl Host,
        walker: &Walker<'_>,
        read: impl FnOnce(&Range) -> Result<T, Error>,
    ) -> Result<(), Failure> {
        let stopwatch = Stopwatch::start(host);
        let result = self.read_window(host, walker, read);
        let timing = Timing::new(stopwatch.elapsed(host), self.overhead_ms);
        if result.is_ok() {
            self.span = pace::next_span(self.span, timing);
            self.overhead_ms = timing.overhead_ms;
        } else {
            // It may have timed out.
            self.span = self.span.div_ceil(4);
        }
        result
    }

    fn read_window(
        &mut self,
        host: &impl Host,
        walker: &Walker<'_>,
        read: impl FnOnce(&Range) -> Result<T, Error>,
    ) -> Result<(), Failure> {
        let Some(range) = self.route.next() else {
            return Ok(());
        };
        let end = walker.position(host, &walker.statements.position_after(range, self.span))?;
        match walker.window(host, &mut self.route, end)? {
            Next::Window(window) => {
                self.total += read(&window.range)?;
                self.route.pass(*window);
            }
            Next::Restart(route) => self.restart(route),
            Next::NoWindow => {}
        }
        Ok(())
    }

    fn count(&self, rows: u64) -> Count {
        Count {
            rows,
            is_partial: !self.is_done(),
        }
    }
}

/// Counts the rows that a sweep would delete, and those that it would keep.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Tally(Scan<Census>);

impl Tally {
    pub(crate) fn new(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Failure> {
        let span = walker.statements.target.first_span();
        Ok(Self(Scan::new(walker.route(host)?, span, walker)))
    }

    /// For guards that no index serves.
    pub(crate) fn in_small_steps(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Failure> {
        Ok(Self(Scan::new(walker.route(host)?, CAUTIOUS_SPAN, walker)))
    }

    pub(crate) fn step(&mut self, host: &impl Host, walker: &Walker<'_>) -> Result<(), Failure> {
        if let Some(range) = self.0.route.next().cloned()
            && let Scope::Lookup(times) = &range.scope
            && walker.can_follow(&self.0.route)
        {
            let result = self.look_up(host, walker, &range, times);
            return result.or_else(|error| self.0.evade(host, walker, error));
        }
        (self.0).step(host, walker, |window| {
            walker.census(host, Subset::Range(window))
        })
    }

    /// A lookup cannot continue an earlier one. It is repeated with a higher limit while it is quick.
    fn look_up(
        &mut self,
        host: &impl Host,
        walker: &Walker<'_>,
        range: &Range,
        times: &Range,
    ) -> Result<(), Error> {
        let scan = &mut self.0;
        let stopwatch = Stopwatch::start(host);
        let census = walker.verdicts(host, &walker.statements.count_lookup(times, scan.span))?;
        let timing = Timing::new(stopwatch.elapsed(host), scan.overhead_ms);
        let higher = timing
            .next_span(scan.span)
            .min(scan.span.saturating_mul(LOOKUP_GROWTH));
        if census.rows() < scan.span {
            scan.total += census;
            scan.route.pass(Window::of(range, None));
        } else if scan.span < higher.min(MAX_FOUND) {
            (scan.span, scan.overhead_ms) = (higher.min(MAX_FOUND), timing.overhead_ms);
        } else {
            scan.span = scan.span.min(pace::MAX_SPAN);
            scan.restart(walker.route_in_steps(host)?);
        }
        Ok(())
    }

    pub(crate) fn expired(&self) -> Count {
        self.0.count(self.0.total.expired)
    }

    pub(crate) fn kept(&self, host: &impl Host, walker: &Walker<'_>) -> Result<Kept, Error> {
        let mut kept = self.0.total.kept();
        kept.protected = self.0.count(kept.protected.rows);
        kept.unreadable = self.0.count(kept.unreadable.rows);
        kept += walker.kept_elsewhere(host, &self.0.route)?;
        Ok(kept)
    }
}

/// Counts rows whether or not they meet `where`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Counter {
    counted: Counted,
    scan: Scan<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Counted {
    AllRows,
    ReadableTimes,
}

impl Counter {
    /// Counts the table's rows, by an index. By page, it would count a row twice if that moved.
    pub(crate) fn size(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Error> {
        let Walker { db, statements } = walker;
        let scan = match statements.target.key {
            Some(_) => Scan::new(walker.route_by_key(host)?, FIRST_SPAN, walker),
            None => Scan {
                total: db.count(host, &statements.size_before_times(MAX_TIMELESS_ROWS))?,
                ..Scan::new(walker.route_over_times(host)?, FIRST_SPAN, walker)
            },
        };
        let counted = Counted::AllRows;
        Ok(Self { counted, scan })
    }

    /// Counts the times that can be read, and do not mean "never".
    pub(crate) fn times(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Error> {
        Ok(Self {
            counted: Counted::ReadableTimes,
            scan: Scan::new(walker.route_over_times(host)?, FIRST_SPAN, walker),
        })
    }

    pub(crate) fn step(&mut self, host: &impl Host, walker: &Walker<'_>) -> Result<(), Failure> {
        let (Walker { db, statements }, counted) = (walker, self.counted);
        self.scan.step(host, walker, |window| match counted {
            Counted::AllRows => db.count(host, &statements.size(window)),
            Counted::ReadableTimes => db.count(host, &statements.times(window)),
        })
    }

    pub(crate) fn rows(&self) -> Count {
        self.scan.count(self.scan.total)
    }
}
