//! Divides a table into windows. It only reads.

use std::ops::AddAssign;
use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, Value};
use aedile_plugin::{Failure, Host, TimestampMs};
use serde::{Deserialize, Serialize};

use crate::count::counts::{Count, Kept};
use crate::db::{Db, Statement};
use crate::delete::pace::MAX_SPAN;
use crate::read::range::{Range, Scope, Subset, Tuple};
use crate::read::route::Route;
use crate::read::statements::{Statements, Verdict};
use crate::table::target::{Target, Ties};

/// The start of a route's next range.
#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) range: Range,
    pub(crate) rest: Option<Range>,
    /// Present if a listing has covered it.
    pub(crate) listed: Option<Listed>,
}

/// What a listing has found in a window.
#[derive(Debug, Default)]
pub(crate) struct Listed {
    /// The locations or keys of the expired rows.
    pub(crate) expired: Vec<Tuple>,
    pub(crate) others: Census,
}

impl Window {
    /// The part of a range before `end`, or all of it.
    pub(crate) fn of(range: &Range, end: Option<Tuple>) -> Self {
        let (range, rest) = match end.map(|end| range.split(end)) {
            Some((first, rest)) => (first, Some(rest)),
            None => (range.clone(), None),
        };
        let listed = None;
        Self {
            range,
            rest,
            listed,
        }
    }

    /// The rows that a statement on the window reads.
    pub(crate) fn rows(&self) -> Subset<'_> {
        match &self.listed {
            Some(listed) => Subset::Listed(&listed.expired),
            None => Subset::Range(&self.range),
        }
    }
}

/// The result of looking for a window.
#[derive(Debug)]
pub(crate) enum Next {
    Window(Box<Window>),
    /// The route has ended, or its next range has been divided.
    NoWindow,
    /// No window would be bounded, so this route must pass the whole table instead.
    Restart(Route),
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
    pub(crate) fn of_expired(expired: u64) -> Self {
        Self {
            expired,
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, verdict: Verdict, rows: u64) {
        *match verdict {
            Verdict::Live => &mut self.live,
            Verdict::Expired => &mut self.expired,
            Verdict::Unreadable => &mut self.unreadable,
            Verdict::Protected => &mut self.protected,
            Verdict::Placeholder => &mut self.placeholders,
        } += rows;
    }

    pub(crate) fn rows(self) -> u64 {
        self.live + self.candidates()
    }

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

    /// Ends a window before `end`, or with its range. If that would not bound the window, it divides
    /// the range or returns another route.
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
            return Ok(Next::Window(Window::of(range, None).into()));
        };
        let target = self.statements.target;
        if range.scope == Scope::Times && target.key.is_some() && self.is_malformed(&end) {
            return Ok(Next::Restart(self.route_by_key(host)?));
        }
        let window = Window::of(range, Some(end));
        let tie = window
            .range
            .point()
            .and_then(|point| point.first())
            .cloned();
        let (Scope::Times, Some(time), Some(index)) =
            (&window.range.scope, tie, &target.time_index)
        else {
            return Ok(Next::Window(window.into()));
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
            Ok(Next::Restart(self.route_by_key(host)?))
        } else if index.ties == Ties::Inseparable {
            Ok(Next::Window(window.into()))
        } else {
            route.pass(window);
            route.insert(Range::all(Scope::Tie(time)));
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

    /// Counts those of the rows that are not live.
    pub(crate) fn census(&self, host: &impl Host, rows: Subset<'_>) -> Result<Census, Error> {
        self.verdicts(host, &self.statements.census(rows))
    }

    /// Reads verdicts with their counts.
    pub(crate) fn verdicts(&self, host: &impl Host, query: &Statement) -> Result<Census, Error> {
        let mut census = Census::default();
        for row in self.db.read(host, query)? {
            census.add(Verdict::of(row.get_at(0)?), row.get_at(1)?);
        }
        Ok(census)
    }
}
