//! Finds a sweep's next window.

use std::ops::Bound::Unbounded;
use std::time::Duration;

use aedile_plugin::sql::{Dialect, Error};
use aedile_plugin::{Failure, Host};
use aedile_turns::Stopwatch;

use super::Sweep;
use crate::delete::listing::{Entry, Listing};
use crate::delete::obstacle::Obstacle;
use crate::delete::pace::{MAX_SPAN, Search};
use crate::progress::cursor::Precaution;
use crate::read::explain::MAX_FOUND;
use crate::read::range::{Range, Scope, Tuple};
use crate::read::route::Evasion;
use crate::read::walk::{Census, Next, Walker, Window};
use crate::read::{explain, pages};

/// The most listings that a lookup may need, each of which finds all its rows again.
const MAX_LISTINGS: u64 = 10;
/// What the end of a tick leaves of a listing is read again, so one of pages aims at no more.
const BATCHES_PER_LISTING: u64 = 20;

impl Sweep<'_> {
    /// Looks for a batch at the start of `range`. If it tries one, it returns the time of that.
    pub(super) fn search(
        &mut self,
        host: &mut impl Host,
        range: &Range,
    ) -> Result<Option<Duration>, Failure> {
        if self.listing.is_none() {
            if let Some(pages) = self.guess(range) {
                let window = Window::of(range, pages::end_of(range, pages));
                return self.clear_unlisted(host, window).map(Some);
            }
            self.list(host, range)?;
        }
        match (&self.listing, &range.scope) {
            (Some(_), _) => self.search_listing(host),
            (None, Scope::Pages | Scope::Lookup(_)) => Ok(None),
            (None, _) => self.search_index(host, range),
        }
    }

    /// The pages from which a batch may delete without a listing.
    fn guess(&self, range: &Range) -> Option<u64> {
        let (cursor, heap) = (&self.cursor, self.walker.statements.target.heap.as_ref()?);
        let has_kept_times = cursor.kept.unreadable.rows + cursor.kept.placeholders.rows > 0;
        let needs_listing = heap.has_delete_hooks
            || has_kept_times
            || cursor.precautions.contains(&Precaution::Listing);
        let pages = cursor.stride.guess(cursor.pace.limit(), heap.tables);
        pages.filter(|_| range.scope == Scope::Pages && !needs_listing)
    }

    /// Lists the start of a range if that is of use. It may change the route instead.
    fn list(&mut self, host: &impl Host, range: &Range) -> Result<(), Error> {
        let Some(capacity) = self.walker.statements.target.capacity else {
            return Ok(());
        };
        let listed = match &range.scope {
            Scope::Pages => self.list_pages(host, range, capacity),
            Scope::Lookup(times) => self.look_up(host, range, times, capacity),
            _ => return self.list_index(host, range, capacity),
        };
        if let Err(error) = listed {
            match (self.walker).evade(host, &self.cursor.route, self.cursor.stride, error)? {
                Evasion::Smaller(stride) => self.cursor.stride = stride,
                Evasion::Restart(route) => self.restart(route),
            }
        }
        Ok(())
    }

    fn list_pages(&mut self, host: &impl Host, range: &Range, capacity: u64) -> Result<(), Error> {
        let Walker { db, statements } = &self.walker;
        let end = pages::end_of(range, self.cursor.stride.pages());
        let query = statements.list_pages(&Window::of(range, end.clone()).range, capacity + 1);
        let stopwatch = Stopwatch::start(host);
        let rows = db.read(host, &query)?;
        let Some(stride) = self.cursor.stride.after_reading(stopwatch.elapsed(host)) else {
            self.restart(self.walker.route_by_index(host)?);
            return Ok(());
        };
        let listing = Listing::new(range, Entry::read_locations(&rows)?, end, capacity);
        let covered = pages::count(&Window::of(range, listing.end().cloned()).range);
        let (census, batch_size) = (listing.census(), statements.target.batch_size);
        self.cursor.stride = stride
            .fitting(covered, census.rows(), capacity)
            .fitting(covered, census.expired, BATCHES_PER_LISTING * batch_size)
            .with_density(covered, census.expired);
        self.listing = Some(listing);
        Ok(())
    }

    fn look_up(
        &mut self,
        host: &impl Host,
        range: &Range,
        times: &Range,
        capacity: u64,
    ) -> Result<(), Error> {
        let Walker { db, statements } = &self.walker;
        let limit = MAX_FOUND.min(MAX_LISTINGS * capacity);
        let rows = db.read(
            host,
            &statements.list_lookup(times, limit, range, capacity + 1),
        )?;
        let entries = match db.dialect {
            Dialect::Postgres => Entry::read_locations(&rows)?,
            _ => Entry::read_keys(&rows, statements.order(&range.scope).fields.len())?,
        };
        let listing = Listing::new(range, entries, None, capacity);
        let is_first_of_several = range.from == Unbounded && listing.end().is_some();
        if is_first_of_several && self.walker.finds_backlog(host, times, limit)? {
            self.restart(self.walker.route_in_steps(host)?);
        } else {
            self.listing = Some(listing);
        }
        Ok(())
    }

    /// Where rows are deleted by key and many have expired, one read gives several batches their
    /// keys and their ends.
    fn list_index(&mut self, host: &impl Host, range: &Range, capacity: u64) -> Result<(), Error> {
        let (Walker { db, statements }, pace) = (&self.walker, self.cursor.pace);
        if !statements.target.lists_index() || pace.search() != Search::Dense {
            return Ok(());
        }
        let rows = db.read(host, &statements.list(range, pace.span() + 1, capacity + 1))?;
        let entries = Entry::read_keys(&rows, statements.order(&range.scope).fields.len())?;
        // The read does not say how far it has come, so its last row only ends the listing.
        let listed = pace.whole_batches(entries.len().saturating_sub(1) as u64, capacity);
        if listed > 0 {
            let mut listing = Listing::new(range, entries, None, listed);
            listing.table_rows = explain::table_rows(host, &self.walker)?.unwrap_or_default();
            self.listing = Some(listing);
        }
        Ok(())
    }

    fn search_listing(&mut self, host: &mut impl Host) -> Result<Option<Duration>, Failure> {
        let limit = self.cursor.pace.limit();
        let Some(window) = self.listed_window(host, limit)? else {
            return Ok(None);
        };
        match window
            .listed
            .as_ref()
            .map(|listed| listed.expired.len() as u64)
        {
            Some(0) => {
                self.advance(window);
                Ok(None)
            }
            Some(rows) => self.clear(host, window, rows, rows).map(Some),
            None => self.clear(host, window, limit, limit).map(Some),
        }
    }

    /// The listing's next window, with up to this many expired rows.
    fn listed_window(&mut self, host: &impl Host, rows: u64) -> Result<Option<Window>, Failure> {
        let Some((end, listed)) = self.listing.as_ref().map(|listing| listing.window(rows)) else {
            return Ok(None);
        };
        let window = self.window(host, end)?;
        Ok(window.map(|window| Window {
            // The rows that share a position are a window of their own, which the listing lacks.
            listed: window.range.point().is_none().then_some(listed),
            ..window
        }))
    }

    fn search_index(
        &mut self,
        host: &mut impl Host,
        range: &Range,
    ) -> Result<Option<Duration>, Failure> {
        let (statements, pace) = (&self.walker.statements, self.cursor.pace);
        if pace.search() == Search::Dense && !statements.target.lists_index() {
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
        let census = self.walker.census(host, window.rows())?;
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
            Next::Window(window) => return Ok(Some(*window)),
            Next::Restart(route) => self.restart(route),
            Next::NoWindow => {}
        }
        Ok(None)
    }

    /// Passes up to this many rows that are not live, but not the last that it can see.
    pub(super) fn skip(
        &mut self,
        host: &impl Host,
        range: &Range,
        rows: u64,
    ) -> Result<(), Failure> {
        let skipped = match range.scope {
            Scope::Pages | Scope::Lookup(_) => self.skip_listed(host, range, rows)?,
            _ => self.skip_in_index(host, range, rows)?,
        };
        if let Some((window, census)) = skipped {
            let from = (self.cursor.route.clone(), self.cursor.kept);
            self.cursor.faults.skipped(Some(from));
            let obstacle = match self.cursor.faults.first {
                Some(_) => Obstacle::Fault,
                None => Obstacle::Slowness,
            };
            self.pass(window, census, obstacle);
        }
        Ok(())
    }

    fn skip_listed(
        &mut self,
        host: &impl Host,
        range: &Range,
        rows: u64,
    ) -> Result<Option<(Window, Census)>, Failure> {
        if self.listing.is_none() {
            self.list(host, range)?;
        }
        let listed = self
            .listing
            .as_ref()
            .map_or(0, |listing| listing.census().expired);
        let rows = rows.min(listed.saturating_sub(1));
        if rows == 0 {
            self.cursor.faults.skipped(None);
            return Ok(None);
        }
        let census = Census::of_expired(rows);
        Ok(self
            .listed_window(host, rows)?
            .map(|window| (window, census)))
    }

    fn skip_in_index(
        &mut self,
        host: &impl Host,
        range: &Range,
        rows: u64,
    ) -> Result<Option<(Window, Census)>, Failure> {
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
            return Ok(None);
        }
        let Some(window) = self.window(host, end)? else {
            return Ok(None);
        };
        let census = self.walker.census(host, window.rows())?;
        Ok(Some((window, census)))
    }
}
