//! Divides an object's bytes among its ranges.

use aedile_state::Range;

/// The bytes of each range, and whether they are estimates. Without recorded sizes, the
/// object's size is divided in proportion to the number of offsets, with no remainder.
pub fn range_sizes(size: u64, ranges: &[Range], recorded: Option<&[u64]>) -> (Vec<u64>, bool) {
    if let Some(sizes) = recorded
        && sizes.len() == ranges.len()
        && sizes.iter().any(|&size| size > 0)
    {
        return (sizes.to_vec(), false);
    }
    let weight = |range: &Range| u128::from(range.end_offset.saturating_sub(range.start_offset));
    let mut bytes_left = size;
    let mut weight_left = ranges.iter().map(weight).sum::<u128>();
    let sizes = ranges.iter().map(|range| {
        let share = (u128::from(bytes_left) * weight(range)).checked_div(weight_left);
        let share = share.map_or(bytes_left, |share| share as u64);
        bytes_left -= share;
        weight_left -= weight(range);
        share
    });
    let several_streams = ranges
        .windows(2)
        .any(|pair| pair[0].stream != pair[1].stream);
    (sizes.collect(), several_streams)
}

#[cfg(test)]
mod tests {
    use aedile_state::StreamId;

    use super::*;

    fn sizes(size: u64, lengths: &[u64], recorded: Option<&[u64]>) -> (Vec<u64>, bool) {
        let range = |(id, &end_offset)| Range {
            stream: StreamId(id),
            start_offset: 0,
            end_offset,
        };
        let ranges: Vec<_> = (0..).zip(lengths).map(range).collect();
        range_sizes(size, &ranges, recorded)
    }

    #[test]
    fn recorded_sizes_and_single_streams_are_exact() {
        assert_eq!(sizes(100, &[1, 1], Some(&[80, 5])), (vec![80, 5], false));
        assert_eq!(sizes(100, &[7], None), (vec![100], false));
    }

    #[test]
    fn estimates_are_proportional_and_add_up_to_the_object() {
        assert_eq!(sizes(100, &[1, 1, 1], None), (vec![33, 33, 34], true));
        assert_eq!(
            sizes(100, &[3, 0, 1], Some(&[0; 3])),
            (vec![75, 0, 25], true)
        );
        assert_eq!(sizes(100, &[0, 0], None).0, [100, 0]);
        assert_eq!(sizes(u64::MAX, &[u64::MAX; 3], None).0, [u64::MAX / 3; 3]);
    }
}
