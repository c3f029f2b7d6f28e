//! Deletes the expired rows of one window after another.

use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, ErrorKind};
use aedile_plugin::{Failure, Host};
use aedile_turns::{SLEEP, Stopwatch, Turns};

use crate::batch::{Batch, Setback};
use crate::budget::Budget;
use crate::counts::{Count, Kept};
use crate::cursor::{Cursor, Precaution};
use crate::guards::{Guards, Selection};
use crate::obstacle::Obstacle;
use crate::pace::{self, Aim, MAX_SPAN, Search};
use crate::range::{Range, Tuple};
use crate::references::Reach;
use crate::row_security::Watch;
use crate::wait::wait;
use crate::walk::{Census, Next, Walker, Window};

/// How long a transaction should take on a server.
const BATCH_TIME: Duration = Duration::from_millis(250);
/// The same on SQLite, where it locks the whole file.
const SQLITE_BATCH_TIME: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(crate) struct Sweep<'a> {
    pub(crate) walker: Walker<'a>,
    pub(crate) cursor: Cursor,
    /// Present if the job has `max-delete`.
    pub(crate) budget: Option<Budget>,
    pub(crate) rate_limit: Option<u64>,
    pub(crate) watch: Option<&'a Watch<'a>>,
    pub(crate) turns: Turns,
    /// These two are read when they are first needed.
    pub(crate) reach: Option<Reach>,
    pub(crate) guards: Option<Guards>,
}

impl Sweep<'_> {
    /// Restores the precautions of earlier ticks.
    pub(crate) fn prepare(&mut self, host: &mut impl Host) -> Result<(), Error> {
        let precautions = self.cursor.precautions.clone();
        (precautions.into_iter()).try_for_each(|precaution| self.apply(host, precaution))
    }

    fn guards(&mut self, host: &impl Host) -> Result<&Guards, Error> {
        let guards = match self.guards.take() {
            Some(guards) => guards,
            None => {
                let reach = reach(&mut self.reach, host, &self.walker)?;
                Guards::new(host, &self.walker, reach)?
            }
        };
        Ok(self.guards.insert(guards))
    }

    /// Leaves out the rows that a survey has not counted, even if the database would delete them.
    pub(crate) fn spare_uncounted(&mut self, host: &impl Host) -> Result<(), Error> {
        let walker = self.walker.clone();
        self.walker = self.guards(host)?.for_counting(walker, Selection::Indexed);
        Ok(())
    }

    /// Passes a window, or changes how the next step looks for one.
    pub(crate) fn step(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        let Some(range) = self.cursor.route.next().cloned() else {
            return Ok(());
        };
        self.cursor.pace = self.cursor.pace.within(self.aim().rows);
        let (deleted, pace) = (self.cursor.deleted, self.cursor.pace);
        let stopwatch = Stopwatch::start(host);
        let result = match self.cursor.faults.due_skip(self.cursor.owner) {
            Some(rows) => self.skip(host, &range, rows).map(|()| None),
            None => self.search(host, &range),
        };
        let spent = stopwatch.elapsed(host);
        if let Some(smaller) = pace.after_taking(spent)
            && smaller.is_smaller_than(self.cursor.pace)
        {
            self.cursor.pace = smaller;
        }
        let write_time = result?;
        if self.cursor.route.next().is_none()
            && !self.cursor.is_exhausted
            && let Some(place) = self.cursor.faults.end_pass()
        {
            (self.cursor.route, self.cursor.kept) = place;
        }
        if let Some(rate_limit) = self.rate_limit {
            let pause = pace::pause(self.cursor.deleted - deleted, spent, rate_limit);
            wait(host, self.walker.db, pause)?;
        }
        write_time.map_or(Ok(()), |time| self.rest(host, time))
    }

    fn aim(&self) -> Aim {
        let left = self.budget.as_ref().and_then(Budget::left);
        let batch_size = self.walker.statements.target.batch_size;
        Aim {
            rows: left.map_or(batch_size, |left| left.min(batch_size)),
            time: match self.walker.db.dialect {
                Dialect::Sqlite => SQLITE_BATCH_TIME,
                _ => BATCH_TIME,
            },
        }
    }

    /// Leaves SQLite's write lock to the application after a write that took this long.
    fn rest(&self, host: &impl Host, write_time: Duration) -> Result<(), Failure> {
        if self.walker.db.dialect == Dialect::Sqlite && self.cursor.route.next().is_some() {
            let rest = self.turns.rest_after(host, write_time);
            self.walker.db.query(host, SLEEP, [rest.as_secs_f64()])?;
        }
        Ok(())
    }

    /// Looks for a batch at the start of `range`. If it tries one, it returns the time of that.
    fn search(&mut self, host: &mut impl Host, range: &Range) -> Result<Option<Duration>, Failure> {
        let (statements, pace) = (&self.walker.statements, self.cursor.pace);
        if pace.search() == Search::Dense {
            let query = statements.candidate_after(range, pace.limit(), pace.span());
            if let end @ Some(_) = self.walker.position(host, &query)? {
                let window = self.window(host, end)?;
                let clear = |window| self.clear(host, window, pace.limit(), pace.limit());
                return window.map(clear).transpose();
            }
        }
        let end = (self.walker).position(host, &statements.position_after(range, pace.span()))?;
        let Some(window) = self.window(host, end)? else {
            return Ok(None);
        };
        let stopwatch = Stopwatch::start(host);
        let census = self.walker.census(host, &window.range)?;
        self.cursor.pace = pace.after_counting(census.expired, stopwatch.elapsed(host));
        if census.expired == 0 {
            self.pass(window, census, Obstacle::Protection);
        } else if census.expired <= pace.limit() || window.range.point().is_some() {
            return (self.clear(host, window, census.candidates(), census.expired)).map(Some);
        }
        Ok(None)
    }

    fn window(&mut self, host: &impl Host, end: Option<Tuple>) -> Result<Option<Window>, Failure> {
        match self.walker.window(host, &mut self.cursor.route, end)? {
            Next::Window(window) => return Ok(Some(window)),
            Next::Restarted => self.cursor.kept = Kept::default(),
            Next::NoWindow => {}
        }
        Ok(None)
    }

    /// Passes up to this many rows that are not live, but not the last that it can see.
    fn skip(&mut self, host: &impl Host, range: &Range, rows: u64) -> Result<(), Failure> {
        let statements = &self.walker.statements;
        let mut end = None;
        let halves = std::iter::successors(Some(rows), |rows| Some(rows / 2));
        for rows in halves.take_while(|&rows| rows > 0) {
            end =
                (self.walker).position(host, &statements.candidate_after(range, rows, MAX_SPAN))?;
            if end.is_some() {
                break;
            }
        }
        if end.is_none() {
            self.cursor.faults.skipped(None);
            return Ok(());
        }
        if let Some(window) = self.window(host, end)? {
            let census = self.walker.census(host, &window.range)?;
            let from = (self.cursor.route.clone(), self.cursor.kept);
            self.cursor.faults.skipped(Some(from));
            self.pass(window, census, Obstacle::Fault);
        }
        Ok(())
    }

    /// Deletes from a window with this many rows that are not live, of which up to `expired` can go.
    /// It passes the window unless a smaller or more careful attempt could do better, and returns
    /// the time of the write.
    fn clear(
        &mut self,
        host: &mut impl Host,
        window: Window,
        candidates: u64,
        expired: u64,
    ) -> Result<Duration, Failure> {
        let (pace, aim) = (self.cursor.pace, self.aim());
        let budget = self.budget.as_mut();
        let batch = Batch {
            window: &window.range,
            max_rows: budget
                .map(|budget| budget.reserve(host, expired))
                .transpose()?,
            is_divisible: pace.after_failure(expired).is_some(),
            is_impatient: self.cursor.precautions.contains(&Precaution::ShortWaits),
            watch: self.watch,
        };
        let stopwatch = Stopwatch::start(host);
        let result = batch.delete(host, &self.walker);
        let time = stopwatch.elapsed(host);
        self.account(&result, batch.max_rows);

        let deleted = match result {
            Ok(deleted) => deleted,
            Err(setback) => {
                if let Some(obstacle) = self.recover(host, setback, expired)? {
                    let census = self.walker.census(host, &window.range)?;
                    self.pass(window, census, obstacle);
                }
                return Ok(time);
            }
        };
        self.cursor.pace = pace.after_deleting(expired, time, aim);
        if deleted == 0 && pace.search() == Search::Dense {
            // The window was full of rows that stay, and counting passes those faster.
            self.cursor.pace = self.cursor.pace.sparse();
        }
        if deleted > 0
            && let Some(skipped) = self.cursor.faults.end_streak()
        {
            (self.cursor.route, self.cursor.kept) = skipped;
        } else if deleted < candidates {
            // An expired row that outlasts a successful delete is protected by a trigger or a policy.
            let census = self.walker.census(host, &window.range)?;
            self.pass(window, census, Obstacle::Protection);
        } else {
            self.cursor.route.pass(window);
        }
        Ok(time)
    }

    /// Counts what a batch has deleted. If that is unknown, the budget loses all that it could have.
    fn account(&mut self, result: &Result<u64, Setback>, max_rows: Option<u64>) {
        let (deleted, spent) = match result {
            Ok(deleted) => (*deleted, *deleted),
            Err(Setback::Refused(error)) if error.kind == ErrorKind::OutcomeUnknown => {
                (0, max_rows.unwrap_or_default())
            }
            Err(_) => (0, 0),
        };
        self.cursor.deleted += deleted;
        if let Some(budget) = &mut self.budget {
            budget.spend(spent);
        }
    }

    /// Responds to a failed batch of this many rows. Returns its obstacle if its window is to be
    /// passed, and `None` if the next step can do better.
    fn recover(
        &mut self,
        host: &mut impl Host,
        setback: Setback,
        rows: u64,
    ) -> Result<Option<Obstacle>, Failure> {
        match (setback, &mut self.budget) {
            (Setback::Refused(error), _) => return Ok(self.adapt(host, error, rows)?),
            (Setback::Fatal(failure), _) => return Err(failure),
            (Setback::TooSlow, _) => self.cursor.pace = self.cursor.pace.row_by_row(),
            (Setback::TooLarge(rows), Some(budget)) if Some(rows) <= budget.left() => {
                budget.reserve(host, rows)?;
            }
            (Setback::TooLarge(_), _) => {
                self.cursor.route.abandon();
                self.cursor.is_exhausted = true;
            }
        }
        Ok(None)
    }

    fn adapt(
        &mut self,
        host: &mut impl Host,
        error: Error,
        rows: u64,
    ) -> Result<Option<Obstacle>, Error> {
        let dialect = self.walker.db.dialect;
        let (known, walker) = (&mut self.reach, &self.walker);
        let Some(obstacle) = Obstacle::of(&error, dialect, || reach(known, host, walker))? else {
            return Err(error);
        };
        let precaution = match obstacle {
            Obstacle::Protection => Some(Precaution::Guards),
            Obstacle::Lock => Some(Precaution::ShortWaits),
            Obstacle::Fault => None,
        };
        if let Some(precaution) = precaution.filter(|new| !self.cursor.precautions.contains(new)) {
            host.info(&format!("some rows cannot be deleted: {error}"));
            self.apply(host, precaution)?;
            self.cursor.precautions.push(precaution);
            return Ok(None);
        }
        if let Some(smaller) = self.cursor.pace.after_failure(rows) {
            self.cursor.pace = smaller;
            return Ok(None);
        }
        if obstacle != Obstacle::Protection {
            // If the cause is the whole table, this fails the tick rather than skip every row.
            let Walker { db, statements } = &self.walker;
            db.write(host, &statements.delete_nothing())?;
        }
        if obstacle == Obstacle::Fault {
            self.cursor.faults.record(&error);
            self.cursor.pace = self.cursor.pace.row_by_row();
        }
        Ok(Some(obstacle))
    }

    fn apply(&mut self, host: &mut impl Host, precaution: Precaution) -> Result<(), Error> {
        match (precaution, self.walker.db.dialect) {
            (Precaution::Guards, _) => {
                self.walker.statements.guards = self.guards(host)?.for_deleting();
                Ok(())
            }
            // MySQL raises this to a second, or refuses it.
            (Precaution::ShortWaits, Dialect::Mysql) => {
                match self.walker.db.set(host, "innodb_lock_wait_timeout = 0") {
                    Err(error) if error.is_temporary() => Err(error),
                    _ => Ok(()),
                }
            }
            (Precaution::ShortWaits, _) => Ok(()),
        }
    }

    /// Moves past a window, and counts the rows that remain. Any expired ones have met the obstacle.
    fn pass(&mut self, window: Window, census: Census, obstacle: Obstacle) {
        let kept = &mut self.cursor.kept;
        *kept += census.kept();
        let count = match obstacle {
            Obstacle::Protection => &mut kept.protected,
            Obstacle::Lock => &mut kept.locked,
            Obstacle::Fault => &mut kept.faulty,
        };
        *count += Count::exactly(census.expired);
        self.cursor.route.pass(window);
    }
}

fn reach<'a>(
    known: &'a mut Option<Reach>,
    host: &impl Host,
    walker: &Walker<'_>,
) -> Result<&'a Reach, Error> {
    match known {
        Some(reach) => Ok(reach),
        None => {
            let table = &walker.statements.target.name;
            Ok(known.insert(Reach::explore(host, walker.db, table)?))
        }
    }
}
