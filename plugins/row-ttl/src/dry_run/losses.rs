//! A dry run: counts the rows that other tables would lose with the expired ones.

use std::cmp::Reverse;
use std::fmt;
use std::ops::AddAssign;

use aedile_plugin::sql::Error;
use aedile_plugin::{Failure, Host};

use crate::count::counts::Count;
use crate::count::scan::Scan;
use crate::db::tolerate;
use crate::dry_run::forecast::{COUNTING_TIME, read_for};
use crate::protect::protection::Protection;
use crate::read::range::Range;
use crate::read::statements::Parents;
use crate::read::walk::Walker;
use crate::rules::row_security;
use crate::table::catalog;
use crate::table::catalog::{Event, Name};
use crate::table::references::Path;
use crate::table::target::CAUTIOUS_SPAN;
use crate::words;

/// A larger table is not read through a key without an index.
const MAX_SCANNED_ROWS: u64 = 100_000;

/// What a table would lose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Counted(Count),
    Estimated(u64),
    Unknown,
}

impl Loss {
    const NONE: Self = Self::Counted(Count {
        rows: 0,
        is_partial: false,
    });

    fn rows(self) -> Option<u64> {
        match self {
            Self::Counted(Count { rows, .. }) | Self::Estimated(rows) => Some(rows),
            Self::Unknown => None,
        }
    }

    /// The loss of a table through two keys, whose rows are often the same.
    fn or(self, other: Self) -> Self {
        match (self, other, self.rows().max(other.rows())) {
            (Self::NONE, loss, _) | (loss, Self::NONE, _) => loss,
            (Self::Counted(one), Self::Counted(_), Some(rows)) if one.is_partial => {
                Self::Counted(Count::exactly(rows).or_more())
            }
            (.., rows) => rows.map_or(Self::Unknown, Self::Estimated),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Counted(count) => count.fmt(f),
            Self::Estimated(rows) => write!(f, "about {}", Count::exactly(*rows)),
            Self::Unknown => f.write_str("an unknown number of rows"),
        }
    }
}

/// The rows at the end of each path.
#[derive(Default)]
struct PathRows(Vec<u64>);

impl AddAssign for PathRows {
    fn add_assign(&mut self, other: Self) {
        self.0.resize(other.0.len(), 0);
        for (total, rows) in self.0.iter_mut().zip(other.0) {
            *total = total.saturating_add(rows);
        }
    }
}

/// The clauses for a preview. `size` is the table's, as far as it is known.
pub(crate) fn clauses(
    host: &impl Host,
    walker: &Walker<'_>,
    protection: &Protection,
    (expired, size): (Count, u64),
) -> Result<Vec<String>, Failure> {
    let Protection { reach, hazards, .. } = protection;
    let (mut readable, mut losses) = (Vec::new(), Vec::new());
    for path in &reach.paths {
        let is_lost = |table: &Name| hazards.tables().all(|hazard| hazard != table);
        let Some(key) = (path.last()).filter(|key| key.action.deletes() && is_lost(&key.child))
        else {
            continue;
        };
        if expired == Count::exactly(0) {
            losses.push((&key.child, Loss::NONE));
        } else if can_count(host, walker, path)? {
            readable.push((&key.child, path));
        } else {
            let share =
                |rows| u128::from(rows) * u128::from(expired.rows) / u128::from(size.max(1));
            let estimate = catalog::estimate(host, walker.db, &key.child)?;
            let loss = estimate.map_or(Loss::Unknown, |rows| Loss::Estimated(share(rows) as u64));
            losses.push((&key.child, loss));
        }
    }
    let (tables, paths): (Vec<_>, Vec<_>) = readable.into_iter().unzip();
    losses.extend(tables.into_iter().zip(count(host, walker, &paths)?));
    let mut clauses = describe(losses);
    clauses.extend(triggered(host, walker, protection)?);
    Ok(clauses)
}

fn can_count(host: &impl Host, walker: &Walker<'_>, path: &Path) -> Result<bool, Error> {
    let Walker { db, statements } = walker;
    for key in path {
        let is_slow =
            !key.is_indexed && catalog::estimate(host, *db, &key.child)? > Some(MAX_SCANNED_ROWS);
        if is_slow || row_security::hides_rows(host, *db, &key.child)? {
            return Ok(false);
        }
    }
    let trial = statements.count_along(path, Parents::None)?;
    Ok(tolerate(db.read(host, &trial))?.is_some())
}

fn count(host: &impl Host, walker: &Walker<'_>, paths: &[&Path]) -> Result<Vec<Loss>, Failure> {
    let Walker { db, statements } = walker;
    if paths.is_empty() {
        return Ok(Vec::new());
    }
    let in_window = |window: &Range| {
        let count = |path: &&Path| {
            db.count(
                host,
                &statements.count_along(path, Parents::Expired(window))?,
            )
        };
        paths
            .iter()
            .map(count)
            .collect::<Result<_, _>>()
            .map(PathRows)
    };
    let span = if paths.iter().copied().flatten().all(|key| key.is_indexed) {
        statements.target.first_span()
    } else {
        CAUTIOUS_SPAN
    };
    let mut scan = Scan::<PathRows>::new(walker.route_in_steps(host)?, span, walker);
    read_for(host, COUNTING_TIME, || {
        scan.step(host, walker, in_window)?;
        Ok(scan.is_done())
    })?;
    let rows = |position| scan.total.0.get(position).copied().unwrap_or_default();
    let loss = |position| Loss::Counted(scan.count(rows(position)));
    Ok((0..paths.len()).map(loss).collect())
}

/// Names every table that would lose rows, the largest loss first.
fn describe(by_key: Vec<(&Name, Loss)>) -> Vec<String> {
    let mut losses: Vec<(&Name, Loss)> = Vec::new();
    for (table, loss) in by_key {
        match losses.iter_mut().find(|(known, _)| *known == table) {
            Some((_, known)) => *known = known.or(loss),
            None => losses.push((table, loss)),
        }
    }
    losses.sort_by_key(|(_, loss)| Reverse(loss.rows()));
    let (mut losing, mut empty) = (Vec::new(), Vec::new());
    for (table, loss) in losses {
        match loss {
            Loss::NONE => empty.push(table),
            _ => losing.push(format!("{loss} from {table}")),
        }
    }
    let mut clauses = Vec::new();
    if !losing.is_empty() {
        clauses.push(format!("would also delete {}", losing.join(", ")));
    }
    if !empty.is_empty() {
        let tables = words::list(&empty);
        clauses.push(format!(
            "deletes also reach {tables}, which would lose no row now"
        ));
    }
    clauses
}

/// Names the tables from which a trigger's source deletes.
fn triggered(
    host: &impl Host,
    walker: &Walker<'_>,
    protection: &Protection,
) -> Result<Option<String>, Error> {
    let reach = &protection.reach;
    if reach.triggers.is_empty() {
        return Ok(None);
    }
    let mut tables = Vec::new();
    for origin in [vec![&walker.statements.target.name], reach.losing_tables()].concat() {
        for (event, table) in catalog::triggered_writes(host, walker.db, Event::Delete, origin)? {
            if event == Event::Delete && !tables.contains(&table) {
                tables.push(table);
            }
        }
    }
    Ok((!tables.is_empty()).then(|| format!("triggers may delete from {}", words::list(&tables))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::references::tests::name;

    #[test]
    fn each_table_is_named_once_and_the_largest_first() {
        let [a, b, c, d, e] = ["a", "b", "c", "d", "e"].map(name);
        let rows = |rows| Loss::Counted(Count::exactly(rows));
        let clauses = describe(vec![
            (&a, Loss::Unknown),
            (&b, rows(0)),
            (&c, rows(5)),
            (&d, rows(7)),
            (&c, rows(9)),
            (&d, rows(0)),
            (&e, Loss::Estimated(8)),
        ]);
        let losing = "would also delete about 9 rows from main.c, about 8 rows from main.e, 7 rows \
                      from main.d, an unknown number of rows from main.a";
        assert_eq!(clauses[0], losing);
        assert!(clauses[1].contains("main.b"), "{clauses:?}");
    }
}
