//! The statements that find PostgreSQL's rows by their location.
//!
//! A value in a subquery, as in `(SELECT $1)`, is hidden from the planner. It then reads the rows by
//! `ctid` whatever its statistics say, and plans a repeated statement only once.

use aedile_plugin::sql::{Dialect, Value};

use super::{ALWAYS, Statements, Verdict};
use crate::db::Statement;
use crate::read::pages::Location;
use crate::read::range::{Conditions, Range, Tuple};
use crate::rules::expiry::Meaning;

/// The planner takes a hidden range for a share of the table. From this many pages, that would make
/// it compile each statement to machine code.
const HUGE_TABLE_PAGES: u64 = 500_000;

impl Statements<'_> {
    /// The start of a condition that skips the partitions which have only live rows.
    fn pruning(&self, conditions: &mut Conditions) -> String {
        if !(self.target.heap.as_ref()).is_some_and(|heap| heap.is_partitioned) {
            return String::new();
        }
        let (time, (cutoff, end)) = (&self.target.time.name, &self.expiry.live);
        let mut text = format!("{time} < (SELECT {})", conditions.bind(cutoff));
        if let Some(end) = end {
            text += &format!(" OR {time} >= (SELECT {})", conditions.bind(end));
        }
        format!("({text}) AND ")
    }

    /// The condition for all rows of some pages.
    pub(super) fn on_whole_pages(&self, conditions: &mut Conditions, range: &Range) -> String {
        let is_huge =
            (self.target.heap.as_ref()).is_some_and(|heap| heap.pages >= HUGE_TABLE_PAGES);
        let [from, to] = [&range.from, &range.to].map(|bound| {
            let ctid = conditions.bind(&Value::Text(Location::at(bound).ctid()));
            if is_huge {
                format!("{ctid}::tid")
            } else {
                format!("(SELECT {ctid}::tid)")
            }
        });
        format!("ctid >= {from} AND ctid < {to}")
    }

    /// The same, but it may leave out live rows.
    pub(super) fn on_pages(&self, conditions: &mut Conditions, range: &Range) -> String {
        self.pruning(conditions) + &self.on_whole_pages(conditions, range)
    }

    /// The condition for the rows at these locations, which may leave out live ones.
    pub(super) fn at_locations(&self, rows: &[Tuple]) -> Statement {
        let mut conditions = Conditions::new(Dialect::Postgres);
        let pruning = self.pruning(&mut conditions);
        let mut array = |element: fn(Location) -> String| {
            let elements = rows.iter().map(|row| element(Location::of(row)));
            let elements: Vec<_> = elements.collect();
            conditions.bind(&Value::Text(format!("{{\"{}\"}}", elements.join("\",\""))))
        };
        let ctids = array(Location::ctid);
        let mut text = format!("{pruning}ctid = ANY ((SELECT {ctids}::tid[])::tid[])");
        if (self.target.heap.as_ref()).is_some_and(|heap| heap.tables > 1) {
            let tables = array(|location| location.table.to_string());
            text += &format!(
                " AND ((ctid, tableoid) IN \
                 (SELECT * FROM unnest({ctids}::tid[], {tables}::oid[]))) IS TRUE"
            );
        }
        conditions.finish(text)
    }

    /// Lists the first rows of some pages that are not live.
    pub(crate) fn list_pages(&self, range: &Range, rows: u64) -> Statement {
        let mut conditions = Conditions::new(Dialect::Postgres);
        let within = self.on_pages(&mut conditions, range);
        let (table, live) = (&self.target.table, Verdict::Live as u8);
        let found = format!(
            "SELECT {} AS aedile_verdict, ctid, tableoid FROM {table} WHERE {within} AND {} <> {live}",
            self.verdict(&self.guards),
            self.verdict(&[]),
        );
        list_locations(conditions, &found, range, rows)
    }

    /// Deletes the expired rows of some pages that have not been listed.
    ///
    /// It fails on a row whose time is kept and must be counted. Reading the pages for such rows
    /// first would cost every backlog an eighth more.
    pub(crate) fn delete_unlisted(&self, range: &Range) -> Statement {
        const FAIL: &str =
            "('row-ttl stops this batch to count the row that it keeps at ' || ctid)::int IS NULL";
        let (is_readable, is_old) = (&self.expiry.is_readable, &self.expiry.is_old);
        let (table, condition) = (&self.target.table, self.condition());
        let mut test = format!("WHEN {is_old} AND ({condition}) THEN {is_readable} OR {FAIL}");
        // Only a number can be unreadable without being old.
        if matches!(self.target.meaning, Meaning::Number(_)) {
            test += &format!(" WHEN NOT ({is_readable}) AND ({condition}) THEN {FAIL}");
        }
        let mut conditions = Conditions::new(Dialect::Postgres);
        let within = self.on_pages(&mut conditions, range);
        conditions.finish(format!(
            "DELETE FROM {table} WHERE {within} AND CASE {test} END"
        ))
    }

    /// Does the work of a census on about this share of the pages.
    pub(crate) fn census_of_sample(&self, percent: f64) -> Statement {
        let mut conditions = Conditions::new(Dialect::Postgres);
        let pruning = self.pruning(&mut conditions) + ALWAYS;
        let sample = format!(" TABLESAMPLE SYSTEM ({percent})");
        self.census_where(&sample, conditions.finish(pruning))
    }

    /// The number of old rows, and of all rows, on about this share of the pages.
    pub(crate) fn sample_pages(&self, percent: f64) -> Statement {
        let (is_readable, is_old) = (&self.expiry.is_readable, &self.expiry.is_old);
        Statement::plain(format!(
            "SELECT count(*) FILTER (WHERE {is_readable} AND {is_old}), count(*) \
             FROM {} TABLESAMPLE SYSTEM ({percent})",
            self.target.table
        ))
    }
}

/// For each verdict and table, the `ctid`s of the first rows that `found` has in a range.
pub(super) fn list_locations(
    mut conditions: Conditions,
    found: &str,
    range: &Range,
    rows: u64,
) -> Statement {
    let from = Location::at(&range.from);
    let [ctid, table] =
        [from.ctid(), from.table.to_string()].map(|text| conditions.bind(&Value::Text(text)));
    conditions.finish(format!(
        "SELECT aedile_verdict, tableoid::bigint, array_agg(ctid)::text FROM (\
         SELECT * FROM ({found}) AS found WHERE (ctid, tableoid) >= ({ctid}::tid, {table}::oid) \
         ORDER BY ctid, tableoid LIMIT {rows}) AS listed GROUP BY 1, 2"
    ))
}
