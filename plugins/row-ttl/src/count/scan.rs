//! Counts rows one window at a time, so that no statement is long and a later tick can continue.

use aedile_plugin::sql::Error;
use aedile_plugin::{Failure, Host};
use aedile_turns::Stopwatch;
use serde::{Deserialize, Serialize};

use crate::count::counts::Count;
use crate::delete::pace;
use crate::limits::limit::Base;
use crate::read::pages;
use crate::read::range::{Range, Scope};
use crate::read::route::{Evasion, Route};
use crate::read::stride::Stride;
use crate::read::timing::Timing;
use crate::read::walk::{Next, Walker, Window};
use crate::table::target::{CAUTIOUS_SPAN, FIRST_SPAN};

/// The most rows without a time that count towards the size of a table without a key.
const MAX_TIMELESS_ROWS: u64 = 1_000_000;

/// Adds up a figure for each window of a route.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Scan<T> {
    pub(crate) route: Route,
    pub(crate) span: u64,
    pub(crate) stride: Stride,
    pub(crate) overhead_ms: u64,
    pub(crate) total: T,
}

impl<T: Default + std::ops::AddAssign> Scan<T> {
    pub(crate) fn new(route: Route, span: u64, walker: &Walker<'_>) -> Self {
        Self {
            route,
            span,
            stride: Stride::first(span, walker.statements.target.heap.as_ref()),
            overhead_ms: 0,
            total: T::default(),
        }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.route.next().is_none()
    }

    pub(crate) fn restart(&mut self, route: Route) {
        (self.route, self.total) = (route, T::default());
    }

    pub(crate) fn step(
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
                if let Err(error) = self.read_pages(host, walker, &range, read) {
                    match walker.evade(host, &self.route, self.stride, error)? {
                        Evasion::Smaller(stride) => self.stride = stride,
                        Evasion::Restart(route) => self.restart(route),
                    }
                }
                Ok(())
            }
            _ => self.read_index(host, walker, read),
        }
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
        match self.stride.after_reading(stopwatch.elapsed(host)) {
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

    pub(crate) fn count(&self, rows: u64) -> Count {
        Count {
            rows,
            is_partial: !self.is_done(),
        }
    }
}

/// Counts the rows with which the expired ones are compared.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Counter {
    counted: Counted,
    scan: Scan<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Counted {
    AllRows,
    ReadableTimes,
    RecentRows,
}

impl Counter {
    /// Counts a limit's base, by an index. By page, it would count a row twice if that moved.
    pub(crate) fn size(host: &impl Host, walker: &Walker<'_>, base: Base) -> Result<Self, Error> {
        let Walker { db, statements } = walker;
        let route = match statements.target.key {
            Some(_) => walker.route_by_key(host)?,
            None => walker.route_over_times(host)?,
        };
        let (counted, span) = match base {
            Base::Table => (Counted::AllRows, FIRST_SPAN),
            // No index may serve the guards.
            Base::Expirable => (Counted::RecentRows, CAUTIOUS_SPAN),
        };
        let mut scan = Scan::new(route, span, walker);
        if base == Base::Table && statements.target.key.is_none() {
            scan.total = db.count(host, &statements.size_before_times(MAX_TIMELESS_ROWS))?;
        }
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
            Counted::RecentRows => db.count(host, &statements.recent(window)),
        })
    }

    pub(crate) fn rows(&self) -> Count {
        self.scan.count(self.scan.total)
    }

    /// The size of the base so far, for a run that would delete these rows.
    pub(crate) fn base_size(&self, expired: Count) -> Count {
        let mut size = self.rows();
        if self.counted == Counted::RecentRows {
            size += expired;
        }
        size
    }
}
