//! The statements that leave it to the planner how to find rows.
//!
//! They test the time and `where` in plain terms, so that any index or partitioning can serve them.

use aedile_plugin::sql::Dialect;

use super::{ALWAYS, Statements, Verdict, alias, aliases, pages, values};
use crate::db::Statement;
use crate::read::range::{Conditions, Range, Scope};
use crate::table::target::Field;

impl Statements<'_> {
    /// The verdict and the place of up to `limit` rows with these times that are not live.
    fn found(&self, times: &Range, limit: u64) -> (Conditions, String) {
        let target = self.target;
        let mut conditions = Conditions::new(target.dialect);
        let bounds = conditions.ordered(std::slice::from_ref(&target.time), times);
        let place = match target.dialect {
            Dialect::Postgres => "ctid, tableoid".to_owned(),
            _ => values(&self.order(&Scope::Keys).fields),
        };
        let text = format!(
            "SELECT {} AS aedile_verdict, {place} FROM {} \
             WHERE {bounds} AND ({}) AND {} <> {} LIMIT {limit}",
            self.verdict_under(ALWAYS, &self.guards),
            target.table,
            self.condition(),
            self.verdict_under(ALWAYS, &[]),
            Verdict::Live as u8,
        );
        (conditions, text)
    }

    /// The query at the core of the others, for `EXPLAIN`.
    pub(crate) fn lookup(&self, times: &Range, limit: u64) -> Statement {
        let (conditions, text) = self.found(times, limit);
        conditions.finish(text)
    }

    /// Each verdict of the rows that a lookup finds, with its count.
    pub(crate) fn count_lookup(&self, times: &Range, limit: u64) -> Statement {
        self.lookup(times, limit).map(|found| {
            format!("SELECT aedile_verdict, count(*) FROM ({found}) AS found GROUP BY 1")
        })
    }

    /// Lists the first rows in a range among those that a lookup finds.
    pub(crate) fn list_lookup(
        &self,
        times: &Range,
        limit: u64,
        range: &Range,
        rows: u64,
    ) -> Statement {
        let (mut conditions, found) = self.found(times, limit);
        if self.target.dialect == Dialect::Postgres {
            return pages::list_locations(conditions, &found, range, rows);
        }
        let width = self.order(&Scope::Keys).fields.len();
        let field = |position| Field {
            name: alias(position),
            read: alias(position),
        };
        let bounds = conditions.ordered(&(0..width).map(field).collect::<Vec<_>>(), range);
        conditions.finish(format!(
            "SELECT * FROM ({found}) AS found WHERE {bounds} ORDER BY {} LIMIT {rows}",
            aliases(width)
        ))
    }
}
