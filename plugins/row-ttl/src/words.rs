//! Values as messages spell them.

use std::fmt::Display;
use std::time::Duration;

use jiff::Timestamp;

/// The most items of a list that a message names.
const LISTED: usize = 10;

/// A duration without abbreviations, so that `6m` cannot pass for months.
pub(crate) fn duration(time: Duration) -> String {
    const UNITS: [(&str, u128); 5] = [
        ("day", 86_400_000),
        ("hour", 3_600_000),
        ("minute", 60_000),
        ("second", 1000),
        ("millisecond", 1),
    ];
    let (mut left, mut parts) = (time.as_millis(), Vec::new());
    for (unit, length) in UNITS {
        match left / length {
            0 => {}
            1 => parts.push(format!("1 {unit}")),
            count => parts.push(format!("{count} {unit}s")),
        }
        left %= length;
    }
    if parts.is_empty() {
        return "0 seconds".to_owned();
    }
    parts.join(" ")
}

/// The clause that gives a time-to-live with its cutoff.
pub(crate) fn cutoff(ttl: Duration, cutoff: Timestamp) -> String {
    let (ttl, date) = (duration(ttl), cutoff.strftime("%F %T"));
    format!("the ttl is {ttl}, and the cutoff {date} UTC")
}

/// A percentage that is never rounded to nothing or to the whole.
pub(crate) fn share(part: u64, whole: u64) -> String {
    match u128::from(part) * 100 / u128::from(whole.max(1)) {
        0 if part > 0 => "under 1%".to_owned(),
        percent => format!("{percent}%"),
    }
}

pub(crate) fn list(items: &[impl Display]) -> String {
    let named = items
        .iter()
        .take(LISTED)
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ");
    match items.len().saturating_sub(LISTED) {
        0 => named,
        others => format!("{named} and {others} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_spelled_out_in_full() {
        for (text, words) in [
            ("6m", "6 minutes"),
            ("365d", "365 days"),
            ("25h", "1 day 1 hour"),
            ("1500ms", "1 second 500 milliseconds"),
            ("0s", "0 seconds"),
        ] {
            let time = aedile_plugin::duration::parse(text).unwrap();
            assert_eq!(duration(time), words);
        }
    }

    #[test]
    fn a_share_is_rounded_to_neither_extreme() {
        let shares = [0, 1, 999, 1000].map(|part| share(part, 1000));
        assert_eq!(shares, ["0%", "under 1%", "99%", "100%"]);
    }
}
