//! Divides a table into windows. It only reads.

use std::ops::Bound::Included;

use aedile_plugin::sql::{Dialect, Error, Value};
use aedile_plugin::{Failure, Host};
use serde::{Deserialize, Serialize};

use crate::catalog::Kind;
use crate::db::{Db, Statement};
use crate::expiry::{self, Meaning};
use crate::pace::MAX_SPAN;
use crate::range::{Range, Scope, Tuple};
use crate::report::Count;
use crate::statements::{Statements, Verdict};
use crate::target::Ties;

/// The most rows that a run reads from each part of an index that holds only unreadable times.
const ODD_ROWS: u64 = 10_000;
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
    OldTimes,
}

impl Route {
    pub(crate) fn next(&self) -> Option<&Range> {
        self.ranges.last()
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

/// The number of rows with each verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Census {
    pub(crate) expired: u64,
    pub(crate) unreadable: u64,
    pub(crate) protected: u64,
}

#[derive(Debug)]
pub(crate) struct Walker<'a> {
    pub(crate) db: Db<'a>,
    pub(crate) statements: Statements<'a>,
}

impl Walker<'_> {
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

    /// It ends at the present last key, so that new rows cannot prolong the run.
    fn route_by_key(&self, host: &impl Host) -> Result<Route, Error> {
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
    ) -> Result<Option<Window>, Failure> {
        let Some(range) = route.next() else {
            return Ok(None);
        };
        let Some(end) = end else {
            let range = range.clone();
            return Ok(Some(Window { range, rest: None }));
        };
        let target = self.statements.target;
        if range.scope == Scope::Times && target.key.is_some() && self.is_malformed(&end) {
            *route = self.route_by_key(host)?;
            return Ok(None);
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
            return Ok(Some(window));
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
        } else if index.ties == Ties::Inseparable {
            return Ok(Some(window));
        } else {
            route.pass(window);
            route.ranges.push(Range::all(Scope::Tie(time)));
        }
        Ok(None)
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

    pub(crate) fn census(&self, host: &impl Host, window: &Range) -> Result<Census, Error> {
        let mut census = Census::default();
        for row in self.db.read(host, &self.statements.census(window))? {
            let (verdict, count): (i64, u64) = (row.get_at(0)?, row.get_at(1)?);
            match verdict {
                _ if verdict == Verdict::Expired as i64 => census.expired = count,
                _ if verdict == Verdict::Unreadable as i64 => census.unreadable = count,
                _ if verdict == Verdict::Protected as i64 => census.protected = count,
                _ => {}
            }
        }
        Ok(census)
    }

    /// Counts the unreadable times that a walk by time does not pass. Reading them all would defeat
    /// the index where zero stands for "never".
    pub(crate) fn unreadable_elsewhere(
        &self,
        host: &impl Host,
        route: &Route,
    ) -> Result<Count, Error> {
        let mut total = Count::default();
        if route.coverage == Coverage::Table {
            return Ok(total);
        }
        for range in &self.statements.expiry.odd_ranges {
            let query = self.statements.sample(range, ODD_ROWS);
            for row in self.db.read(host, &query)? {
                let (scanned, unreadable): (u64, u64) = (row.get_at(0)?, row.get_at(1)?);
                total += Count::exactly(unreadable);
                if scanned == ODD_ROWS {
                    total = total.or_more();
                }
            }
        }
        Ok(total)
    }
}
