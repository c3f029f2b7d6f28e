//! `max-delete`: decides whether a run may delete what it has found.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::counts::Count;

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
}

/// An operator's permission for one run to exceed the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Approval {
    UpTo(u64),
    /// It may have been meant for other rows, unless its number shows otherwise.
    Exactly(u64),
    /// It may have been used already.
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
    Exceeded,
}

impl Limit {
    /// `size` is a real count of the table's rows, never an estimate.
    pub(crate) fn judge(self, found: u64, approval: Option<Approval>, size: Count) -> Judgement {
        let approved = approval.and_then(|approval| approval.rows(found));
        let allowed = self.rows(size.rows).max(approved.unwrap_or_default());
        match self {
            _ if found <= allowed => Judgement::Within(allowed),
            Self::Share(_) if size.is_partial => Judgement::NeedsSize,
            _ => Judgement::Exceeded,
        }
    }

    fn rows(self, size: u64) -> u64 {
        match self {
            Self::Rows(rows) => rows,
            Self::Share(share) => {
                (u128::from(size) * u128::from(share) / u128::from(100 * PERCENT)) as u64
            }
        }
    }

    /// The limit in rows, for a table of this size.
    pub(crate) fn explain(self, size: u64) -> String {
        match self {
            Self::Rows(_) => self.to_string(),
            Self::Share(_) => {
                let [rows, size] = [self.rows(size), size].map(Count::exactly);
                format!("{rows} ({self} of {size})")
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
        }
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
                Err("must be more than zero; leave it out for no limit")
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
    use super::*;
    use Approval::{Exactly, UpTo, Void};
    use Judgement::{Exceeded, NeedsSize, Within};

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
            (rows, 16, None, part, Exceeded),
            (rows, 15, Some(UpTo(1)), part, Within(15)),
            (rows, 264, Some(UpTo(263)), whole, Exceeded),
            (rows, 149, Some(Exactly(200)), whole, Exceeded),
            (rows, 149, Some(Exactly(149)), whole, Within(149)),
            (rows, 149, Some(Void), whole, Exceeded),
            (share, 15, None, part, Within(15)),
            (share, 16, None, part, NeedsSize),
            (share, 16, None, whole, Exceeded),
            (share, 264, Some(UpTo(264)), part, Within(264)),
        ] {
            assert_eq!(limit.judge(found, approval, size), judgement, "{found}");
        }
    }
}
