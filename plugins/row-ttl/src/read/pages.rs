//! Locations in a PostgreSQL table, and ranges of its pages.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use aedile_plugin::sql::Value;

use crate::read::range::{Range, Scope, Tuple};

/// Where a version of a row is stored. Partitions have the same pages and slots, so the table
/// tells their rows apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Location {
    page: u32,
    slot: u32,
    pub(crate) table: u32,
}

impl Location {
    pub(crate) fn page_start(page: u64) -> Self {
        Self {
            page: page.try_into().unwrap_or(u32::MAX),
            ..Self::default()
        }
    }

    /// A damaged tuple stands for the table's start.
    pub(crate) fn of(tuple: &[Value]) -> Self {
        let number = |value: i64| u32::try_from(value).unwrap_or_default();
        match *tuple {
            [
                Value::Integer(page),
                Value::Integer(slot),
                Value::Integer(table),
            ] => Self {
                page: number(page),
                slot: number(slot),
                table: number(table),
            },
            _ => Self::default(),
        }
    }

    /// A range of locations includes its start and excludes its end.
    pub(crate) fn at(bound: &Bound<Tuple>) -> Self {
        match bound {
            Included(tuple) | Excluded(tuple) => Self::of(tuple),
            Unbounded => Self::default(),
        }
    }

    pub(crate) fn tuple(self) -> Tuple {
        let numbers = [self.page, self.slot, self.table];
        numbers.map(|number| Value::Integer(number.into())).into()
    }

    pub(crate) fn ctid(self) -> String {
        format!("({},{})", self.page, self.slot)
    }

    /// Reads the text of an array of a table's `ctid`s.
    pub(crate) fn parse_all(text: &str, table: u32) -> impl Iterator<Item = Self> {
        let numbers = text.split(|c: char| !c.is_ascii_digit());
        let mut numbers = numbers.filter_map(|digits| digits.parse().ok());
        std::iter::from_fn(move || {
            let (page, slot) = (numbers.next()?, numbers.next()?);
            Some(Self { page, slot, table })
        })
    }
}

/// The range of this many pages from a table's start.
pub(crate) fn up_to(end: u64) -> Range {
    Range {
        scope: Scope::Pages,
        from: Included(Location::default().tuple()),
        to: Excluded(Location::page_start(end).tuple()),
    }
}

/// The range of all pages that a table can have.
pub(crate) fn all() -> Range {
    up_to(u64::from(u32::MAX - 1))
}

/// Where a range's first `pages` end, unless they are all that it has.
pub(crate) fn end_of(range: &Range, pages: u64) -> Option<Tuple> {
    let first = u64::from(Location::at(&range.from).page);
    let end = Location::page_start(first.saturating_add(pages.max(1)));
    (end < Location::at(&range.to)).then(|| end.tuple())
}

/// The pages that a range covers. It is at least 1.
pub(crate) fn count(range: &Range) -> u64 {
    let [from, to] = [&range.from, &range.to].map(|bound| Location::at(bound).page);
    to.saturating_sub(from).max(1).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_read_and_ordered_as_numbers() {
        let text = r#"{"(10,2)","(9,11)","(4294967294,291)"}"#;
        let mut found: Vec<_> = Location::parse_all(text, 7).collect();
        found.sort_unstable();
        let ctids = found
            .iter()
            .map(|found| Location::of(&found.tuple()).ctid());
        assert!(ctids.eq(["(9,11)", "(10,2)", "(4294967294,291)"]));
    }

    #[test]
    fn windows_cover_each_page_once() {
        let (mut rest, mut covered) = (up_to(25), Vec::new());
        while let Some(end) = end_of(&rest, 10) {
            let window;
            (window, rest) = rest.split(end);
            covered.push(count(&window));
        }
        assert_eq!((covered, count(&rest)), (vec![10, 10], 5));
    }
}
