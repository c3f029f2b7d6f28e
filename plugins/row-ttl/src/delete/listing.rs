//! The rows at the start of a range that are not live, from which a sweep takes several batches.
//!
//! A listing lasts for a tick at most, and can be out of date. Each `DELETE` tests its rows again.

use std::ops::Bound::Included;

use aedile_plugin::sql::{Error, Rows};

use crate::read::pages::Location;
use crate::read::range::{Range, Tuple};
use crate::read::statements::Verdict;
use crate::read::walk::{Census, Listed};

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    verdict: Verdict,
    /// Its place in the range's order.
    position: Tuple,
    /// Its key, if the position does not identify it.
    key: Tuple,
}

impl Entry {
    /// Reads rows that have a verdict, a position of this many fields, and perhaps a key.
    pub(crate) fn read_keys(rows: &Rows, width: usize) -> Result<Vec<Self>, Error> {
        let entries = rows.iter().map(|row| {
            let mut values = row.values().iter().skip(1).cloned();
            Ok(Self {
                verdict: Verdict::of(row.get_at(0)?),
                position: values.by_ref().take(width).collect(),
                key: values.collect(),
            })
        });
        entries.collect()
    }

    /// Reads rows that have a verdict, a table and `ctid`s, and puts the locations in order.
    pub(crate) fn read_locations(rows: &Rows) -> Result<Vec<Self>, Error> {
        let mut found = Vec::new();
        for row in rows {
            let (verdict, ctids) = (Verdict::of(row.get_at(0)?), row.get_at::<String>(2)?);
            let locations = Location::parse_all(&ctids, row.get_at(1)?);
            found.extend(locations.map(|location| (location, verdict)));
        }
        found.sort_by_key(|&(location, _)| location);
        let entry = |(location, verdict): (Location, _)| Self {
            verdict,
            position: location.tuple(),
            key: Tuple::new(),
        };
        Ok(found.into_iter().map(entry).collect())
    }

    fn identity(&self) -> &Tuple {
        if self.key.is_empty() {
            &self.position
        } else {
            &self.key
        }
    }
}

#[derive(Debug)]
pub(crate) struct Listing {
    /// The range, as it was when it was listed.
    range: Range,
    entries: Vec<Entry>,
    /// Where the rows that were not read begin, unless the range has no others.
    end: Option<Tuple>,
    /// The first entry in the route's next range.
    next: usize,
    /// The table's size as MySQL's planner saw it then, or 0.
    pub(crate) table_rows: u64,
}

impl Listing {
    /// `entries` are all before `end`, unless there are more than `capacity`. The listing then ends
    /// before the first that does not fit, and those with the same position.
    pub(crate) fn new(
        range: &Range,
        mut entries: Vec<Entry>,
        mut end: Option<Tuple>,
        capacity: u64,
    ) -> Self {
        if let Some(cut) = cut(&entries, capacity as usize) {
            end = entries.drain(cut..).next().map(|entry| entry.position);
        }
        Self {
            range: range.clone(),
            entries,
            end,
            next: 0,
            table_rows: 0,
        }
    }

    pub(crate) fn end(&self) -> Option<&Tuple> {
        self.end.as_ref()
    }

    /// Counts the rows that the route has yet to pass.
    pub(crate) fn census(&self) -> Census {
        let mut census = Census::default();
        for entry in &self.entries[self.next..] {
            census.add(entry.verdict, 1);
        }
        census
    }

    /// Moves to the start of the route's next range, if that is among the remaining rows. A route
    /// that has gone back needs a new listing, because this one has rows that are gone.
    pub(crate) fn resume(mut self, range: &Range) -> Option<Self> {
        if *range == self.range && self.next == 0 {
            return Some(self);
        }
        let Included(from) = &range.from else {
            return None;
        };
        let mut remaining = self.entries[self.next..].iter();
        self.next += remaining.position(|entry| entry.position == *from)?;
        (range.scope == self.range.scope && range.to == self.range.to).then_some(self)
    }

    /// The end and the rows of the next window, which has up to this many expired rows. If more of
    /// them share the first position, it has none and ends there.
    pub(crate) fn window(&self, rows: u64) -> (Option<Tuple>, Listed) {
        let entries = &self.entries[self.next..];
        let mut expired = (0..entries.len()).filter(|&at| entries[at].verdict == Verdict::Expired);
        let cut = expired.nth(rows as usize).and_then(|at| cut(entries, at));
        let (taken, rest) = entries.split_at(cut.unwrap_or(entries.len()));
        let mut listed = Listed::default();
        for entry in taken {
            match entry.verdict {
                Verdict::Expired => listed.expired.push(entry.identity().clone()),
                verdict => listed.others.add(verdict, 1),
            }
        }
        let end = rest.first().map(|entry| &entry.position);
        (end.or(self.end()).cloned(), listed)
    }
}

/// The first entry with the position of the one at this index, if that exists.
fn cut(entries: &[Entry], at: usize) -> Option<usize> {
    let position = &entries.get(at)?.position;
    let before = entries[..at]
        .iter()
        .rposition(|entry| entry.position != *position);
    Some(before.map_or(0, |before| before + 1))
}

#[cfg(test)]
mod tests {
    use Verdict::{Expired, Unreadable};
    use aedile_plugin::sql::Value;

    use super::*;
    use crate::read::range::Scope;
    use crate::read::walk::Window;

    fn tuple(number: i64) -> Tuple {
        vec![Value::Integer(number)]
    }

    /// Each row's key is its index.
    fn listing(rows: &[(i64, Verdict)], capacity: u64) -> Listing {
        let entry = |(key, &(position, verdict))| Entry {
            verdict,
            position: tuple(position),
            key: tuple(key),
        };
        let entries = (0..).zip(rows).map(entry).collect();
        Listing::new(
            &Range::all(Scope::Times),
            entries,
            Some(tuple(99)),
            capacity,
        )
    }

    #[test]
    fn every_row_is_in_one_window_whatever_their_sizes() {
        let rows: Vec<_> = (0..30)
            .map(|n| (n, [Expired, Unreadable, Expired][n as usize % 3]))
            .collect();
        for size in 1..25 {
            let (mut next, mut range) = (Some(listing(&rows, 27)), Range::all(Scope::Times));
            let (mut expired, mut others) = (Vec::new(), 0);
            while let Some(listing) = next {
                let (end, listed) = listing.window(size);
                assert!(listed.expired.len() as u64 <= size);
                expired.extend(listed.expired);
                others += listed.others.rows();
                range = Window::of(&range, end).rest.unwrap();
                next = listing.resume(&range);
            }
            assert!(
                expired
                    .into_iter()
                    .eq((0..27).filter(|n| n % 3 != 1).map(tuple))
            );
            assert_eq!((others, range.from), (9, Included(tuple(27))));
        }
    }

    #[test]
    fn rows_with_the_same_position_stay_together() {
        let rows = [1, 2, 2, 2, 3, 3].map(|position| (position, Expired));
        let window = |size, capacity| {
            let (end, listed) = listing(&rows, capacity).window(size);
            (end.unwrap(), listed.expired.len())
        };
        assert_eq!(window(3, 6), (tuple(2), 1));
        assert_eq!(window(9, 5), (tuple(3), 4));
        assert_eq!(window(9, 6), (tuple(99), 6));
    }

    #[test]
    fn a_listing_serves_only_the_rest_of_its_range() {
        let from = |scope, position| Range {
            from: Included(tuple(position)),
            ..Range::all(scope)
        };
        let rows = [1, 2, 3].map(|position| (position, Expired));
        let ahead = || listing(&rows, 9).resume(&from(Scope::Times, 2)).unwrap();
        assert_eq!(ahead().census().expired, 2);
        for other in [
            Range::all(Scope::Times),
            from(Scope::Times, 1),
            from(Scope::Keys, 3),
        ] {
            assert!(ahead().resume(&other).is_none(), "{other:?}");
        }
    }
}
