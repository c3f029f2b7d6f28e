//! Ranges of an index, and the conditions that select them.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use aedile_plugin::sql::{Dialect, Rows, Value};
use serde::{Deserialize, Serialize};

use crate::db::Statement;
use crate::table::target::Field;

/// A position in an order, with one value for each field.
pub(crate) type Tuple = Vec<Value>;

pub(crate) fn tuples(rows: &Rows) -> Vec<Tuple> {
    rows.iter().map(|row| row.values().to_vec()).collect()
}

/// The rows and the order that a range refers to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Scope {
    /// All rows, by key.
    Keys,
    /// All rows, by time.
    Times,
    /// The rows with this time, by key.
    Tie(Value),
    /// All rows, by their [`Location`](crate::read::pages::Location) in a PostgreSQL table.
    Pages,
    /// The rows with these times that meet `where`, found as the planner sees fit. They are ordered
    /// by location on PostgreSQL, and otherwise by key.
    Lookup(Box<Range>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Range {
    pub(crate) scope: Scope,
    pub(crate) from: Bound<Tuple>,
    pub(crate) to: Bound<Tuple>,
}

impl Range {
    pub(crate) fn all(scope: Scope) -> Self {
        Self {
            scope,
            from: Unbounded,
            to: Unbounded,
        }
    }

    pub(crate) fn times(from: Bound<Value>, to: Bound<Value>) -> Self {
        Self {
            scope: Scope::Times,
            from: from.map(|time| vec![time]),
            to: to.map(|time| vec![time]),
        }
    }

    /// The one position that it covers, if there is no other.
    pub(crate) fn point(&self) -> Option<&Tuple> {
        match (&self.from, &self.to) {
            (Included(from), Included(to)) if from == to => Some(from),
            _ => None,
        }
    }

    /// Divides it before a row's position. If the range starts there, several rows share that
    /// position, and they form the first part. Either way, the second part is smaller than the whole.
    pub(crate) fn split(&self, at: Tuple) -> (Self, Self) {
        let (end, start) = match &self.from {
            Included(from) if *from == at => (Included(at.clone()), Excluded(at)),
            _ => (Excluded(at.clone()), Included(at)),
        };
        let (mut first, mut second) = (self.clone(), self.clone());
        (first.to, second.from) = (end, start);
        (first, second)
    }
}

/// Some rows of the table.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Subset<'a> {
    /// Those in a short range.
    Range(&'a Range),
    /// Those at these locations on PostgreSQL, and otherwise those with these keys.
    Listed(&'a [Tuple]),
}

/// One end of a range.
#[derive(Clone, Copy)]
struct End<'a> {
    values: &'a [Value],
    /// The comparison for all fields but the last.
    strict: &'static str,
    last: &'static str,
}

impl<'a> End<'a> {
    fn of(bound: &'a Bound<Tuple>, strict: &'static str, inclusive: &'static str) -> Option<Self> {
        let (values, last) = match bound {
            Included(values) => (values, inclusive),
            Excluded(values) => (values, strict),
            Unbounded => return None,
        };
        Some(Self {
            values,
            strict,
            last,
        })
    }

    fn both(range: &'a Range) -> [Option<Self>; 2] {
        [
            Self::of(&range.from, ">", ">="),
            Self::of(&range.to, "<", "<="),
        ]
    }
}

/// Writes conditions and collects their parameters. They must be used in the order of the calls.
pub(crate) struct Conditions {
    dialect: Dialect,
    parameters: Vec<Value>,
}

impl Conditions {
    pub(crate) fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            parameters: Vec::new(),
        }
    }

    /// The statement with this text, which has all the conditions.
    pub(crate) fn finish(self, text: String) -> Statement {
        let parameters = self.parameters;
        Statement { text, parameters }
    }

    pub(crate) fn compare(&mut self, field: &Field, operator: &str, value: &Value) -> String {
        format!("{} {operator} {}", field.name, self.bind(value))
    }

    /// Selects the rows with these values in one field.
    pub(crate) fn among<'a>(
        &mut self,
        field: &Field,
        values: impl Iterator<Item = &'a Value>,
    ) -> String {
        let marks: Vec<_> = values.map(|value| self.bind(value)).collect();
        format!("{} IN ({})", field.name, marks.join(", "))
    }

    /// The same for any fields on SQLite, which uses an index only for a `SELECT` of them.
    pub(crate) fn among_rows<'a>(
        &mut self,
        fields: &[Field],
        tuples: impl Iterator<Item = &'a [Value]>,
    ) -> String {
        let rows: Vec<_> = tuples.map(|tuple| self.row(tuple)).collect();
        format!(
            "({}) IN (SELECT * FROM (VALUES {}))",
            names(fields),
            rows.join(", ")
        )
    }

    /// The same for any fields, with a comparison for each value.
    pub(crate) fn equal_to_any<'a>(
        &mut self,
        fields: &[Field],
        tuples: impl Iterator<Item = &'a [Value]>,
    ) -> String {
        any(tuples.map(|tuple| {
            let terms = fields.iter().zip(tuple);
            all(terms.map(|(field, value)| self.compare(field, "=", value)))
        }))
    }

    /// Selects the integers from one to a higher one. MariaDB locks the row that ends the scan of a
    /// range, so the last one stands alone.
    pub(crate) fn between(&mut self, field: &Field, (first, last): (i64, i64)) -> String {
        let [from, to, last] = [first, last - 1, last].map(|key| self.bind(&Value::Integer(key)));
        format!("({0} BETWEEN {from} AND {to} OR {0} = {last})", field.name)
    }

    /// Selects a range for a scan in order.
    pub(crate) fn ordered(&mut self, fields: &[Field], range: &Range) -> String {
        let ends = End::both(range).into_iter().flatten();
        all(ends.map(|end| self.beyond(fields, end)))
    }

    /// Selects a range for a scan that must stop at its end.
    pub(crate) fn enclosed(&mut self, fields: &[Field], range: &Range) -> String {
        match End::both(range) {
            // PostgreSQL ends the scan for a row comparison by its first field alone, which a
            // whole tenant may share.
            [from, Some(to)] if self.dialect == Dialect::Postgres && fields.len() > 1 => {
                let pieces = self.pieces(fields, from, to);
                // Values that differ here can be equal in their collation.
                let exact = self.ordered(fields, range);
                format!("{pieces} AND ({exact}) IS TRUE")
            }
            _ => self.ordered(fields, range),
        }
    }

    fn beyond(&mut self, fields: &[Field], end: End<'_>) -> String {
        if self.dialect == Dialect::Mysql {
            // MySQL uses no index for a row comparison.
            any((0..fields.len()).map(|depth| self.piece(fields, end, depth)))
        } else {
            format!("({}) {} {}", names(fields), end.last, self.row(end.values))
        }
    }

    /// Covers a range with conditions that each fix some fields and bound the next.
    fn pieces(&mut self, fields: &[Field], from: Option<End<'_>>, to: End<'_>) -> String {
        let pairs = from
            .iter()
            .flat_map(|from| from.values.iter().zip(to.values));
        let shared = pairs
            .take(fields.len() - 1)
            .take_while(|(a, b)| a == b)
            .count();
        let ends = || from.into_iter().chain([to]);
        let mut pieces = vec![all(ends().map(|end| self.piece(fields, end, shared)))];
        for end in ends() {
            pieces.extend((shared + 1..fields.len()).map(|depth| self.piece(fields, end, depth)));
        }
        any(pieces.into_iter())
    }

    /// The rows that equal `end` in `depth` fields, and are within it in the next.
    fn piece(&mut self, fields: &[Field], end: End<'_>, depth: usize) -> String {
        let is_last = depth + 1 == fields.len();
        let bound = if is_last { end.last } else { end.strict };
        let operators = std::iter::repeat_n("=", depth).chain([bound]);
        let terms = operators.zip(fields.iter().zip(end.values));
        all(terms.map(|(operator, (field, value))| self.compare(field, operator, value)))
    }

    fn row(&mut self, values: &[Value]) -> String {
        let marks = Vec::from_iter(values.iter().map(|value| self.bind(value)));
        format!("({})", marks.join(", "))
    }

    pub(crate) fn bind(&mut self, value: &Value) -> String {
        self.parameters.push(value.clone());
        self.dialect.placeholder(self.parameters.len())
    }
}

/// The first and the last of several distinct keys, if they are all the integers between those.
pub(crate) fn consecutive(keys: &[Tuple]) -> Option<(i64, i64)> {
    let (mut first, mut last) = (i64::MAX, i64::MIN);
    for key in keys {
        let [Value::Integer(key)] = key[..] else {
            return None;
        };
        (first, last) = (first.min(key), last.max(key));
    }
    let has_no_gap = keys.len() > 1 && last.abs_diff(first) == keys.len() as u64 - 1;
    has_no_gap.then_some((first, last))
}

fn names(fields: &[Field]) -> String {
    Vec::from_iter(fields.iter().map(|field| field.name.as_str())).join(", ")
}

pub(crate) fn all(terms: impl Iterator<Item = String>) -> String {
    let joined = terms.reduce(|all, term| format!("{all} AND {term}"));
    joined.unwrap_or_else(|| "1 = 1".to_owned())
}

/// The join along a foreign key. Each of the child's quoted columns comes with the parent's.
pub(crate) fn key_join(parent: &str, child: &str, columns: &[(String, String)]) -> String {
    let term = |(own, referred): &(String, String)| format!("{parent}.{referred} = {child}.{own}");
    all(columns.iter().map(term))
}

pub(crate) fn any(terms: impl Iterator<Item = String>) -> String {
    let joined = terms.reduce(|any, term| any + " OR " + &term);
    format!("({})", joined.as_deref().unwrap_or("1 = 0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tuple(values: &[i64]) -> Tuple {
        values.iter().copied().map(Value::Integer).collect()
    }

    fn keys(from: Bound<&[i64]>, to: Bound<&[i64]>) -> Range {
        Range {
            scope: Scope::Keys,
            from: from.map(tuple),
            to: to.map(tuple),
        }
    }

    #[test]
    fn a_split_always_advances() {
        let range = keys(Included(&[1]), Unbounded);
        let (first, second) = range.split(tuple(&[5]));
        assert_eq!(first, keys(Included(&[1]), Excluded(&[5])));
        assert_eq!(second, keys(Included(&[5]), Unbounded));
        let (first, second) = range.split(tuple(&[1]));
        assert_eq!(first.point(), Some(&tuple(&[1])));
        assert_eq!(second, keys(Excluded(&[1]), Unbounded));
    }

    #[test]
    fn only_keys_without_a_gap_are_consecutive() {
        let ends = |keys: &[i64]| consecutive(&keys.chunks(1).map(tuple).collect::<Vec<_>>());
        assert_eq!(ends(&[0, -1, 1]), Some((-1, 1)));
        for keys in [&[][..], &[5], &[1, 2, 4], &[i64::MIN, i64::MAX]] {
            assert_eq!(ends(keys), None, "{keys:?}");
        }
    }

    #[test]
    fn each_dialect_gets_a_form_that_its_index_can_bound() {
        let fields = ["a", "b"].map(|name| Field {
            name: name.to_owned(),
            read: name.to_owned(),
        });
        for (dialect, to, expected) in [
            (
                Dialect::Sqlite,
                [2, 3],
                "(a, b) >= (?, ?) AND (a, b) < (?, ?)",
            ),
            (
                Dialect::Mysql,
                [2, 3],
                "(a > ? OR a = ? AND b >= ?) AND (a < ? OR a = ? AND b < ?)",
            ),
            (
                Dialect::Postgres,
                [2, 3],
                "(a > $1 AND a < $2 OR a = $3 AND b >= $4 OR a = $5 AND b < $6) AND ",
            ),
            (
                Dialect::Postgres,
                [1, 9],
                "(a = $1 AND b >= $2 AND a = $3 AND b < $4) AND ",
            ),
        ] {
            let range = keys(Included(&[1, 7]), Excluded(&to));
            let text = Conditions::new(dialect).enclosed(&fields, &range);
            assert!(text.starts_with(expected), "{text}");
        }
    }
}
