//! Ranges of stream offsets: choosing those that cover a stream, and finding what is missing.

use std::cmp::Reverse;
use std::ops::Range;

use serde::Serialize;

/// A range of a stream's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Offsets {
    /// The first offset.
    pub start: u64,
    /// The offset after the last.
    pub end: u64,
}

impl From<Range<u64>> for Offsets {
    fn from(Range { start, end }: Range<u64>) -> Self {
        Self { start, end }
    }
}

impl std::fmt::Display for Offsets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "[{}, {})", self.start, self.end)
    }
}

/// Chooses ranges that do not overlap and cover the most offsets from `floor` on. Among equal
/// choices it takes the cheapest; each range has a cost per offset. Returns indexes in offset order.
pub(super) fn cover(ranges: &[(Range<u64>, u64)], floor: u64) -> Vec<usize> {
    let useful = |&at: &usize| ranges[at].0.end > floor.max(ranges[at].0.start);
    let mut order: Vec<usize> = (0..ranges.len()).filter(useful).collect();
    order.sort_by_key(|&at| ranges[at].0.end);
    let before =
        |at: usize| order.partition_point(|&other| ranges[other].0.end <= ranges[at].0.start);

    // `best[n]` is the value of the best choice among the first `n` ranges.
    let mut best = vec![(0_u64, Reverse(0_u128))];
    for (n, &at) in order.iter().enumerate() {
        let ((range, cost), (covered, Reverse(spent))) = (&ranges[at], best[before(at)]);
        let length = range.end - range.start.max(floor);
        let with = (
            covered + length,
            Reverse(spent + u128::from(length) * u128::from(*cost)),
        );
        best.push(with.max(best[n]));
    }
    let mut chosen = Vec::new();
    let mut n = order.len();
    while n > 0 {
        if best[n] == best[n - 1] {
            n -= 1;
        } else {
            chosen.push(order[n - 1]);
            n = before(order[n - 1]);
        }
    }
    chosen.reverse();
    chosen
}

/// The parts of `whole` that none of `ranges` covers.
pub(super) fn gaps(whole: Range<u64>, ranges: impl Iterator<Item = Range<u64>>) -> Vec<Offsets> {
    let mut ranges: Vec<_> = ranges.filter(|range| !range.is_empty()).collect();
    ranges.sort_by_key(|range| range.start);
    let mut gaps = Vec::new();
    let mut next = whole.start;
    for range in ranges
        .into_iter()
        .chain(std::iter::once(whole.end..whole.end))
    {
        let end = range.start.min(whole.end);
        if next < end {
            gaps.push((next..end).into());
        }
        next = next.max(range.end);
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compacted_object_replaces_sources_only_if_one_is_missing() {
        let all = [(0..10, 0), (10..20, 0), (0..20, 7), (20..30, 8)];
        assert_eq!(cover(&all, 0), [0, 1, 3]);
        assert_eq!(cover(&all[1..], 0), [1, 2]);
        assert_eq!(cover(&all[1..], 10), [0, 2]);
    }

    #[test]
    fn cover_is_the_best_of_all_choices() {
        let spans: Vec<Range<u64>> = (0..5)
            .flat_map(|start| (start..5).map(move |end| start..end))
            .collect();
        for seed in 0..4000_usize {
            let pick = |n: u32| spans[seed * 13 / spans.len().pow(n) % spans.len()].clone();
            let ranges: Vec<_> = (0..4).map(|n| (pick(n), u64::from(n))).collect();
            let covered = |chosen: &[usize]| {
                let count = |offset| {
                    chosen
                        .iter()
                        .filter(|&&at| ranges[at].0.contains(&offset))
                        .count()
                };
                (0..5)
                    .all(|offset| count(offset) <= 1)
                    .then(|| (1..5).map(count).sum::<usize>())
            };
            let subset = |bits: usize| (0..4).filter(|at| bits >> at & 1 == 1).collect::<Vec<_>>();
            let best = (0..16).filter_map(|bits| covered(&subset(bits))).max();
            assert_eq!(covered(&cover(&ranges, 1)), best, "{ranges:?}");
        }
    }

    #[test]
    fn gaps_are_found_at_both_ends_and_between() {
        let found = gaps(5..50, [30..40, 10..20, 15..18, 60..70].into_iter());
        assert_eq!(found, [5..10, 20..30, 40..50].map(Offsets::from));
        assert_eq!(gaps(5..5, std::iter::empty()), []);
    }
}
