//! Counts a server's warnings. Their text can quote stored values, and is not kept.

use std::collections::BTreeMap;
use std::fmt;

/// A routine can make up any number of codes.
const MAX_CODES: usize = 10;

/// The warnings about a session's statements.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Warnings {
    total: u64,
    by_code: BTreeMap<String, u64>,
}

impl Warnings {
    /// How many there are.
    pub fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn add(&mut self, code: &str, count: u64) {
        self.total += count;
        if self.by_code.len() < MAX_CODES || self.by_code.contains_key(code) {
            *self.by_code.entry(code.to_owned()).or_default() += count;
        }
    }

    /// Adds warnings whose codes the server has not kept.
    pub(crate) fn add_unlisted(&mut self, count: u64) {
        self.total += count;
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        for (code, &count) in &other.by_code {
            self.add(code, count);
        }
        self.add_unlisted(other.unlisted());
    }

    fn unlisted(&self) -> u64 {
        self.total - self.by_code.values().sum::<u64>()
    }
}

/// The count for each code.
impl fmt::Display for Warnings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let listed = self.by_code.iter();
        let mut counts: Vec<_> = listed
            .map(|(code, count)| format!("{count} with code {code}"))
            .collect();
        if let unlisted @ 1.. = self.unlisted() {
            counts.push(format!("{unlisted} not listed"));
        }
        f.write_str(&counts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_are_counted_although_few_codes_are_kept() {
        let (mut sum, mut part) = (Warnings::default(), Warnings::default());
        for code in 0..30 {
            part.add(&code.to_string(), 2);
        }
        sum.merge(&part);
        sum.merge(&part);
        assert_eq!((sum.total(), sum.by_code.len()), (120, MAX_CODES));
        assert_eq!((sum.by_code["0"], sum.unlisted()), (4, 80));
    }
}
