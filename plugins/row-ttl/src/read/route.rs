//! Decides how a run reads its table.
//!
//! | Way | When |
//! |---|---|
//! | The index on the time | It has few old rows, or nothing below is possible |
//! | A lookup | The planner has an index or partitions that lead to the expired rows |
//! | Page by page | On PostgreSQL, if the whole table must be read or a backlog fills it |
//! | The key | Otherwise |

use std::ops::Bound::{Included, Unbounded};

use aedile_plugin::sql::{Dialect, Error, ErrorKind};
use aedile_plugin::{Failure, Host};
use serde::{Deserialize, Serialize};

use crate::count::counts::Kept;
use crate::db::tolerate;
use crate::read::range::{Range, Scope};
use crate::read::stride::Stride;
use crate::read::walk::{Walker, Window};
use crate::read::{explain, pages};
use crate::rules::expiry;
use crate::rules::expiry::Meaning;
use crate::table::catalog;
use crate::table::catalog::{Heap, Kind};

/// The most rows that a run reads from each part of an index that holds only unreadable times.
const ODD_ROWS: u64 = 10_000;
/// The same for the part with recent times.
const RECENT_ROWS: u64 = 100;
/// The rows that show whether a SQLite column holds numbers.
const SAMPLE_ROWS: u64 = 1000;
/// With fewer old rows, no other way is worth considering beside an index on the time.
const FEW_ROWS: u64 = 4000;
/// Where one row in this many is old, reading all pages costs less than following an index.
const BACKLOG_RATIO: u64 = 10;
/// The pages that show whether that is so. Statistics can be older than the previous backlog.
const SAMPLE_PAGES: f64 = 64.0;

/// The ranges that a run has yet to visit. The last is next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Route {
    ranges: Vec<Range>,
    coverage: Coverage,
}

/// Which rows a route passes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Coverage {
    Table,
    /// Only a part of the index on the time.
    OldTimes,
    /// The old times that meet `where`.
    Lookup,
    /// The table, except the rows that move meanwhile.
    Pages,
}

/// How to go on after a lookup or a read of pages has failed.
#[derive(Debug)]
pub(crate) enum Evasion {
    Smaller(Stride),
    Restart(Route),
}

impl Route {
    pub(crate) fn next(&self) -> Option<&Range> {
        self.ranges.last()
    }

    /// Leaves out the rest.
    pub(crate) fn abandon(&mut self) {
        self.ranges.clear();
    }

    /// Moves past a window.
    pub(crate) fn pass(&mut self, window: Window) {
        self.ranges.pop();
        self.ranges.extend(window.rest);
    }

    /// Visits this range before the others.
    pub(crate) fn insert(&mut self, range: Range) {
        self.ranges.push(range);
    }

    fn by_lookup(old_ranges: &[Range]) -> Self {
        let lookup = |times: &Range| Range::all(Scope::Lookup(Box::new(times.clone())));
        Self {
            ranges: old_ranges.iter().map(lookup).collect(),
            coverage: Coverage::Lookup,
        }
    }

    fn by_page(heap: &Heap) -> Self {
        Self {
            ranges: vec![pages::up_to(heap.end)],
            coverage: Coverage::Pages,
        }
    }
}

impl Walker<'_> {
    /// Plans a run.
    pub(crate) fn route(&self, host: &impl Host) -> Result<Route, Failure> {
        self.require_unit_for_numbers(host)?;
        let target = self.statements.target;
        let old_ranges = &self.statements.expiry.old_ranges;
        // Only `where` can make another index better than that on the time, and SQLite's plans do
        // not say whether it does.
        let may_look_up = target.time_index.is_none()
            || (target.condition.is_some() && target.dialect != Dialect::Sqlite);
        if target.time_index.is_some()
            && !((may_look_up || target.heap.is_some()) && self.has_many_old_rows(host)?)
        {
            return Ok(self.route_by_index(host)?);
        }
        if may_look_up && self.can_look_up(host, old_ranges)? {
            return Ok(Route::by_lookup(old_ranges));
        }
        Ok(self.route_in_steps(host)?)
    }

    /// Whether the planner finds the rows with these times without reading the table.
    pub(crate) fn can_look_up(&self, host: &impl Host, times: &[Range]) -> Result<bool, Error> {
        for times in times {
            if self.statements.target.capacity.is_none() || !explain::is_cheap(host, self, times)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The best route whose statements each read as few rows as a run asks for.
    pub(crate) fn route_in_steps(&self, host: &impl Host) -> Result<Route, Error> {
        let target = self.statements.target;
        match &target.heap {
            Some(heap) if target.time_index.is_none() || self.has_backlog(host, heap)? => {
                Ok(Route::by_page(heap))
            }
            _ => self.route_by_index(host),
        }
    }

    pub(crate) fn route_by_index(&self, host: &impl Host) -> Result<Route, Error> {
        match self.statements.target.time_index {
            Some(_) => Ok(self.open_ended_route()),
            None => self.route_by_key(host),
        }
    }

    /// A route by an index that needs no query.
    fn open_ended_route(&self) -> Route {
        match self.statements.target.time_index {
            Some(_) => Route {
                ranges: self.statements.expiry.old_ranges.clone(),
                coverage: Coverage::OldTimes,
            },
            None => Route {
                ranges: vec![Range::all(Scope::Keys)],
                coverage: Coverage::Table,
            },
        }
    }

    /// Passes all readable times, by their index if there is one.
    pub(crate) fn route_over_times(&self, host: &impl Host) -> Result<Route, Error> {
        if self.statements.target.time_index.is_none() {
            return self.route_in_steps(host);
        }
        let first = self.statements.expiry.first.clone();
        Ok(Route {
            ranges: vec![Range::times(Included(first), Unbounded)],
            coverage: Coverage::OldTimes,
        })
    }

    /// It ends at the present last key, so that new rows cannot prolong the run.
    pub(crate) fn route_by_key(&self, host: &impl Host) -> Result<Route, Error> {
        let last = self.position(host, &self.statements.last_key())?;
        let up_to = |last| Range {
            to: Included(last),
            ..Range::all(Scope::Keys)
        };
        Ok(Route {
            ranges: last.map(up_to).into_iter().collect(),
            coverage: Coverage::Table,
        })
    }

    fn has_many_old_rows(&self, host: &impl Host) -> Result<bool, Error> {
        let Some(old) = self.statements.expiry.old_ranges.first() else {
            return Ok(false);
        };
        let query = self.statements.position_after(old, FEW_ROWS);
        Ok(self.position(host, &query)?.is_some())
    }

    fn has_backlog(&self, host: &impl Host, heap: &Heap) -> Result<bool, Error> {
        let (old, all) = self.sample(host, heap, SAMPLE_PAGES)?;
        Ok(old > 0 && old * BACKLOG_RATIO >= all)
    }

    /// The old rows and all rows on about this many random pages, as far as the login may know.
    pub(crate) fn sample(
        &self,
        host: &impl Host,
        heap: &Heap,
        pages: f64,
    ) -> Result<(u64, u64), Error> {
        let percent = (100.0 * pages / heap.pages as f64).min(100.0);
        let sample = tolerate(self.db.read(host, &self.statements.sample_pages(percent)))?;
        match sample.as_ref().and_then(|rows| rows.first()) {
            Some(row) => Ok((row.get_at(0)?, row.get_at(1)?)),
            None => Ok((0, 0)),
        }
    }

    /// Whether a lookup of these times finds `limit` rows, or so many that a walk costs less.
    pub(crate) fn finds_backlog(
        &self,
        host: &impl Host,
        times: &Range,
        limit: u64,
    ) -> Result<bool, Error> {
        let size = explain::table_rows(host, self)?;
        let backlog = size.map_or(limit, |size| limit.min(size / BACKLOG_RATIO));
        let found = self.verdicts(host, &self.statements.count_lookup(times, backlog))?;
        Ok(found.rows() >= backlog)
    }

    /// Whether the table still allows a stored route.
    pub(crate) fn can_follow(&self, route: &Route) -> bool {
        let target = self.statements.target;
        match route.next().map(|range| &range.scope) {
            Some(Scope::Pages) => target.heap.is_some(),
            Some(Scope::Lookup(_)) => target.capacity.is_some(),
            _ => true,
        }
    }

    /// Whether a route follows locations, and so misses a row that an update moves.
    pub(crate) fn can_miss_rows(&self, route: &Route) -> bool {
        self.db.dialect == Dialect::Postgres
            && matches!(route.coverage, Coverage::Pages | Coverage::Lookup)
    }

    /// The route for the rows that this one has missed.
    pub(crate) fn route_again(&self, host: &impl Host, route: &Route) -> Result<Route, Error> {
        let target = self.statements.target;
        if route.coverage == Coverage::Lookup {
            return Ok(Route::by_lookup(&self.statements.expiry.old_ranges));
        }
        // The table has grown by those rows.
        match catalog::heap(host, self.db, &target.name)? {
            Some(heap) if target.time_index.is_none() => Ok(Route::by_page(&heap)),
            _ => self.route_by_index(host),
        }
    }

    /// Responds to a failed lookup or read of pages with smaller steps, or with another route.
    pub(crate) fn evade(
        &self,
        host: &impl Host,
        route: &Route,
        stride: Stride,
        error: Error,
    ) -> Result<Evasion, Error> {
        match (&route.coverage, error.kind, stride.after_timeout()) {
            (Coverage::Pages, ErrorKind::Timeout, Some(smaller)) => Ok(Evasion::Smaller(smaller)),
            _ => self.detour(host, route, error).map(Evasion::Restart),
        }
    }

    /// The route that replaces one which has failed. If none avoids the error, the walk by an index
    /// meets it again and fails the tick.
    pub(crate) fn detour(
        &self,
        host: &impl Host,
        route: &Route,
        error: Error,
    ) -> Result<Route, Error> {
        if error.is_temporary() && error.kind != ErrorKind::Timeout {
            return Err(error);
        }
        host.debug(&format!("reading the table in another way: {error}"));
        let planned = match route.coverage {
            Coverage::Pages => self.route_by_index(host),
            _ => self.route_in_steps(host),
        };
        // A timeout can leave the tick without time or a session.
        Ok(planned.unwrap_or_else(|_| self.open_ended_route()))
    }

    /// A type such as SQLite's `DATETIME` does not say whether it holds numbers.
    fn require_unit_for_numbers(&self, host: &impl Host) -> Result<(), Failure> {
        let target = self.statements.target;
        if target.column.kind != Kind::Mixed || !matches!(target.meaning, Meaning::Sqlite(_, None))
        {
            return Ok(());
        }
        let query = format!(
            "SELECT 1 FROM (SELECT {} AS time FROM {} NOT INDEXED LIMIT {SAMPLE_ROWS}) \
             WHERE time > 0 GROUP BY time > 0 HAVING typeof(max(time)) IN ('integer', 'real')",
            target.time.name, target.table
        );
        if self.db.query(host, &query, ())?.is_empty() {
            return Ok(());
        }
        let reason = format!("the column `{}` holds numbers", target.column.name);
        Err(Failure::Reject(expiry::unit_is_required(&reason)))
    }

    /// Counts the unreadable times that a route does not pass. Reading them all would defeat the
    /// index where zero stands for "never".
    pub(crate) fn kept_elsewhere(&self, host: &impl Host, route: &Route) -> Result<Kept, Error> {
        let (statements, mut kept) = (&self.statements, Kept::default());
        let expiry = &statements.expiry;
        let mut odd_ranges = &expiry.odd_ranges[..];
        match (&route.coverage, odd_ranges) {
            (Coverage::Table | Coverage::Pages, _) => return Ok(kept),
            // A partial index often leaves out the values that mean "never".
            (Coverage::Lookup, [never, others @ ..]) if !explain::is_cheap(host, self, never)? => {
                odd_ranges = others;
            }
            (Coverage::OldTimes | Coverage::Lookup, _) => {}
        }
        let odd = odd_ranges.iter().map(|range| (range, ODD_ROWS));
        // A lookup would test every recent row in search of malformed ones.
        let recent = (expiry.recent_range.iter()).filter(|_| route.coverage != Coverage::Lookup);
        let recent = recent.map(|range| (range, RECENT_ROWS));
        for (range, span) in odd.chain(recent) {
            let query = match route.coverage {
                Coverage::Lookup => statements.count_lookup(range, span),
                _ => statements.sample(range, span),
            };
            let census = self.verdicts(host, &query)?;
            let found = census.kept();
            kept += found;
            if census.rows() == span && found.unreadable.rows > 0 {
                kept.unreadable = kept.unreadable.or_more();
            }
        }
        Ok(kept)
    }
}
