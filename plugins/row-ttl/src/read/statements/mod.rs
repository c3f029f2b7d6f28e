//! The statements on a job's table. Each reads a bounded part of it.
//!
//! Those here follow one index. `pages` and `lookup` have the other ways to find rows, and
//! `disposal` the statements on children and the archive.

mod disposal;
mod lookup;
mod pages;

use std::time::Duration;

use aedile_plugin::TimestampMs;
use aedile_plugin::sql::{Dialect, Value};
use jiff::Timestamp;

pub(crate) use self::disposal::{ParentWrites, Parents};
use crate::db::Statement;
use crate::read::range::{Conditions, Range, Scope, Subset, Tuple, any, consecutive};
use crate::rules::expiry;
use crate::rules::expiry::Expiry;
use crate::table::target::{Field, Order, Target, Ties};

/// What the job makes of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Its time is null or recent, or it fails `where`.
    Live = 0,
    Expired = 1,
    Unreadable = 2,
    /// It has expired, but a row refers to it.
    Protected = 3,
    /// Its time is no time, but stands for "never".
    Placeholder = 4,
}

impl Verdict {
    pub(crate) fn of(number: i64) -> Self {
        let others = [
            Self::Expired,
            Self::Unreadable,
            Self::Protected,
            Self::Placeholder,
        ];
        let found = others.into_iter().find(|&verdict| verdict as i64 == number);
        found.unwrap_or(Self::Live)
    }
}

/// With this many rows in the table for each listed key, MySQL needs no hint to avoid a scan. Its
/// planners turn to one at about 7.
const ROWS_PER_UNHINTED_KEY: u64 = 50;

/// The test of a job without `where`.
const ALWAYS: &str = "1 = 1";
const NEVER: &str = "1 = 0";

/// Also stands in for an order that the table lacks. Only a damaged cursor asks for one, and the
/// database then refuses the statement.
static NO_ORDER: Order = Order {
    fields: Vec::new(),
    hint: String::new(),
};

#[derive(Clone, Debug)]
pub(crate) struct Statements<'a> {
    pub(crate) target: &'a Target,
    pub(crate) cutoff: Timestamp,
    pub(crate) expiry: Expiry,
    /// Conditions that are true of a row that a foreign key protects. They are cheap to read.
    pub(crate) guards: Vec<String>,
    /// Those that a batch tests as it deletes.
    pub(crate) last_guards: Vec<String>,
    /// How long each statement of a batch may take.
    pub(crate) time_limit_ms: Option<u128>,
}

impl<'a> Statements<'a> {
    pub(crate) fn new(target: &'a Target, now: TimestampMs, ttl: Duration) -> Result<Self, String> {
        let cutoff = expiry::cutoff(now, ttl)?;
        Ok(Self {
            target,
            cutoff,
            expiry: Expiry::new(target.dialect, &target.time.name, &target.meaning, cutoff),
            guards: Vec::new(),
            last_guards: Vec::new(),
            time_limit_ms: None,
        })
    }

    /// An expression for a row's [`Verdict`]. No index can serve it, so the planner must use the
    /// one of the range, whatever its statistics say.
    fn verdict(&self, guards: &[String]) -> String {
        self.verdict_under(self.condition(), guards)
    }

    fn condition(&self) -> &str {
        self.target.condition.as_deref().unwrap_or(ALWAYS)
    }

    fn verdict_under(&self, condition: &str, guards: &[String]) -> String {
        let [live, expired, unreadable, protected, placeholder] = [
            Verdict::Live,
            Verdict::Expired,
            Verdict::Unreadable,
            Verdict::Protected,
            Verdict::Placeholder,
        ]
        .map(|verdict| verdict as u8);
        let Expiry {
            is_readable,
            is_old,
            is_never,
            ..
        } = &self.expiry;
        let time = &self.target.time.name;
        let is_guarded = any(guards.iter().cloned());
        format!(
            "CASE WHEN {is_readable} THEN CASE WHEN {is_old} AND ({condition}) \
             THEN CASE WHEN {is_guarded} THEN {protected} ELSE {expired} END ELSE {live} END \
             WHEN {time} IS NOT NULL AND ({condition}) \
             THEN CASE WHEN {is_never} THEN {placeholder} ELSE {unreadable} END ELSE {live} END"
        )
    }

    pub(crate) fn is_expired(&self, guards: &[String]) -> String {
        format!("{} = {}", self.verdict(guards), Verdict::Expired as u8)
    }

    pub(crate) fn order(&self, scope: &Scope) -> &'a Order {
        let time_index = self.target.time_index.as_ref();
        let order = match scope {
            Scope::Keys | Scope::Lookup(_) => self.target.key.as_ref(),
            Scope::Pages => None,
            Scope::Times => time_index.map(|index| &index.times),
            Scope::Tie(_) => time_index.map(|index| &index.within_tie),
        };
        order.unwrap_or(&NO_ORDER)
    }

    /// Starts the conditions for a range with that of its scope.
    fn scoped(&self, scope: &Scope) -> (Conditions, String) {
        let mut conditions = Conditions::new(self.target.dialect);
        let prefix = match scope {
            Scope::Tie(time) => conditions.compare(&self.target.time, "=", time) + " AND ",
            _ => String::new(),
        };
        (conditions, prefix)
    }

    /// `FROM … WHERE … ORDER BY …` for the rows of a range.
    fn in_order(&self, range: &Range) -> Statement {
        let Order { fields, hint } = self.order(&range.scope);
        let (mut conditions, scope) = self.scoped(&range.scope);
        let bounds = conditions.ordered(fields, range);
        let table = &self.target.table;
        let mut sort = Vec::from_iter(fields.iter().map(|field| format!("{table}.{}", field.name)));
        let ties = self.target.time_index.as_ref().map(|index| index.ties);
        if matches!(range.scope, Scope::Tie(_)) && ties == Some(Ties::Sorted) {
            // Otherwise the planner could search the whole key for these few rows.
            sort.insert(0, format!("{} IS NULL", self.target.time.name));
        }
        let sort = sort.join(", ");
        conditions.finish(format!(
            "FROM {table}{hint} WHERE {scope}{bounds} ORDER BY {sort}"
        ))
    }

    /// The condition for some rows, which may leave out live ones, and the hint for their index.
    fn within(&self, rows: Subset<'_>) -> (Statement, &'a str) {
        match rows {
            Subset::Range(range) if range.scope == Scope::Pages => {
                let mut conditions = Conditions::new(Dialect::Postgres);
                let text = self.on_pages(&mut conditions, range);
                (conditions.finish(text), "")
            }
            Subset::Range(range) => {
                let Order { fields, hint } = self.order(&range.scope);
                let (mut conditions, scope) = self.scoped(&range.scope);
                let text = scope + &conditions.enclosed(fields, range);
                (conditions.finish(text), hint)
            }
            Subset::Listed(rows) if self.target.dialect == Dialect::Postgres => {
                (self.at_locations(rows), "")
            }
            Subset::Listed(keys) => {
                let Order { fields, hint } = self.order(&Scope::Keys);
                (self.with_keys(fields, keys), hint)
            }
        }
    }

    /// Whether `IN` can list the keys. MySQL finds no `TIME` among several parameters, and MariaDB
    /// does not convert the text in a list of rows to its column's character set.
    fn has_simple_key(&self) -> bool {
        self.order(&Scope::Keys).fields.len() == 1 && !self.target.has_time_of_day_key
    }

    /// The condition for these keys, in the key's own fields or in those that refer to them.
    fn with_keys(&self, fields: &[Field], keys: &[Tuple]) -> Statement {
        let mut conditions = Conditions::new(self.target.dialect);
        let tuples = keys.iter().map(Vec::as_slice);
        let text = match fields {
            [field] if self.has_simple_key() => match consecutive(keys) {
                Some(ends) => conditions.between(field, ends),
                None => conditions.among(field, tuples.flatten()),
            },
            // SQLite limits the depth of a condition.
            fields if self.target.dialect == Dialect::Sqlite => {
                conditions.among_rows(fields, tuples)
            }
            fields => conditions.equal_to_any(fields, tuples),
        };
        conditions.finish(text)
    }

    /// The highest key.
    pub(crate) fn last_key(&self) -> Statement {
        let (table, key) = (&self.target.table, self.order(&Scope::Keys));
        let sort = key
            .fields
            .iter()
            .map(|field| format!("{table}.{} DESC", field.name));
        let (values, hint, sort) = (
            values(&key.fields),
            &key.hint,
            Vec::from_iter(sort).join(", "),
        );
        Statement::plain(format!(
            "SELECT {values} FROM {table}{hint} ORDER BY {sort} LIMIT 1"
        ))
    }

    /// The position that follows `skipped` rows.
    pub(crate) fn position_after(&self, range: &Range, skipped: u64) -> Statement {
        let values = values(&self.order(&range.scope).fields);
        self.in_order(range)
            .map(|rows| format!("SELECT {values} {rows} LIMIT 1 OFFSET {skipped}"))
    }

    /// The position that follows `skipped` rows that are not live, if it is among `span` rows and
    /// their successor.
    pub(crate) fn candidate_after(&self, range: &Range, skipped: u64, span: u64) -> Statement {
        let order = self.order(&range.scope);
        let aliases = aliases(order.fields.len());
        let (values, verdict, live) = (
            values(&order.fields),
            self.verdict(&[]),
            Verdict::Live as u8,
        );
        let scanned = span + 1;
        self.in_order(range).map(|rows| {
            format!(
                "SELECT {aliases} FROM (SELECT {values}, {verdict} AS verdict {rows} \
                 LIMIT {scanned}) AS scanned WHERE verdict <> {live} \
                 ORDER BY {aliases} LIMIT 1 OFFSET {skipped}"
            )
        })
    }

    /// Up to `rows` of the first `span` rows of a range that are not live, each with its verdict and
    /// its position, and with its key if the position is a time.
    pub(crate) fn list(&self, range: &Range, span: u64, rows: u64) -> Statement {
        let position = &self.order(&range.scope).fields[..];
        let key = match range.scope {
            Scope::Keys => &[],
            _ => &self.order(&Scope::Keys).fields[..],
        };
        let (values, sort) = (values(&[position, key].concat()), aliases(position.len()));
        let (verdict, live) = (self.verdict(&self.guards), Verdict::Live as u8);
        self.in_order(range).map(|found| {
            format!(
                "SELECT * FROM (SELECT {verdict} AS aedile_verdict, {values} {found} LIMIT {span}) \
                 AS scanned WHERE aedile_verdict <> {live} ORDER BY {sort} LIMIT {rows}"
            )
        })
    }

    /// Each verdict of some rows except [`Verdict::Live`], with its count.
    pub(crate) fn census(&self, rows: Subset<'_>) -> Statement {
        let (within, hint) = self.within(rows);
        self.census_where(hint, within)
    }

    fn census_where(&self, hint: &str, within: Statement) -> Statement {
        let table = &self.target.table;
        let (verdict, live) = (self.verdict(&self.guards), Verdict::Live as u8);
        within.map(|within| {
            format!(
                "SELECT {verdict}, count(*) FROM {table}{hint} \
                 WHERE {within} AND {} <> {live} GROUP BY 1",
                self.verdict(&[])
            )
        })
    }

    /// Each verdict of a range's first `span` rows, with its count.
    pub(crate) fn sample(&self, range: &Range, span: u64) -> Statement {
        let verdict = self.verdict(&[]);
        self.in_order(range).map(|rows| {
            format!(
                "SELECT verdict, count(*) \
                 FROM (SELECT {verdict} AS verdict {rows} LIMIT {span}) AS scanned GROUP BY 1"
            )
        })
    }

    /// The number of a window's rows.
    pub(crate) fn size(&self, window: &Range) -> Statement {
        self.count(window, ALWAYS)
    }

    /// The number of a window's rows with a time that can expire, whether or not they meet `where`.
    pub(crate) fn times(&self, window: &Range) -> Statement {
        let (is_readable, is_never) = (&self.expiry.is_readable, &self.expiry.is_never);
        let has_time = format!("CASE WHEN {is_readable} AND NOT ({is_never}) THEN 1 END = 1");
        self.count(window, &has_time)
    }

    /// The number of a window's rows that only their time keeps.
    pub(crate) fn recent(&self, window: &Range) -> Statement {
        let Expiry {
            is_readable,
            is_old,
            is_never,
            ..
        } = &self.expiry;
        let (condition, is_guarded) = (self.condition(), any(self.guards.iter().cloned()));
        let is_recent = format!(
            "CASE WHEN {is_readable} THEN CASE WHEN {is_old} OR {is_never} THEN 0 \
             WHEN ({condition}) THEN CASE WHEN {is_guarded} THEN 0 ELSE 1 END END END = 1"
        );
        self.count(window, &is_recent)
    }

    fn count(&self, window: &Range, condition: &str) -> Statement {
        let table = &self.target.table;
        let (within, hint) = match window.scope {
            Scope::Pages => {
                let mut conditions = Conditions::new(Dialect::Postgres);
                let text = self.on_whole_pages(&mut conditions, window);
                (conditions.finish(text), "")
            }
            _ => self.within(Subset::Range(window)),
        };
        within.map(|within| {
            format!("SELECT count(*) FROM {table}{hint} WHERE {within} AND {condition}")
        })
    }

    /// The number of rows whose time is null or precedes all readable ones, up to `span`.
    pub(crate) fn size_before_times(&self, span: u64) -> Statement {
        let Target { table, time, .. } = self.target;
        let mut conditions = Conditions::new(self.target.dialect);
        let is_early = conditions.compare(time, "<", &self.expiry.first);
        conditions.finish(format!(
            "SELECT count(*) FROM (SELECT 1 AS one FROM {table} \
             WHERE {} IS NULL OR {is_early} LIMIT {span}) AS scanned",
            time.name
        ))
    }

    /// Returns a row if the highest time has expired.
    pub(crate) fn newest_if_old(&self) -> Statement {
        let (table, time) = (&self.target.table, &self.target.time.name);
        let (is_readable, is_old) = (&self.expiry.is_readable, &self.expiry.is_old);
        Statement::plain(format!(
            "SELECT 1 FROM (SELECT {time} FROM {table} WHERE {time} IS NOT NULL \
             ORDER BY {time} DESC LIMIT 1) AS newest WHERE {is_readable} AND {is_old}"
        ))
    }

    /// The keys of those of the rows that have expired, and that these guards do not protect.
    pub(crate) fn expired_keys(&self, rows: Subset<'_>, guards: &[String]) -> Statement {
        let (table, (within, hint)) = (&self.target.table, self.within(rows));
        let values = values(&self.order(&Scope::Keys).fields);
        let is_expired = self.is_expired(guards);
        within.map(|within| {
            format!("SELECT {values} FROM {table}{hint} WHERE {within} AND {is_expired}")
        })
    }

    /// Locks the rows, and gives the keys of those that a batch may delete.
    pub(crate) fn judge(&self, rows: Subset<'_>) -> Statement {
        self.locking(self.expired_keys(rows, &self.last_guards))
    }

    /// A short number that tells a row on PostgreSQL from the others in its window.
    pub(crate) fn hash(&self) -> String {
        format!("hashtext(ROW({})::text)", self.target.identity().join(", "))
    }

    /// The number of the rows that a batch may delete, among those with these hashes.
    pub(crate) fn count_expired(&self, rows: Subset<'_>, hashes: Option<&str>) -> Statement {
        let (table, (mut within, hint)) = (&self.target.table, self.within(rows));
        if let Some(hashes) = hashes {
            within.parameters.push(Value::Text(hashes.to_owned()));
            let (hash, position) = (self.hash(), within.parameters.len());
            within.text += &format!(" AND ({hash} IN (SELECT unnest(${position}::int[]))) IS TRUE");
        }
        let is_expired = self.is_expired(&self.last_guards);
        within.map(|within| {
            format!("SELECT count(*) FROM {table}{hint} WHERE {within} AND {is_expired}")
        })
    }

    /// Deletes those of the rows that have expired. `table_rows` is what MySQL's planner takes the
    /// table to have, or 0.
    pub(crate) fn delete(&self, rows: Subset<'_>, table_rows: u64) -> Statement {
        let (mut within, hint) = self.within(rows);
        // TimescaleDB decompresses each chunk that it cannot rule out by a plain test of the time.
        let is_by_key = matches!(rows, Subset::Range(range) if range.scope == Scope::Keys);
        if is_by_key && self.target.dialect == Dialect::Postgres {
            within.text += &format!(" AND {}", self.expiry.is_old);
        }
        let hint = self.needs_hint(rows, table_rows).then_some(hint);
        within.map(|within| self.delete_expired(hint, &within))
    }

    /// A hint makes a delete a third more costly. It keeps MySQL from locking the whole table in a
    /// scan, which no planner prefers to so few values of a simple key.
    fn needs_hint(&self, rows: Subset<'_>, table_rows: u64) -> bool {
        !matches!(rows, Subset::Listed(keys)
            if self.has_simple_key() && keys.len() as u64 * ROWS_PER_UNHINTED_KEY <= table_rows)
    }

    /// Deletes no row, but needs the same privileges and the same lock on the table.
    pub(crate) fn delete_nothing(&self) -> Statement {
        Statement::plain(match (self.target.dialect, &self.target.key) {
            // A `DELETE` may not read its own table there, so batches that would need to do not.
            (Dialect::Mysql, Some(_)) => self.delete_where(Some(""), NEVER),
            _ => self.delete_expired(Some(""), NEVER),
        })
    }

    fn delete_expired(&self, hint: Option<&str>, rows: &str) -> String {
        let is_expired = self.is_expired(&self.last_guards);
        self.delete_where(hint, &format!("{rows} AND {is_expired}"))
    }

    fn delete_where(&self, hint: Option<&str>, condition: &str) -> String {
        let table = &self.target.table;
        self.limited(match (self.target.dialect, hint) {
            // Only this form takes a hint.
            (Dialect::Mysql, Some(hint)) => {
                format!("DELETE {table} FROM {table}{hint} WHERE {condition}")
            }
            _ => format!("DELETE FROM {table} WHERE {condition}"),
        })
    }

    /// Has the host end a statement at its time limit. PostgreSQL has a setting for that.
    fn limited(&self, text: String) -> String {
        match (self.time_limit_ms, self.target.dialect) {
            (None, _) | (_, Dialect::Postgres) => text,
            (Some(ms), _) => format!("{text} /* time limit {ms} ms */"),
        }
    }
}

fn alias(position: usize) -> String {
    format!("aedile_{position}")
}

fn aliases(count: usize) -> String {
    (0..count).map(alias).collect::<Vec<_>>().join(", ")
}

fn values(fields: &[Field]) -> String {
    let fields = fields.iter().enumerate();
    let values = fields.map(|(position, field)| format!("{} AS {}", field.read, alias(position)));
    values.collect::<Vec<_>>().join(", ")
}
