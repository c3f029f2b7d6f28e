//! The statements on a job's table. Each reads a bounded part of one index.

use std::time::Duration;

use aedile_plugin::TimestampMs;
use aedile_plugin::sql::{Dialect, Rows};
use jiff::Timestamp;

use crate::db::Statement;
use crate::expiry::{self, Expiry};
use crate::range::{Conditions, Range, Scope, any};
use crate::target::{Order, Target, Ties};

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
    /// Conditions that are true of a row that a foreign key protects.
    pub(crate) guards: Vec<String>,
}

impl<'a> Statements<'a> {
    pub(crate) fn new(target: &'a Target, now: TimestampMs, ttl: Duration) -> Result<Self, String> {
        let cutoff = expiry::cutoff(now, ttl)?;
        Ok(Self {
            target,
            cutoff,
            expiry: Expiry::new(target.dialect, &target.time.name, &target.meaning, cutoff),
            guards: Vec::new(),
        })
    }

    /// An expression for a row's [`Verdict`]. No index can serve it, so the planner must use the
    /// one of the range, whatever its statistics say.
    fn verdict(&self, guards: &[String]) -> String {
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
        let condition = self.target.condition.as_deref().unwrap_or("1 = 1");
        let is_guarded = any(guards.iter().cloned());
        format!(
            "CASE WHEN {is_readable} THEN CASE WHEN {is_old} AND ({condition}) \
             THEN CASE WHEN {is_guarded} THEN {protected} ELSE {expired} END ELSE {live} END \
             WHEN {time} IS NOT NULL AND ({condition}) \
             THEN CASE WHEN {is_never} THEN {placeholder} ELSE {unreadable} END ELSE {live} END"
        )
    }

    fn is_expired(&self, guards: &[String]) -> String {
        format!("{} = {}", self.verdict(guards), Verdict::Expired as u8)
    }

    pub(crate) fn order(&self, scope: &Scope) -> &'a Order {
        let time_index = self.target.time_index.as_ref();
        let order = match scope {
            Scope::Keys => self.target.key.as_ref(),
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
            Scope::Keys | Scope::Times => String::new(),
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
        Statement {
            text: format!("FROM {table}{hint} WHERE {scope}{bounds} ORDER BY {sort}"),
            parameters: conditions.parameters,
        }
    }

    /// The condition for the rows of a short range.
    fn within(&self, window: &Range) -> Statement {
        let (mut conditions, scope) = self.scoped(&window.scope);
        let bounds = conditions.enclosed(&self.order(&window.scope).fields, window);
        Statement {
            text: scope + &bounds,
            parameters: conditions.parameters,
        }
    }

    /// The highest key.
    pub(crate) fn last_key(&self) -> Statement {
        let (table, key) = (&self.target.table, self.order(&Scope::Keys));
        let sort = key
            .fields
            .iter()
            .map(|field| format!("{table}.{} DESC", field.name));
        let (values, hint, sort) = (values(key), &key.hint, Vec::from_iter(sort).join(", "));
        Statement::plain(format!(
            "SELECT {values} FROM {table}{hint} ORDER BY {sort} LIMIT 1"
        ))
    }

    /// The position that follows `skipped` rows.
    pub(crate) fn position_after(&self, range: &Range, skipped: u64) -> Statement {
        let values = values(self.order(&range.scope));
        self.in_order(range)
            .map(|rows| format!("SELECT {values} {rows} LIMIT 1 OFFSET {skipped}"))
    }

    /// The position that follows `skipped` rows that are not live, if it is among `span` rows and
    /// their successor.
    pub(crate) fn candidate_after(&self, range: &Range, skipped: u64, span: u64) -> Statement {
        let order = self.order(&range.scope);
        let aliases = Vec::from_iter((0..order.fields.len()).map(alias)).join(", ");
        let (values, verdict, live) = (values(order), self.verdict(&[]), Verdict::Live as u8);
        let scanned = span + 1;
        self.in_order(range).map(|rows| {
            format!(
                "SELECT {aliases} FROM (SELECT {values}, {verdict} AS verdict {rows} \
                 LIMIT {scanned}) AS scanned WHERE verdict <> {live} \
                 ORDER BY {aliases} LIMIT 1 OFFSET {skipped}"
            )
        })
    }

    /// Each verdict of a window's rows except [`Verdict::Live`], with its count.
    pub(crate) fn census(&self, window: &Range) -> Statement {
        let (table, hint) = (&self.target.table, &self.order(&window.scope).hint);
        let (verdict, live) = (self.verdict(&self.guards), Verdict::Live as u8);
        self.within(window).map(|within| {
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
        self.count(window, "1 = 1")
    }

    /// The number of a window's rows with a time that can expire, whether or not they meet `where`.
    pub(crate) fn times(&self, window: &Range) -> Statement {
        let (is_readable, is_never) = (&self.expiry.is_readable, &self.expiry.is_never);
        let has_time = format!("CASE WHEN {is_readable} AND NOT ({is_never}) THEN 1 END = 1");
        self.count(window, &has_time)
    }

    fn count(&self, window: &Range, condition: &str) -> Statement {
        let (table, hint) = (&self.target.table, &self.order(&window.scope).hint);
        self.within(window).map(|within| {
            format!("SELECT count(*) FROM {table}{hint} WHERE {within} AND {condition}")
        })
    }

    /// The number of rows whose time is null or precedes all readable ones, up to `span`.
    pub(crate) fn size_before_times(&self, span: u64) -> Statement {
        let Target { table, time, .. } = self.target;
        let mut conditions = Conditions::new(self.target.dialect);
        let is_early = conditions.compare(time, "<", &self.expiry.first);
        Statement {
            text: format!(
                "SELECT count(*) FROM (SELECT 1 AS one FROM {table} \
                 WHERE {} IS NULL OR {is_early} LIMIT {span}) AS scanned",
                time.name
            ),
            parameters: conditions.parameters,
        }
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

    /// The key by which a window's rows are deleted, if not by its range. A `DELETE` on MySQL locks
    /// every row that it reads, and waits for those that it will keep.
    pub(crate) fn listed_key(&self) -> Option<&'a Order> {
        let key = self.target.key.as_ref();
        key.filter(|_| self.target.dialect == Dialect::Mysql)
    }

    /// The keys of a window's expired rows.
    pub(crate) fn expired_keys(&self, key: &Order, window: &Range) -> Statement {
        let (table, hint) = (&self.target.table, &self.order(&window.scope).hint);
        let (values, is_expired) = (values(key), self.is_expired(&self.guards));
        self.within(window).map(|within| {
            format!("SELECT {values} FROM {table}{hint} WHERE {within} AND {is_expired}")
        })
    }

    pub(crate) fn delete_keys(&self, key: &Order, rows: &Rows) -> Statement {
        let mut conditions = Conditions::new(self.target.dialect);
        let tuples = rows.iter().map(|row| row.values());
        let is_time = rows
            .columns()
            .iter()
            .any(|column| column.type_name == "time");
        // With `IN`, MySQL finds no `TIME` among several parameters, and MariaDB does not convert the
        // text in a list of rows to its column's character set.
        let listed = match &key.fields[..] {
            [field] if !is_time => conditions.among(field, tuples.flatten()),
            fields => conditions.equal_to_any(fields, tuples),
        };
        Statement {
            text: self.delete(key, &listed),
            parameters: conditions.parameters,
        }
    }

    pub(crate) fn delete_window(&self, window: &Range) -> Statement {
        self.within(window)
            .map(|within| self.delete(self.order(&window.scope), &within))
    }

    /// Deletes no row, but needs the same privileges and the same lock on the table.
    pub(crate) fn delete_nothing(&self) -> Statement {
        Statement::plain(self.delete(&NO_ORDER, "1 = 0"))
    }

    fn delete(&self, order: &Order, rows: &str) -> String {
        let (table, hint) = (&self.target.table, &order.hint);
        if self.target.dialect == Dialect::Mysql {
            // Only this form takes a hint. A guard would lock the child's rows.
            let is_expired = self.is_expired(&[]);
            format!("DELETE {table} FROM {table}{hint} WHERE {rows} AND {is_expired}")
        } else {
            let is_expired = self.is_expired(&self.guards);
            format!("DELETE FROM {table} WHERE {rows} AND {is_expired}")
        }
    }
}

fn alias(position: usize) -> String {
    format!("aedile_{position}")
}

fn values(order: &Order) -> String {
    let fields = order.fields.iter().enumerate();
    let values = fields.map(|(position, field)| format!("{} AS {}", field.read, alias(position)));
    Vec::from_iter(values).join(", ")
}
