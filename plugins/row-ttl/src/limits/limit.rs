//! Decides whether a run may delete what it has found.

use std::fmt;
use std::str::FromStr;

use aedile_plugin::approval;
use serde::{Deserialize, Serialize};

use crate::count::counts::Count;
use crate::limits::selection::Standing;

/// A share has up to this many digits after the point.
const DECIMALS: usize = 6;
/// One percent, in the unit of a share.
const PERCENT: u64 = 1_000_000;

/// The most that one run may delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    Rows(u64),
    /// Of the table, in millionths of a percent.
    Share(u64),
    /// What a new selection may delete. It judges the count, but does not stop a run that has passed.
    Most(Base),
}

/// The rows of which a limit is a share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Base {
    Table,
    /// Those that a run would delete, and those that only `ttl` keeps. Rows that stay for another
    /// reason, such as `where`, would hide a slip in `ttl`.
    Expirable,
}

/// What a run may delete if nothing stops it.
pub(crate) const UNLIMITED: u64 = u64::MAX;

/// An operator's permission for one run to exceed the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Approval {
    UpTo(u64),
    /// It may have been meant for other rows, unless its number shows otherwise.
    Exactly(u64),
    /// It may have been used already, or was for other rows.
    Void,
}

impl Approval {
    /// The rows that it allows to a run that has found this many.
    pub(crate) fn rows(self, found: u64) -> Option<u64> {
        match self {
            Self::UpTo(rows) => Some(rows),
            Self::Exactly(rows) => (rows == found).then_some(rows),
            Self::Void => None,
        }
    }
}

/// What a limit says about the rows that a run has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Judgement {
    /// The run may delete up to this many.
    Within(u64),
    /// It depends on rows of the table that have not been counted.
    NeedsSize,
    Exceeded(Limit),
}

/// The limits that bind a run.
pub(crate) fn binding(max_delete: Option<Limit>, standing: Standing) -> Vec<Limit> {
    let most = match standing {
        Standing::Settled => None,
        Standing::New => Some(Limit::Most(Base::Table)),
        Standing::Doubtful => Some(Limit::Most(Base::Expirable)),
    };
    match max_delete {
        Some(Limit::Share(share)) if share == 100 * PERCENT => Vec::new(),
        Some(share @ Limit::Share(_)) => vec![share],
        _ => most.into_iter().chain(max_delete).collect(),
    }
}

/// The base of the limits that bind a run. At most one of them is a share.
pub(crate) fn base(limits: &[Limit]) -> Base {
    match limits.first() {
        Some(&Limit::Most(base)) => base,
        _ => Base::Table,
    }
}

/// `size` is a real count of the limits' [`base`], never an estimate.
pub(crate) fn judge(
    limits: &[Limit],
    found: u64,
    approval: Option<Approval>,
    size: Count,
) -> Judgement {
    let approved = approval.and_then(|approval| approval.rows(found));
    let (mut most, mut needs_size) = (UNLIMITED, false);
    for &limit in limits {
        let allowed = limit.rows(size.rows).max(approved.unwrap_or_default());
        match limit {
            Limit::Most(_) if found <= allowed => {}
            _ if found <= allowed => most = most.min(allowed),
            Limit::Share(_) | Limit::Most(_) if size.is_partial => needs_size = true,
            _ => return Judgement::Exceeded(limit),
        }
    }
    if needs_size {
        Judgement::NeedsSize
    } else {
        Judgement::Within(most)
    }
}

/// Whether the old rows and all rows on random pages rule out that a run deletes most of the table.
///
/// That many rows fill at least 130 pages. Even if each page is all old or all live, a table that
/// exceeds the limit gives such a sample less than once in a million times.
pub(crate) fn is_far_from_most((old, all): (u64, u64)) -> bool {
    all >= 40_000 && old * 5 <= all * 3
}

impl Limit {
    fn rows(self, size: u64) -> u64 {
        match self {
            Self::Rows(rows) => rows,
            Self::Share(share) => {
                (u128::from(size) * u128::from(share) / u128::from(100 * PERCENT)) as u64
            }
            Self::Most(_) => approval::most_of(size),
        }
    }

    /// Says that a count exceeds it, for a base of this size.
    pub(crate) fn excess(self, size: u64) -> String {
        let [rows, size] = [self.rows(size), size].map(Count::exactly);
        match self {
            Self::Rows(_) => format!("exceeds `max-delete` of {self}"),
            Self::Share(_) => format!("exceeds `max-delete` of {rows} ({self} of {size})"),
            Self::Most(Base::Table) => {
                format!("is over {self} of the table's {size}, under new settings")
            }
            Self::Most(Base::Expirable) => {
                format!("is over {self} of the {size} that can expire, under a short new `ttl`")
            }
        }
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Rows(rows) => Count::exactly(rows).fmt(f),
            Self::Share(share) => {
                let number = format!("{}.{:0DECIMALS$}", share / PERCENT, share % PERCENT);
                write!(f, "{}%", number.trim_end_matches('0').trim_end_matches('.'))
            }
            Self::Most(_) => write!(f, "{}%", approval::MOST_PERCENT),
        }
    }
}

impl fmt::Display for Base {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Table => "the table",
            Self::Expirable => "the rows that can expire",
        })
    }
}

impl FromStr for Limit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let limit = match text.trim().strip_suffix('%') {
            Some(number) => share(number.trim_end()).map(Self::Share),
            None => rows(text).map(Self::Rows),
        };
        match limit {
            Some(Self::Rows(0) | Self::Share(0)) => {
                Err("must be more than zero; write \"100%\" for no limit")
            }
            Some(Self::Share(share)) if share > 100 * PERCENT => Err("can be at most \"100%\""),
            Some(limit) => Ok(limit),
            None => Err(
                "must be a whole number of rows such as 10000, or a share of the table such as \
                 \"5%\" or \"0.5%\"",
            ),
        }
    }
}

/// Parses a whole number, whose digits may be in groups of three.
pub(crate) fn rows(text: &str) -> Option<u64> {
    let mut groups = text.trim().split([',', '_', ' ', '\u{a0}', '\u{202f}']);
    let (first, others) = (groups.next()?, groups.collect::<Vec<_>>());
    let starts_groups = (1..=3).contains(&first.len()) && !first.starts_with('0');
    let is_grouped = starts_groups && others.iter().all(|group| group.len() == 3);
    digits(&format!("{first}{}", others.concat())).filter(|_| others.is_empty() || is_grouped)
}

fn share(number: &str) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let is_valid = !number.is_empty() && fraction.len() <= DECIMALS;
    digits(&format!("{whole}{fraction:0<DECIMALS$}")).filter(|_| is_valid)
}

fn digits(text: &str) -> Option<u64> {
    let has_only_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| has_only_digits)
}

#[cfg(test)]
mod tests {
    use Approval::{Exactly, UpTo, Void};
    use Judgement::{Exceeded, NeedsSize, Within};
    use Standing::{Doubtful, New, Settled};

    use super::*;

    #[test]
    fn a_limit_is_read_as_people_write_it() {
        for (text, meaning) in [
            ("1", "1 row"),
            (" 10000\n", "10000 rows"),
            ("1,000,000", "1000000 rows"),
            ("10 000", "10000 rows"),
            ("5%", "5%"),
            ("100 %", "100%"),
            (".25%", "0.25%"),
            ("10.000001%", "10.000001%"),
        ] {
            assert_eq!(text.parse::<Limit>().unwrap().to_string(), meaning);
        }
    }

    #[test]
    fn an_unclear_limit_is_refused() {
        let numbers = [
            "", "0", "-5", "+5", "0.05", "1.000", "1,5", "0,500", "10k", "1e3",
        ];
        let shares = [
            "%",
            "0%",
            "100.1%",
            "0,5%",
            "5%%",
            "0.0000001%",
            "NaN%",
            "1.2.3%",
        ];
        for text in [&numbers[..], &shares, &["99999999999999999999"]].concat() {
            assert!(text.parse::<Limit>().is_err(), "{text}");
        }
    }

    #[test]
    fn only_counted_rows_and_an_approval_raise_a_limit() {
        let (rows, share) = (Limit::Rows(15), Limit::Share(5 * PERCENT));
        let (whole, part) = (Count::exactly(319), Count::exactly(319).or_more());
        for (limit, found, approval, size, judgement) in [
            (rows, 15, None, part, Within(15)),
            (rows, 16, None, part, Exceeded(rows)),
            (rows, 15, Some(UpTo(1)), part, Within(15)),
            (rows, 264, Some(UpTo(263)), whole, Exceeded(rows)),
            (rows, 149, Some(Exactly(200)), whole, Exceeded(rows)),
            (rows, 149, Some(Exactly(149)), whole, Within(149)),
            (rows, 149, Some(Void), whole, Exceeded(rows)),
            (share, 15, None, part, Within(15)),
            (share, 16, None, part, NeedsSize),
            (share, 16, None, whole, Exceeded(share)),
            (share, 264, Some(UpTo(264)), part, Within(264)),
        ] {
            assert_eq!(judge(&[limit], found, approval, size), judgement, "{found}");
        }
    }

    #[test]
    fn only_a_large_sample_with_a_wide_margin_replaces_the_count() {
        let samples = [(24_000, 40_000), (24_001, 40_000), (0, 39_999), (0, 0)];
        assert_eq!(samples.map(is_far_from_most), [true, false, false, false]);
    }

    #[test]
    fn a_new_selection_may_delete_four_fifths_unless_a_share_says_otherwise() {
        let (whole, part) = (Count::exactly(100), Count::exactly(100).or_more());
        let (most, free) = (Exceeded(Limit::Most(Base::Table)), Within(UNLIMITED));
        let expirable = Exceeded(Limit::Most(Base::Expirable));
        for (max_delete, standing, found, approval, size, judgement) in [
            (None, New, 80, None, whole, free),
            (None, New, 80, None, part, free),
            (None, New, 81, None, part, NeedsSize),
            (None, New, 81, None, whole, most),
            (None, New, 81, Some(UpTo(81)), whole, free),
            (None, Doubtful, 80, None, part, free),
            (None, Doubtful, 81, None, part, NeedsSize),
            (Some("500"), Doubtful, 81, None, whole, expirable),
            (Some("90%"), Doubtful, 90, None, whole, Within(90)),
            (None, Settled, 100, None, whole, free),
            (Some("500"), New, 81, None, whole, most),
            (Some("500"), New, 80, None, whole, Within(500)),
            (Some("50"), New, 81, None, part, Exceeded(Limit::Rows(50))),
            (Some("90%"), New, 90, None, whole, Within(90)),
            (Some("100%"), New, 100, None, part, free),
        ] {
            let limits = binding(max_delete.map(|text| text.parse().unwrap()), standing);
            let found = judge(&limits, found, approval, size);
            assert_eq!(found, judgement, "{max_delete:?} {standing:?}");
        }
    }
}
