//! Deletes the expired rows of one window after another. `search` finds the windows.

mod search;

use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error, ErrorKind};
use aedile_plugin::{Failure, Host};
use aedile_turns::{SLEEP, Stopwatch, Turns};

use crate::Setup;
use crate::count::counts::{Count, Deleted, Kept};
use crate::delete::batch::{Batch, Safeguards};
use crate::delete::listing::Listing;
use crate::delete::obstacle::{Obstacle, Setback};
use crate::delete::pace::{Aim, Search};
use crate::delete::wait::wait;
use crate::delete::{batch, pace, slow};
use crate::limits::budget::Budget;
use crate::progress::cursor::{Cursor, Pass, Precaution};
use crate::protect::guards::Strictness;
use crate::protect::protection::Protection;
use crate::read::pages;
use crate::read::route::Route;
use crate::read::walk::{Census, Walker, Window};

/// How long a transaction should take on a server.
const BATCH_TIME: Duration = Duration::from_millis(250);
/// The same on SQLite, where it locks the whole file.
const SQLITE_BATCH_TIME: Duration = Duration::from_millis(50);
/// After these, a run whose deletes keep moving rows walks an index, which misses none.
const MAX_PASSES_BY_LOCATION: u32 = 4;
/// After these, a run leaves the upper levels of very deep cascades to the next.
const MAX_PASSES: u32 = 100;

#[derive(Debug)]
pub(crate) struct Sweep<'a> {
    pub(crate) walker: Walker<'a>,
    pub(crate) cursor: Cursor,
    /// Present if a limit binds the run.
    pub(crate) budget: Option<Budget>,
    pub(crate) setup: Setup<'a>,
    pub(crate) turns: Turns,
    /// The time that this tick had at its start.
    pub(crate) wall: Duration,
    /// These two are read when they are first needed, which an idle run never does.
    pub(crate) protection: Option<Protection>,
    pub(crate) safeguards: Option<Safeguards<'a>>,
    /// What this tick has listed and not yet passed.
    pub(crate) listing: Option<Listing>,
}

impl<'a> Sweep<'a> {
    /// Restores the precautions of earlier ticks, and replaces a route that has become impossible.
    pub(crate) fn prepare(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        if !self.walker.can_follow(&self.cursor.route) {
            self.restart(self.walker.route_by_index(host)?);
        }
        if self.budget.is_some() || !self.cursor.precautions.is_empty() {
            self.protect(host)?;
        }
        let precautions = self.cursor.precautions.clone();
        (precautions.into_iter()).try_for_each(|precaution| self.apply(host, precaution))?;
        Ok(())
    }

    /// Passes the table again, so earlier counts of kept rows are void.
    fn restart(&mut self, route: Route) {
        (self.cursor.route, self.cursor.kept) = (route, Kept::default());
        self.listing = None;
    }

    /// Leaves out the rows that a count calls protected, even if the database would delete them.
    /// Returns whether that outdates what has been found so far.
    fn protect(&mut self, host: &impl Host) -> Result<bool, Failure> {
        if self.protection.is_some() {
            return Ok(false);
        }
        let protection = Protection::read(host, &self.walker, self.setup)?;
        let has_guards = !protection.guards.is_empty();
        self.protection = Some(protection);
        if has_guards {
            self.guard(Strictness::Lasting);
        }
        Ok(has_guards)
    }

    fn guard(&mut self, strictness: Strictness) {
        if let Some(Protection { guards, .. }) = &self.protection {
            guards.bind(&mut self.walker.statements, strictness);
            self.listing = None;
        }
    }

    /// Passes a window, or changes how the next step looks for one.
    pub(crate) fn step(&mut self, host: &mut impl Host) -> Result<(), Failure> {
        let Some(range) = self.cursor.route.next().cloned() else {
            return Ok(());
        };
        self.cursor.pace = self.cursor.pace.within(self.aim().rows);
        self.listing = (self.listing.take()).and_then(|listing| listing.resume(&range));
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
        if self.cursor.route.next().is_none() && !self.cursor.is_exhausted {
            self.end_pass(host)?;
        }
        if let Some(rate_limit) = self.setup.config.rate_limit {
            let pause = pace::pause(self.cursor.deleted - deleted, spent, rate_limit);
            wait(host, self.walker.db, pause)?;
        }
        write_time.map_or(Ok(()), |time| self.rest(host, time))
    }

    /// Starts another pass if this one has skipped promising rows, or its deletes may have moved or
    /// released some.
    fn end_pass(&mut self, host: &impl Host) -> Result<(), Failure> {
        if let Some(place) = self.cursor.faults.end_pass() {
            (self.cursor.route, self.cursor.kept) = place;
            return Ok(());
        }
        let (walker, cursor) = (&self.walker, &mut self.cursor);
        let has_deleted = cursor.deleted > cursor.pass.deleted_before;
        let Some(Protection { reach, guards, .. }) =
            self.protection.as_ref().filter(|_| has_deleted)
        else {
            return Ok(());
        };
        let target = walker.statements.target;
        let may_have_moved_rows = walker.can_miss_rows(&cursor.route)
            && (target.heap.as_ref()).is_some_and(|heap| heap.has_delete_hooks)
            && reach.may_update(&target.name);
        let may_have_released_rows = guards.follow_cycles() && cursor.kept.protected.rows > 0;
        let number = cursor.pass.number.saturating_add(1);
        let route = if may_have_moved_rows && number < MAX_PASSES_BY_LOCATION {
            walker.route_again(host, &cursor.route)?
        } else if may_have_moved_rows || (may_have_released_rows && number < MAX_PASSES) {
            walker.route_by_index(host)?
        } else {
            return Ok(());
        };
        cursor.pass = Pass {
            number,
            deleted_before: cursor.deleted,
        };
        self.restart(route);
        Ok(())
    }

    /// Passes the table once more if slow rows remain and are due. Returns whether it does.
    pub(crate) fn return_to_slow_rows(&mut self, host: &mut impl Host) -> Result<bool, Failure> {
        if self.cursor.is_exhausted {
            return Ok(false);
        }
        if self.cursor.kept.slow.rows == 0 {
            slow::forget_defeat(host);
        } else if self.cursor.is_patient {
            slow::remember_defeat(host, self.wall)?;
        } else if slow::is_due(host, self.wall) {
            self.restart(self.walker.route(host)?);
            self.cursor.is_patient = true;
            self.cursor.pace = self.cursor.pace.row_by_row();
            self.cursor.faults.start_afresh();
            return Ok(true);
        }
        Ok(false)
    }

    /// Passes the table once more, by an index, if the sweep can have missed some of this many expired
    /// rows that remain. Returns whether it does.
    pub(crate) fn recover_missed(
        &mut self,
        host: &impl Host,
        remaining: u64,
    ) -> Result<bool, Error> {
        let cursor = &self.cursor;
        let has_missed = remaining > cursor.kept.expired()
            && cursor.route.next().is_none()
            && !cursor.is_exhausted
            && self.walker.can_miss_rows(&cursor.route);
        if has_missed {
            self.restart(self.walker.route_by_index(host)?);
        }
        Ok(has_missed)
    }

    fn aim(&self) -> Aim {
        let left = self.budget.as_ref().and_then(Budget::left);
        let checkable = self.safeguards.and_then(Safeguards::max_rows);
        let batch_size = self.walker.statements.target.batch_size;
        Aim {
            rows: left.into_iter().chain(checkable).fold(batch_size, u64::min),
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
        if self.prepare_to_delete(host)? {
            return Ok(Duration::ZERO);
        }
        let (pace, aim) = (self.cursor.pace, self.aim());
        let batch = self.batch(host, expired)?;
        let stopwatch = Stopwatch::start(host);
        let result = batch.delete(host, &self.walker, window.rows());
        let time = stopwatch.elapsed(host);
        let result = self.account(result, batch.max_rows);

        let deleted = match result {
            Ok(deleted) => deleted,
            Err(setback) => {
                if let Some(obstacle) = self.recover(host, setback, expired)? {
                    let census = match obstacle {
                        // A timeout can leave the tick without time or a session.
                        Obstacle::Slowness => Census::of_expired(expired),
                        _ => self.walker.census(host, window.rows())?,
                    };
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
            let census = self.walker.census(host, window.rows())?;
            self.pass(window, census, Obstacle::Protection);
        } else {
            self.advance(window);
        }
        Ok(time)
    }

    /// Deletes from pages that should hold almost a batch, and rolls back if they hold more. Returns
    /// the time of the write.
    fn clear_unlisted(
        &mut self,
        host: &mut impl Host,
        window: Window,
    ) -> Result<Duration, Failure> {
        if self.prepare_to_delete(host)? {
            return Ok(Duration::ZERO);
        }
        let (pace, aim, target) = (self.cursor.pace, self.aim(), self.walker.statements.target);
        let mut batch = self.batch(host, pace.limit())?;
        let max_rows = batch.max_rows.map_or(aim.rows, |rows| rows.min(aim.rows));
        batch.max_rows = Some(max_rows);
        // The limit takes a round trip, and without these no row costs much more than another.
        batch.has_time_limit &= target.condition.is_some()
            || (target.heap.as_ref()).is_some_and(|heap| heap.has_large_values);
        let stopwatch = Stopwatch::start(host);
        let result = batch.delete_unlisted(host, &self.walker, &window.range);
        let time = stopwatch.elapsed(host);
        let result = self.account(result, batch.max_rows);

        let (stride, pages) = (self.cursor.stride, pages::count(&window.range));
        self.cursor.stride = match result {
            Ok(rows) | Err(Setback::TooLarge(rows)) => stride.after_guess(pages, rows, max_rows),
            Err(_) => stride.without_guess(),
        };
        match result {
            Ok(deleted) => {
                self.cursor.pace = pace.after_deleting(deleted.max(1), time, aim);
                self.advance(window);
            }
            Err(Setback::TooLarge(_)) => {}
            Err(Setback::Refused(error)) if !error.is_temporary() => {
                self.cursor.precautions.push(Precaution::Listing);
            }
            // The listing that follows meets any obstacle again, and counts its rows.
            Err(setback) => drop(self.recover(host, setback, pace.limit())?),
        }
        Ok(time)
    }

    /// Reads what a tick's batches need. Returns whether the window must be found again.
    fn prepare_to_delete(&mut self, host: &mut impl Host) -> Result<bool, Failure> {
        let is_outdated = self.protect(host)?;
        if let (None, Some(Protection { guards, .. })) = (self.safeguards, &self.protection) {
            self.safeguards = Some(Safeguards::choose(host, &self.walker, self.setup, guards)?);
        }
        if !self.cursor.precautions.contains(&Precaution::Keys) {
            self.cursor.precautions.push(Precaution::Keys);
        }
        Ok(is_outdated || self.cursor.pace.limit() > self.aim().rows.max(1))
    }

    /// Prepares a transaction for up to this many expired rows.
    fn batch(&mut self, host: &mut impl Host, rows: u64) -> Result<Batch<'a>, Failure> {
        let reserved = (self.budget.as_mut()).map(|budget| budget.reserve(host, rows));
        let time_limit = if self.cursor.is_patient && self.cursor.pace.after_failure(rows).is_none()
        {
            slow::patient_limit(host.wall_left())
        } else {
            slow::usual_limit(self.wall)
        };
        self.walker.statements.time_limit_ms = Some(time_limit.as_millis().max(1));
        Ok(Batch {
            max_rows: reserved.transpose()?.flatten(),
            has_time_limit: true,
            has_cascades: (self.protection.as_ref())
                .is_some_and(|protection| !protection.reach.losing_tables().is_empty()),
            is_impatient: self.cursor.precautions.contains(&Precaution::ShortWaits),
            table_rows: (self.listing.as_ref()).map_or(0, |listing| listing.table_rows),
            watch: self.setup.security.watch.as_ref(),
            disposal: self.setup.disposal,
            safeguards: self.safeguards.unwrap_or_default(),
            trigger_watch: (self.protection.as_ref())
                .and_then(|protection| protection.trigger_watch.clone()),
        })
    }

    /// Counts what a batch has deleted. If that is unknown, the budget loses all that it could have.
    fn account(
        &mut self,
        result: Result<Deleted, Setback>,
        max_rows: Option<u64>,
    ) -> Result<u64, Setback> {
        let spent = match &result {
            Ok(deleted) => deleted.rows,
            Err(Setback::Refused(error)) if error.kind == ErrorKind::OutcomeUnknown => {
                max_rows.unwrap_or_default()
            }
            Err(_) => 0,
        };
        if let Some(budget) = &mut self.budget {
            budget.spend(spent);
        }
        let Deleted { rows, children, .. } = result?;
        self.cursor.deleted += rows;
        self.cursor.deleted_children += children;
        Ok(rows)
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
            (Setback::Refused(error), _) => {
                let (known, dialect) = (self.protection.as_ref(), self.walker.db.dialect);
                let Some(obstacle) =
                    known.and_then(|known| Obstacle::of(&error, dialect, &known.reach))
                else {
                    return Err(error.into());
                };
                return Ok(self.adapt(host, obstacle, &error, rows)?);
            }
            (Setback::Obstructed(obstacle, error), _) => {
                return Ok(self.adapt(host, obstacle, &error, rows)?);
            }
            (Setback::Outdated, _) => match self.cursor.pace.after_failure(rows) {
                Some(smaller) => self.cursor.pace = smaller,
                // If the row still counts as expired, the application keeps changing its reasons.
                None => return Ok(Some(Obstacle::Lock)),
            },
            (Setback::Fatal(failure), _) => return Err(failure),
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
        obstacle: Obstacle,
        error: &Error,
        rows: u64,
    ) -> Result<Option<Obstacle>, Error> {
        let precaution = match obstacle {
            Obstacle::Protection => Some(Precaution::Guards),
            Obstacle::Lock => Some(Precaution::ShortWaits),
            Obstacle::Slowness => return self.adapt_to_slowness(host, rows),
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
            // If the cause is a whole table, this fails the tick rather than skip every row.
            batch::rehearse(host, &self.walker, self.setup.disposal)?;
        }
        if obstacle == Obstacle::Fault {
            self.cursor.faults.record(error);
            self.cursor.pace = self.cursor.pace.row_by_row();
        }
        Ok(Some(obstacle))
    }

    /// Each timeout costs seconds, so the next batch has a single row.
    fn adapt_to_slowness(
        &mut self,
        host: &mut impl Host,
        rows: u64,
    ) -> Result<Option<Obstacle>, Error> {
        let is_divisible = self.cursor.pace.after_failure(rows).is_some();
        self.cursor.pace = self.cursor.pace.row_by_row();
        if is_divisible {
            return Ok(None);
        }
        if host.wall_left() > self.wall / 2 {
            // It may have waited for a lock on a whole table.
            batch::rehearse(host, &self.walker, self.setup.disposal)?;
        }
        self.cursor.faults.extend_streak();
        Ok(Some(Obstacle::Slowness))
    }

    fn apply(&mut self, host: &mut impl Host, precaution: Precaution) -> Result<(), Error> {
        match (precaution, self.walker.db.dialect) {
            (Precaution::Guards, _) => {
                self.guard(Strictness::Present);
                Ok(())
            }
            // MySQL raises this to a second, or refuses it.
            (Precaution::ShortWaits, Dialect::Mysql) => {
                match self.walker.db.set(host, "innodb_lock_wait_timeout = 0") {
                    Err(error) if error.is_temporary() => Err(error),
                    _ => Ok(()),
                }
            }
            (Precaution::Keys | Precaution::ShortWaits | Precaution::Listing, _) => Ok(()),
        }
    }

    /// Moves past a window, and counts the rows that remain. Any expired ones have met the obstacle.
    fn pass(&mut self, window: Window, census: Census, obstacle: Obstacle) {
        let kept = &mut self.cursor.kept;
        *kept += census.kept();
        let count = match obstacle {
            Obstacle::Protection => &mut kept.protected,
            Obstacle::Lock => &mut kept.locked,
            Obstacle::Slowness => &mut kept.slow,
            Obstacle::Fault => &mut kept.faulty,
        };
        *count += Count::exactly(census.expired);
        self.advance(window);
    }

    /// Moves past a window, and counts the rows that its listing has found to be kept.
    fn advance(&mut self, window: Window) {
        if let Some(listed) = &window.listed {
            self.cursor.kept += listed.others.kept();
        }
        self.cursor.route.pass(window);
    }
}
