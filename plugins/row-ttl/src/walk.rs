//! Divides a table into windows. It only reads.

use std::ops::AddAssign;
use std::ops::Bound::{Included, Unbounded};
use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, Value};
use aedile_plugin::{Failure, Host, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::catalog::Kind;
use crate::counts::{Count, Kept};
use crate::db::{Db, Statement};
use crate::expiry::{self, Meaning};
use crate::pace::MAX_SPAN;
use crate::range::{Range, Scope, Tuple};
use crate::statements::{Statements, Verdict};
use crate::target::{Target, Ties};

/// The most rows that a run reads from each part of an index that holds only unreadable times.
const ODD_ROWS: u64 = 10_000;
/// The same for the part with recent times.
const RECENT_ROWS: u64 = 100;
/// The rows that show whether a SQLite column holds numbers.
const SAMPLE_ROWS: u64 = 1000;

/// The ranges that a run has yet to visit. The last is next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Route {
    ranges: Vec<Range>,
    coverage: Coverage,
}

/// Which rows a route passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Coverage {
    Table,
    /// Only a part of the index on the time.
    OldTimes,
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
}

/// The start of a route's next range.
#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) range: Range,
    rest: Option<Range>,
}

/// The result of looking for a window.
#[derive(Debug)]
pub(crate) enum Next {
    Window(Window),
    /// The route has ended, or its next range has been divided.
    NoWindow,
    /// The route starts again and passes the whole table, so earlier counts are void.
    Restarted,
}

/// The number of rows with each verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Census {
    live: u64,
    pub(crate) expired: u64,
    unreadable: u64,
    protected: u64,
    placeholders: u64,
}

impl Census {
    /// The rows that are not live.
    pub(crate) fn candidates(self) -> u64 {
        self.expired + self.unreadable + self.protected + self.placeholders
    }

    /// Those of them that have not expired, or that a guard protects.
    pub(crate) fn kept(self) -> Kept {
        Kept {
            protected: Count::exactly(self.protected),
            unreadable: Count::exactly(self.unreadable),
            placeholders: Count::exactly(self.placeholders),
            ..Kept::default()
        }
    }
}

impl AddAssign for Census {
    fn add_assign(&mut self, other: Self) {
        self.live += other.live;
        self.expired += other.expired;
        self.unreadable += other.unreadable;
        self.protected += other.protected;
        self.placeholders += other.placeholders;
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Walker<'a> {
    pub(crate) db: Db<'a>,
    pub(crate) statements: Statements<'a>,
}

impl<'a> Walker<'a> {
    /// For the rows that have reached an age at this time.
    pub(crate) fn new(
        db: Db<'a>,
        target: &'a Target,
        now: TimestampMs,
        age: Duration,
    ) -> Result<Self, Failure> {
        let statements = Statements::new(target, now, age).map_err(Failure::Reject)?;
        Ok(Self { db, statements })
    }

    /// Plans a run.
    pub(crate) fn route(&self, host: &impl Host) -> Result<Route, Failure> {
        self.require_unit_for_numbers(host)?;
        Ok(match self.statements.target.time_index {
            Some(_) => Route {
                ranges: self.statements.expiry.old_ranges.clone(),
                coverage: Coverage::OldTimes,
            },
            None => self.route_by_key(host)?,
        })
    }

    /// Passes all readable times, by their index if there is one.
    pub(crate) fn route_over_times(&self, host: &impl Host) -> Result<Route, Error> {
        if self.statements.target.time_index.is_none() {
            return self.route_by_key(host);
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
            ranges: Vec::from_iter(last.map(up_to)),
            coverage: Coverage::Table,
        })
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

    /// The position that a query returns, if any.
    pub(crate) fn position(
        &self,
        host: &impl Host,
        query: &Statement,
    ) -> Result<Option<Tuple>, Error> {
        let exact = |value: &Value| match (value, self.db.dialect) {
            // As text it gets the column's type, which may have less precision.
            (Value::Real(real), Dialect::Postgres) => Value::Text(real.to_string()),
            _ => value.clone(),
        };
        let rows = self.db.read(host, query)?;
        Ok(rows
            .first()
            .map(|row| row.values().iter().map(exact).collect()))
    }

    /// Ends a window before `end`, or with its range. If that would not bound the window, it changes
    /// the route instead.
    pub(crate) fn window(
        &self,
        host: &impl Host,
        route: &mut Route,
        end: Option<Tuple>,
    ) -> Result<Next, Failure> {
        let Some(range) = route.next() else {
            return Ok(Next::NoWindow);
        };
        let Some(end) = end else {
            let range = range.clone();
            return Ok(Next::Window(Window { range, rest: None }));
        };
        let target = self.statements.target;
        if range.scope == Scope::Times && target.key.is_some() && self.is_malformed(&end) {
            *route = self.route_by_key(host)?;
            return Ok(Next::Restarted);
        }
        let (range, rest) = range.split(end);
        let window = Window {
            range,
            rest: Some(rest),
        };
        let tie = window
            .range
            .point()
            .and_then(|point| point.first())
            .cloned();
        let (Scope::Times, Some(time), Some(index)) =
            (&window.range.scope, tie, &target.time_index)
        else {
            return Ok(Next::Window(window));
        };
        if index.ties != Ties::Indexed && self.is_crowded(host, &window.range)? {
            if target.key.is_none() {
                return Err(Failure::Reject(format!(
                    "`table`: over {MAX_SPAN} rows of `{}` have the same time, and nothing tells \
                     them apart; add a primary key",
                    target.name
                )));
            }
            // One pass over the table is cheaper than sorting these rows for every batch.
            *route = self.route_by_key(host)?;
            Ok(Next::Restarted)
        } else if index.ties == Ties::Inseparable {
            Ok(Next::Window(window))
        } else {
            route.pass(window);
            route.ranges.push(Range::all(Scope::Tie(time)));
            Ok(Next::NoWindow)
        }
    }

    /// Whether a time would have another place in the order as a parameter: a date such as MySQL's
    /// 2020-00-00, or text that is not UTF-8.
    fn is_malformed(&self, time: &Tuple) -> bool {
        matches!(
            (self.db.dialect, &time[..]),
            (Dialect::Mysql, [Value::Text(_)]) | (_, [Value::Bytes(_)])
        )
    }

    fn is_crowded(&self, host: &impl Host, tie: &Range) -> Result<bool, Error> {
        let query = self.statements.position_after(tie, MAX_SPAN);
        Ok(self.position(host, &query)?.is_some())
    }

    /// Counts a window's rows that are not live.
    pub(crate) fn census(&self, host: &impl Host, window: &Range) -> Result<Census, Error> {
        self.verdicts(host, &self.statements.census(window))
    }

    fn verdicts(&self, host: &impl Host, query: &Statement) -> Result<Census, Error> {
        let mut census = Census::default();
        for row in self.db.read(host, query)? {
            let (verdict, count): (i64, u64) = (row.get_at(0)?, row.get_at(1)?);
            match verdict {
                _ if verdict == Verdict::Expired as i64 => census.expired = count,
                _ if verdict == Verdict::Unreadable as i64 => census.unreadable = count,
                _ if verdict == Verdict::Protected as i64 => census.protected = count,
                _ if verdict == Verdict::Placeholder as i64 => census.placeholders = count,
                _ => census.live = count,
            }
        }
        Ok(census)
    }

    /// Counts the unreadable times that a walk by time does not pass. Reading them all would defeat
    /// the index where zero stands for "never".
    pub(crate) fn kept_elsewhere(&self, host: &impl Host, route: &Route) -> Result<Kept, Error> {
        let mut kept = Kept::default();
        if route.coverage == Coverage::Table {
            return Ok(kept);
        }
        let expiry = &self.statements.expiry;
        let odd = expiry.odd_ranges.iter().map(|range| (range, ODD_ROWS));
        let recent = expiry.recent_range.iter().map(|range| (range, RECENT_ROWS));
        for (range, span) in odd.chain(recent) {
            let census = self.verdicts(host, &self.statements.sample(range, span))?;
            let is_cut_short = census.live + census.candidates() == span;
            kept += census.kept();
            if is_cut_short && census.unreadable > 0 {
                kept.unreadable = kept.unreadable.or_more();
            }
        }
        Ok(kept)
    }
}
