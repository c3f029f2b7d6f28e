//! The statements on a job's table. Each reads a bounded part of one index.

use std::time::Duration;

use aedile_plugin::TimestampMs;
use aedile_plugin::sql::{Dialect, Error, Rows};

use crate::catalog::Reference;
use crate::db::Statement;
use crate::expiry::{self, Expiry};
use crate::range::{Conditions, Range, Scope, all, any};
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
    pub(crate) expiry: Expiry,
    /// Conditions that are true of a row that a foreign key protects.
    guards: Vec<String>,
}

impl<'a> Statements<'a> {
    pub(crate) fn new(target: &'a Target, now: TimestampMs, ttl: Duration) -> Result<Self, String> {
        let cutoff = expiry::cutoff(now, ttl)?;
        Ok(Self {
            target,
            expiry: Expiry::new(target.dialect, &target.time.name, &target.meaning, cutoff),
            guards: Vec::new(),
        })
    }

    /// Makes the statements recognise the rows that a foreign key protects.
    pub(crate) fn guard(&mut self, reference: &Reference) -> Result<(), Error> {
        self.guards.push(self.is_referred_to(reference)?);
        Ok(())
    }

    /// Reads no row, but fails if the login cannot use this guard.
    pub(crate) fn try_guard(&self, reference: &Reference) -> Result<String, Error> {
        let (table, guard) = (&self.target.table, self.is_referred_to(reference)?);
        Ok(format!("SELECT {guard} FROM {table} LIMIT 0"))
    }

    fn is_referred_to(&self, reference: &Reference) -> Result<String, Error> {
        let Target { dialect, table, .. } = self.target;
        let equal = |parent: &str, child: &str| {
            let (parent, child) = (dialect.quote(parent)?, dialect.quote(child)?);
            Ok::<_, Error>(format!("{table}.{parent} = aedile_child.{child}"))
        };
        let (mut terms, mut is_same_row) = (Vec::new(), Vec::new());
        for (child, parent) in &reference.columns {
            terms.push(equal(parent, child)?);
            is_same_row.push(equal(parent, parent)?);
        }
        if reference.child == self.target.name {
            terms.push(format!("({}) IS NOT TRUE", all(is_same_row.into_iter())));
        }
        let (child, terms) = (reference.child.quote(*dialect)?, all(terms.into_iter()));
        Ok(format!(
            "EXISTS (SELECT 1 FROM {child} AS aedile_child WHERE {terms})"
        ))
    }

    /// An expression for a row's [`Verdict`]. No index can serve it, so the planner must use the
    /// one of the range, whatever its statistics say.
    fn verdict(&self, guards: &[String]) -> String {
        let [live, expired, unreadable, protected] = [
            Verdict::Live,
            Verdict::Expired,
            Verdict::Unreadable,
            Verdict::Protected,
        ]
        .map(|verdict| verdict as u8);
        let (time, is_readable, is_old) = (
            &self.target.time.name,
            &self.expiry.is_readable,
            &self.expiry.is_old,
        );
        let condition = self.target.condition.as_deref().unwrap_or("1 = 1");
        let is_guarded = any(guards.iter().cloned());
        format!(
            "CASE WHEN {is_readable} THEN CASE WHEN {is_old} AND ({condition}) \
             THEN CASE WHEN {is_guarded} THEN {protected} ELSE {expired} END ELSE {live} END \
             WHEN {time} IS NOT NULL AND ({condition}) THEN {unreadable} ELSE {live} END"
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

    /// The number of rows, up to `span`, and how many of those are unreadable.
    pub(crate) fn sample(&self, range: &Range, span: u64) -> Statement {
        let (verdict, unreadable) = (self.verdict(&[]), Verdict::Unreadable as u8);
        self.in_order(range).map(|rows| {
            format!(
                "SELECT count(*), count(CASE WHEN verdict = {unreadable} THEN 1 END) \
                 FROM (SELECT {verdict} AS verdict {rows} LIMIT {span}) AS scanned"
            )
        })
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
        let listed = conditions.among(&key.fields, rows.iter().map(|row| row.values()));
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
