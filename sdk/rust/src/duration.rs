//! Durations in a configuration: `250ms`, `1h30m`, `7 days` (see
//! [`value::duration`]). The manifest's schedule is written in the same way.
//!
//! ```
//! #[derive(serde::Deserialize)]
//! struct Rule {
//!     #[serde(deserialize_with = "aedile_plugin::duration::deserialize")]
//!     ttl: std::time::Duration,
//! }
//! let rule: Rule = serde_json::from_str(r#"{"ttl":"1h"}"#).expect("a duration");
//! assert_eq!(rule.ttl.as_secs(), 3600);
//! ```

use std::time::Duration;

use serde::{Deserialize, Deserializer, de::Error};

use crate::value::{self, DAY, Decimal, MONTH, YEAR};

/// Units and their length in milliseconds, longest first.
const UNITS: [(&str, u64); 5] = [
    ("d", 24 * 60 * 60 * 1000),
    ("h", 60 * 60 * 1000),
    ("m", 60 * 1000),
    ("s", 1000),
    ("ms", 1),
];

/// The days of the months in a common year.
const MONTH_DAYS: [u128; 12] = [31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
/// The months from one leap year to the next.
const CYCLE_MONTHS: u128 = 48;
/// One month, in the unit in which fractions of months are added up.
const WHOLE_MONTH: u128 = 1_000_000_000;

/// Parses a duration. The unit `M` is rejected because it is easily mistaken for minutes.
///
/// Months and years are as long as they can be on the calendar, so that nothing expires early:
/// `1 month` is 31 days, `6 months` are 184, and `1y` is 366.
///
/// # Errors
/// Returns a message with an example of valid input.
pub fn parse(text: &str) -> Result<Duration, String> {
    let average = value::duration(text)?;
    if let Some(warning) = value::duration_warning(text) {
        return Err(warning);
    }
    let too_long = || format!("`{text}` is too long");
    if u64::try_from(average.as_millis()).is_err() {
        return Err(too_long());
    }
    let (mut months, mut nanos) = (0, 0);
    for (number, unit) in terms(text) {
        let times = |length| number.times(length).ok_or_else(too_long);
        match unit {
            YEAR => months += times(12 * WHOLE_MONTH)?,
            MONTH => months += times(WHOLE_MONTH)?,
            _ => nanos += times(unit)?,
        }
    }
    nanos += most_days(months / WHOLE_MONTH) * DAY + months % WHOLE_MONTH * 31 * DAY / WHOLE_MONTH;
    u64::try_from(nanos / 1_000_000).map_err(|_| too_long())?;
    Ok(Duration::from_nanos_u128(nanos))
}

/// Each number of a valid duration, with the length of its unit in nanoseconds.
fn terms(text: &str) -> impl Iterator<Item = (Decimal, u128)> {
    let terms = value::terms(text).into_iter().flatten();
    terms.filter_map(|(number, unit)| Some((number, value::time_unit(unit)?)))
}

/// The most days that this many consecutive months can have.
fn most_days(months: u128) -> u128 {
    let days =
        |month: u128| MONTH_DAYS[(month % 12) as usize] + u128::from(month % CYCLE_MONTHS == 1);
    let from = |first: u128, count: u128| (first..first + count).map(days).sum::<u128>();
    let rest = (0..CYCLE_MONTHS).map(|first| from(first, months % CYCLE_MONTHS));
    months / CYCLE_MONTHS * from(0, CYCLE_MONTHS) + rest.max().unwrap_or_default()
}

/// Whether a valid duration counts months or years.
#[must_use]
pub fn follows_calendar(text: &str) -> bool {
    terms(text).any(|(_, unit)| unit >= MONTH)
}

/// Says how a valid duration could mean something far longer, as `1y6m` and `1.095 days` could.
#[must_use]
pub fn ambiguity(text: &str) -> Option<String> {
    let terms = value::terms(text)?;
    let length = |position: Option<usize>| value::time_unit(terms.get(position?)?.1);
    for (position, (number, unit)) in terms.iter().enumerate() {
        if number.scale == 1000 && (1..1000).contains(&number.whole) {
            return Some(format!(
                "`{text}` is ambiguous; write thousands without a point, and a fraction with \
                 fewer or more than three digits"
            ));
        }
        let (before, after) = (length(position.checked_sub(1)), length(Some(position + 1)));
        if *unit == "m" && (before == Some(YEAR) || after >= Some(DAY)) {
            return Some(format!(
                "`{text}` is ambiguous; write `months` or `minutes` instead of `m`"
            ));
        }
    }
    None
}

/// Formats a duration using its two largest units, such as `1h 5m`.
#[must_use]
pub fn format(duration: Duration) -> String {
    let mut left = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let mut parts = Vec::new();
    for (name, length) in UNITS {
        if left >= length && parts.len() < 2 {
            parts.push(format!("{}{name}", left / length));
            left %= length;
        }
    }
    if parts.is_empty() {
        return "0s".to_owned();
    }
    parts.join(" ")
}

/// For `#[serde(deserialize_with = "aedile_plugin::duration::deserialize")]`.
///
/// # Errors
/// As [`parse`].
pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
    parse(&String::deserialize(from)?).map_err(D::Error::custom)
}

/// Like [`deserialize`], with the key named in errors.
///
/// # Errors
/// As [`parse`].
pub fn deserialize_key<'de, D: Deserializer<'de>>(
    key: &str,
    from: D,
) -> Result<Duration, D::Error> {
    deserialize(from).map_err(|error| D::Error::custom(format_args!("{key}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unit_is_read() {
        for (text, millis) in [
            ("0ms", 0),
            ("250ms", 250),
            ("1s", 1000),
            ("5m", 300_000),
            ("2h", 7_200_000),
            ("7d", 604_800_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn months_and_years_are_as_long_as_they_can_be() {
        for (text, hours) in [
            ("1 month", 31 * 24),
            ("2 months", 62 * 24),
            ("6 months", 184 * 24),
            ("1y", 366 * 24),
            ("12 months", 366 * 24),
            ("1.5y", 550 * 24),
            ("1 year 6 months", 550 * 24),
            ("1.5 months", 31 * 36),
            ("4y", 1461 * 24),
            ("7y 1h", 2557 * 24 + 1),
            ("100y", 36_525 * 24),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_hours(hours)), "{text}");
            assert!(follows_calendar(text), "{text}");
        }
        assert!(!follows_calendar("400d"));
    }

    #[test]
    fn only_a_spelling_with_another_likely_meaning_is_ambiguous() {
        for text in ["1y6m", "1 year 6m", "6m 15d", "1.095 days", "10.000h"] {
            assert!(ambiguity(text).is_some(), "{text}");
        }
        for text in [
            "30m",
            "1.5h",
            "1h30m",
            "1d5m30s",
            "1y 6 months",
            "1y6min",
            "0.125d",
            "1095 days",
        ] {
            assert_eq!(ambiguity(text), None, "{text}");
        }
    }

    #[test]
    fn anything_else_is_refused_with_an_example() {
        for text in ["", "s", "1", "-1s", "é", "99999999999999999999s"] {
            let error = parse(text).expect_err(text);
            assert!(error.contains("write it like"), "{text}: {error}");
        }
        assert!(
            parse("999999999999999999d")
                .expect_err("overflows")
                .contains("too long")
        );
    }

    #[test]
    fn two_units_are_written() {
        for (millis, text) in [
            (0, "0s"),
            (999, "999ms"),
            (61_500, "1m 1s"),
            (3_600_000, "1h"),
            (90_061_001, "1d 1h"),
        ] {
            assert_eq!(format(Duration::from_millis(millis)), text);
        }
    }
}
