//! Asks the planner whether it can find rows without reading the table.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error, Row};
use serde::Deserialize;

use crate::db::tolerate;
use crate::read::range::Range;
use crate::read::walk::Walker;
use crate::table::catalog;

/// The most rows that a lookup finds. More are a backlog, which a walk clears.
pub(crate) const MAX_FOUND: u64 = 200_000;
/// The highest cost of a lookup in PostgreSQL's units, which is a few seconds.
const MAX_COST: f64 = 500_000.0;
const MYSQL_EXPLAIN: &str = "EXPLAIN FORMAT = TRADITIONAL";

/// Whether an index or the partitioning leads to the rows with these times that meet `where`.
pub(crate) fn is_cheap(
    host: &impl Host,
    walker: &Walker<'_>,
    times: &Range,
) -> Result<bool, Error> {
    let Walker { db, statements } = walker;
    let target = statements.target;
    let explain = match db.dialect {
        Dialect::Postgres => "EXPLAIN (FORMAT JSON)",
        Dialect::Mysql => MYSQL_EXPLAIN,
        _ => "EXPLAIN QUERY PLAN",
    };
    let query = (statements.lookup(times, MAX_FOUND)).map(|query| format!("{explain} {query}"));
    let Some(plan) = tolerate(db.read(host, &query))? else {
        return Ok(false);
    };
    let text = |row: &Row, column| catalog::text(row, column).unwrap_or_default();
    Ok(match db.dialect {
        Dialect::Postgres => {
            let pages = target.heap.as_ref().map_or(0, |heap| heap.pages);
            let json = plan
                .first()
                .map(|row| row.get_at::<String>(0))
                .transpose()?;
            is_cheap_on_postgres(&json.unwrap_or_default(), pages)
        }
        Dialect::Mysql => {
            let step = |row| MysqlStep {
                is_own: text(row, "table") == target.name.table,
                is_scan: ["ALL", "index"].contains(&text(row, "type").as_str()),
                is_repeated: text(row, "select_type").starts_with("DEPENDENT"),
                rows: estimated_rows(row).unwrap_or(u64::MAX),
            };
            let steps: Vec<_> = plan.iter().map(step).collect();
            is_cheap_on_mysql(&steps, table_rows(host, walker)?.unwrap_or_default())
        }
        _ => {
            let details: Vec<_> = plan.iter().map(|row| text(row, "detail")).collect();
            is_cheap_on_sqlite(&details, &target.column.name)
        }
    })
}

/// The table's size as the planner sees it now. MySQL's catalog can be a day behind that.
pub(crate) fn table_rows(host: &impl Host, walker: &Walker<'_>) -> Result<Option<u64>, Error> {
    let Walker { db, statements } = walker;
    if db.dialect != Dialect::Mysql {
        return catalog::estimate(host, *db, &statements.target.name);
    }
    let query = format!("{MYSQL_EXPLAIN} SELECT 1 FROM {}", statements.target.table);
    let plan = tolerate(db.query(host, &query, ()))?;
    Ok(plan.and_then(|plan| estimated_rows(plan.first()?)))
}

#[derive(Deserialize)]
struct Explained {
    #[serde(rename = "Plan")]
    plan: Node,
}

#[derive(Deserialize)]
struct Node {
    #[serde(rename = "Node Type")]
    kind: String,
    #[serde(rename = "Total Cost")]
    cost: f64,
    #[serde(rename = "Plans", default)]
    children: Vec<Node>,
}

impl Node {
    fn scanning_cost(&self) -> f64 {
        let own = if self.kind == "Seq Scan" {
            self.cost
        } else {
            0.0
        };
        own + self.children.iter().map(Self::scanning_cost).sum::<f64>()
    }
}

/// A scan costs more than 1 for each page, so those of a cheap plan leave most of the table out.
fn is_cheap_on_postgres(json: &str, table_pages: u64) -> bool {
    serde_json::from_str(json).is_ok_and(|[Explained { plan }]: [Explained; 1]| {
        plan.cost <= MAX_COST && plan.scanning_cost() < table_pages as f64
    })
}

/// How MySQL reads one table.
#[derive(Clone, Copy)]
struct MysqlStep {
    is_own: bool,
    is_scan: bool,
    /// Whether it is read for each row.
    is_repeated: bool,
    rows: u64,
}

/// MariaDB gives them as text. A step without a table has none.
fn estimated_rows(step: &Row) -> Option<u64> {
    let digits: Option<String> = step.get("rows").ok()?;
    digits.map_or(Some(0), |digits| digits.parse().ok())
}

/// A scan of some partitions shows only in its number of rows.
fn is_cheap_on_mysql(steps: &[MysqlStep], table_rows: u64) -> bool {
    steps.iter().all(|step| {
        let is_wasteful = step.is_repeated || (step.is_own && step.rows > table_rows / 2);
        step.rows <= MAX_FOUND && !(step.is_scan && is_wasteful)
    })
}

/// SQLite gives no costs, and its writers can wait for a read. So no table may be scanned, and the
/// index must bound the time.
fn is_cheap_on_sqlite(details: &[String], time: &str) -> bool {
    let bounds_time = |detail: &String| {
        let terms = detail.rsplit_once(" (").map_or("", |(_, terms)| terms);
        let mut terms = terms.trim_end_matches(')').split(" AND ");
        terms.any(|term| term.strip_suffix("<?").or(term.strip_suffix(">?")) == Some(time))
    };
    let is_scan = |detail: &String| detail.starts_with("SCAN") || detail.contains("AUTOMATIC");
    details.iter().any(bounds_time) && !details.iter().any(is_scan)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn postgres_may_scan_only_a_part_of_the_table() {
        let node = |kind, cost| json!({"Node Type": kind, "Total Cost": cost});
        for (cost, steps, is_cheap) in [
            (9, vec![node("Index Scan", 9)], true),
            (900_000, vec![node("Index Scan", 900_000)], false),
            (
                900,
                vec![node("Seq Scan", 600), node("Seq Scan", 300)],
                true,
            ),
            // The limit makes a scan of everything look cheap.
            (
                50,
                vec![node("Seq Scan", 600), node("Seq Scan", 600)],
                false,
            ),
        ] {
            let plan =
                json!([{"Plan": {"Node Type": "Limit", "Total Cost": cost, "Plans": steps}}]);
            assert_eq!(
                is_cheap_on_postgres(&plan.to_string(), 1000),
                is_cheap,
                "{plan}"
            );
        }
        assert!(!is_cheap_on_postgres("", 1000));
    }

    #[test]
    fn mysql_may_scan_only_some_partitions_or_another_table_once() {
        for (is_own, is_scan, is_repeated, rows, is_cheap) in [
            (true, false, false, 900, true),
            (true, false, false, MAX_FOUND + 1, false),
            (true, true, false, 100, true),
            (true, true, false, 900, false),
            (false, true, false, 900, true),
            (false, true, true, 10, false),
        ] {
            let step = MysqlStep {
                is_own,
                is_scan,
                is_repeated,
                rows,
            };
            assert_eq!(is_cheap_on_mysql(&[step], 1000), is_cheap, "{rows}");
        }
    }

    #[test]
    fn sqlite_must_search_by_the_time() {
        let by_time = "SEARCH t USING INDEX i (status=? AND seen>? AND seen<?)";
        for (details, is_cheap) in [
            (&[by_time][..], true),
            (
                &[by_time, "CORRELATED SCALAR SUBQUERY 1", "SCAN holds"],
                false,
            ),
            (
                &["SEARCH t USING INDEX i (status=? AND last_seen<?)"],
                false,
            ),
            (&["SCAN t"], false),
        ] {
            let details: Vec<_> = details.iter().map(ToString::to_string).collect();
            assert_eq!(
                is_cheap_on_sqlite(&details, "seen"),
                is_cheap,
                "{details:?}"
            );
        }
    }
}
