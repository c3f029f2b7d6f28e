//! A live tick: deletes the expired rows of one window after another.

use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, ErrorKind};
use aedile_plugin::{Failure, Host, Report, Retry};

use crate::config::Config;
use crate::cursor::{Cursor, Precaution};
use crate::db::Db;
use crate::deadline::Deadline;
use crate::pace::{self, Search};
use crate::range::Range;
use crate::references::Reach;
use crate::report::{self, Count};
use crate::statements::Statements;
use crate::wait::wait;
use crate::walk::{Census, Route, Walker, Window};

/// How long a tick works. It is short because a corrected configuration waits for the tick's end.
const TICK_TIME: Duration = Duration::from_secs(2);

/// Why the database would not delete a window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Obstacle {
    Constraint,
    Lock,
}

impl Obstacle {
    /// `None` if the error is not about particular rows.
    fn of(error: &Error, dialect: Dialect) -> Option<Self> {
        /// What a trigger raises by default on PostgreSQL, and by convention on MySQL.
        const RAISED: [Option<&str>; 2] = [Some("P0001"), Some("45000")];
        match error.kind {
            ErrorKind::Constraint => Some(Self::Constraint),
            _ if RAISED.contains(&error.sqlstate.as_deref()) => Some(Self::Constraint),
            // SQLite locks the whole file.
            ErrorKind::Conflict if dialect != Dialect::Sqlite => Some(Self::Lock),
            _ => None,
        }
    }

    fn precaution(self) -> Precaution {
        match self {
            Self::Constraint => Precaution::Guards,
            Self::Lock => Precaution::ShortWaits,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Sweep<'a> {
    walker: Walker<'a>,
    rate_limit: Option<u64>,
    cursor: Cursor,
    /// The rows that this tick's committed transactions have deleted.
    deleted: u64,
}

impl<'a> Sweep<'a> {
    pub(crate) fn new(
        db: Db<'a>,
        config: &Config,
        statements: Statements<'a>,
        mut cursor: Cursor,
    ) -> Self {
        cursor.pace = cursor.pace.within(statements.target.batch_size);
        Self {
            walker: Walker { db, statements },
            rate_limit: config.rate_limit,
            cursor,
            deleted: 0,
        }
    }

    pub(crate) fn tick(mut self, host: &mut impl Host) -> Result<Report, Failure> {
        let table = &self.walker.statements.target.name;
        let mut route = self.prepare(host)?;
        let (first_route, first_pace) = (route.clone(), self.cursor.pace);
        let result = self.work(host, &mut route);
        // A smaller window may succeed where one has timed out.
        let has_advanced =
            route != first_route || self.deleted > 0 || self.cursor.pace < first_pace;
        if self.deleted > 0 {
            host.count("deleted_rows", self.deleted);
        }
        match result {
            Ok(()) if route.next().is_none() => {
                Cursor::clear(host);
                let kept = self.cursor.kept.publish(host, table);
                return Ok(report::finished(table, self.deleted, kept));
            }
            Ok(()) => {}
            Err(failure) if !has_advanced => {
                if matches!(failure, Failure::Reject(_)) {
                    // The cursor itself may be the cause.
                    Cursor::clear(host);
                }
                return Err(failure);
            }
            // A failure would lose this tick's count and position. If it persists, a later tick
            // meets it without advancing.
            Err(Failure::Reject(reason) | Failure::Retry(Retry { reason, .. })) => {
                host.warn(&format!("stopped early: {reason}"));
            }
        }
        self.cursor.route = Some(route);
        self.cursor.save(host)?;
        Ok(report::unfinished(table, self.deleted))
    }

    /// Sets up the session, and returns the rest of the run's route.
    fn prepare(&mut self, host: &mut impl Host) -> Result<Route, Failure> {
        if self.walker.statements.target.needs_utc_session {
            self.walker.db.set(host, "time_zone = '+00:00'")?;
        }
        for precaution in self.cursor.precautions.clone() {
            self.apply(host, precaution)?;
        }
        match self.cursor.route.take() {
            Some(route) => Ok(route),
            None => self.walker.route(host),
        }
    }

    fn work(&mut self, host: &mut impl Host, route: &mut Route) -> Result<(), Failure> {
        let deadline = Deadline::after(host, TICK_TIME);
        while let Some(range) = route.next().cloned() {
            let (left, deleted, pace) = (host.wall_left(), self.deleted, self.cursor.pace);
            let result = self.step(host, route, &range);
            let spent = left.saturating_sub(host.wall_left());
            if let Some(smaller) = pace.after_taking(spent) {
                self.cursor.pace = smaller;
            }
            result?;
            if let Some(rate_limit) = self.rate_limit {
                let pause = pace::pause(self.deleted - deleted, spent, rate_limit);
                wait(host, self.walker.db, pause)?;
            }
            if route.next().is_some() && deadline.has_passed(host) {
                return Ok(());
            }
        }
        self.cursor.kept.unreadable += self.walker.unreadable_elsewhere(host, route)?;
        Ok(())
    }

    /// Passes a window at the start of `range`, or changes how the next step looks for one.
    fn step(
        &mut self,
        host: &mut impl Host,
        route: &mut Route,
        range: &Range,
    ) -> Result<(), Failure> {
        let (walker, pace) = (&self.walker, self.cursor.pace);
        if pace.search() == Search::Dense {
            let query = (walker.statements).candidate_after(range, pace.limit(), pace.span());
            if let end @ Some(_) = walker.position(host, &query)? {
                return match walker.window(host, route, end)? {
                    Some(window) => self.clear(host, route, window, pace.limit()),
                    None => Ok(()),
                };
            }
        }
        let end = walker.position(host, &walker.statements.position_after(range, pace.span()))?;
        let Some(window) = walker.window(host, route, end)? else {
            return Ok(());
        };
        let census = walker.census(host, &window.range)?;
        self.cursor.pace = pace.after_counting(census.expired);
        if census.expired == 0 {
            self.keep(census, Obstacle::Constraint);
            route.pass(window);
        } else if census.expired <= pace.limit() || window.range.point().is_some() {
            let rows = census.expired + census.protected + census.unreadable;
            self.clear(host, route, window, rows)?;
        }
        Ok(())
    }

    /// Deletes from a window that has this many rows that are not live, and passes it unless a
    /// smaller or more careful attempt could do better.
    fn clear(
        &mut self,
        host: &mut impl Host,
        route: &mut Route,
        window: Window,
        rows: u64,
    ) -> Result<(), Failure> {
        let (pace, target) = (self.cursor.pace, self.walker.statements.target);
        // An expired row that outlasts a successful delete is protected by a trigger or a policy.
        let (deleted, obstacle) = match self.delete(host, &window.range) {
            // The window was full of rows that stay, and counting passes those faster.
            Ok(0) if pace.search() == Search::Dense => {
                self.cursor.pace = pace.after_counting(0);
                (0, Obstacle::Constraint)
            }
            Ok(deleted) => {
                self.cursor.pace = pace.after_success(target.batch_size);
                (deleted, Obstacle::Constraint)
            }
            Err(error) => match self.adapt(host, error, rows)? {
                Next::Retry => return Ok(()),
                Next::Skip(obstacle) => (0, obstacle),
            },
        };
        self.deleted += deleted;
        if deleted < rows {
            let census = self.walker.census(host, &window.range)?;
            self.keep(census, obstacle);
        }
        route.pass(window);
        Ok(())
    }

    /// Responds to the failed delete of a window with this many rows.
    fn adapt(&mut self, host: &mut impl Host, error: Error, rows: u64) -> Result<Next, Error> {
        let Some(obstacle) = Obstacle::of(&error, self.walker.db.dialect) else {
            return Err(error);
        };
        let precaution = obstacle.precaution();
        if !self.cursor.precautions.contains(&precaution) {
            host.info(&format!("some rows cannot be deleted: {error}"));
            self.apply(host, precaution)?;
            self.cursor.precautions.push(precaution);
            return Ok(Next::Retry);
        }
        if let Some(smaller) = self.cursor.pace.after_failure(rows) {
            self.cursor.pace = smaller;
            return Ok(Next::Retry);
        }
        if obstacle == Obstacle::Lock {
            // If the whole table is locked, this fails the tick rather than skip every row.
            let Walker { db, statements } = &self.walker;
            db.write(host, &statements.delete_nothing())?;
        }
        Ok(Next::Skip(obstacle))
    }

    fn apply(&mut self, host: &mut impl Host, precaution: Precaution) -> Result<(), Error> {
        let Walker { db, statements } = &mut self.walker;
        match (precaution, db.dialect) {
            (Precaution::Guards, _) => {
                let reach = Reach::explore(host, *db, &statements.target.name)?;
                let guards = reach.guards(host, *db, statements)?;
                guards.into_iter().try_for_each(|key| statements.guard(key))
            }
            // MySQL raises this to a second, or refuses it.
            (Precaution::ShortWaits, Dialect::Mysql) => {
                match db.set(host, "innodb_lock_wait_timeout = 0") {
                    Err(error) if error.is_temporary() => Err(error),
                    _ => Ok(()),
                }
            }
            (Precaution::ShortWaits, _) => Ok(()),
        }
    }

    fn delete(&self, host: &mut impl Host, window: &Range) -> Result<u64, Error> {
        let Walker { db, statements } = &self.walker;
        let statement = match statements.listed_key() {
            Some(key) => {
                let keys = db.read(host, &statements.expired_keys(key, window))?;
                if keys.is_empty() {
                    return Ok(0);
                }
                statements.delete_keys(key, &keys)
            }
            None => statements.delete_window(window),
        };
        let is_impatient = self.cursor.precautions.contains(&Precaution::ShortWaits);
        if is_impatient && db.dialect == Dialect::Postgres {
            // A pooler allows no setting for the session.
            return db.handle.transaction(host, |transaction| {
                transaction.execute("SET LOCAL lock_timeout = '50ms'", ())?;
                transaction.execute(&statement.text, &statement.parameters)
            });
        }
        db.write(host, &statement)
    }

    /// Counts the rows that remain in a window. Any expired ones have met the obstacle.
    fn keep(&mut self, census: Census, obstacle: Obstacle) {
        let kept = &mut self.cursor.kept;
        kept.unreadable += Count::exactly(census.unreadable);
        kept.protected += Count::exactly(census.protected);
        match obstacle {
            Obstacle::Constraint => kept.protected += Count::exactly(census.expired),
            Obstacle::Lock => kept.locked += Count::exactly(census.expired),
        }
    }
}

/// What happens to a window whose delete has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Retry,
    Skip(Obstacle),
}
