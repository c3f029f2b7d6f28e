//! Counts rows one window at a time, so that no statement is long and a later tick can continue.

use aedile_plugin::sql::Error;
use aedile_plugin::{Failure, Host};
use aedile_turns::Stopwatch;
use serde::{Deserialize, Serialize};

use crate::counts::{Count, Kept};
use crate::pace;
use crate::range::Range;
use crate::target::{CAUTIOUS_SPAN, FIRST_SPAN};
use crate::timing::Timing;
use crate::walk::{Census, Next, Route, Walker};

/// The most rows without a time that count towards the size of a table without a key.
const MAX_TIMELESS_ROWS: u64 = 1_000_000;

/// Adds up a figure for each window of a route.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Scan<T> {
    route: Route,
    span: u64,
    overhead_ms: u64,
    total: T,
}

impl<T: Default + std::ops::AddAssign> Scan<T> {
    fn new(route: Route, span: u64) -> Self {
        Self {
            route,
            span,
            overhead_ms: 0,
            total: T::default(),
        }
    }

    fn is_done(&self) -> bool {
        self.route.next().is_none()
    }

    fn step(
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
                self.route.pass(window);
            }
            Next::Restarted => self.total = T::default(),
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
        Ok(Self(Scan::new(walker.route(host)?, span)))
    }

    /// For guards that no index serves.
    pub(crate) fn with_small_windows(self) -> Self {
        Self(Scan {
            span: CAUTIOUS_SPAN,
            ..self.0
        })
    }

    pub(crate) fn step(&mut self, host: &impl Host, walker: &Walker<'_>) -> Result<(), Failure> {
        (self.0).step(host, walker, |window| walker.census(host, window))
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
    /// Counts the table's rows.
    pub(crate) fn size(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Error> {
        let Walker { db, statements } = walker;
        let scan = match statements.target.key {
            Some(_) => Scan::new(walker.route_by_key(host)?, FIRST_SPAN),
            None => Scan {
                total: db.count(host, &statements.size_before_times(MAX_TIMELESS_ROWS))?,
                ..Scan::new(walker.route_over_times(host)?, FIRST_SPAN)
            },
        };
        let counted = Counted::AllRows;
        Ok(Self { counted, scan })
    }

    /// Counts the times that can be read, and do not mean "never".
    pub(crate) fn times(host: &impl Host, walker: &Walker<'_>) -> Result<Self, Error> {
        Ok(Self {
            counted: Counted::ReadableTimes,
            scan: Scan::new(walker.route_over_times(host)?, FIRST_SPAN),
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
