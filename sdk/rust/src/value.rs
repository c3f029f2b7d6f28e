//! The grammar of durations, sizes and booleans in flags, files and plugin configuration.
//!
//! The host and the plugin SDK compile this same file, so it uses only the standard library.

use std::time::Duration;

const SECOND: u128 = 1_000_000_000;
pub(crate) const DAY: u128 = 86_400 * SECOND;
/// 30.44 days.
pub(crate) const MONTH: u128 = 2_630_016 * SECOND;
/// 365.25 days.
pub(crate) const YEAR: u128 = 31_557_600 * SECOND;

/// Parses a duration such as `250ms`, `1h30m`, `1.5h`, `7 days` or `1W`.
///
/// Units ignore case, except that `M` means months. See [`duration_warning`].
///
/// # Errors
/// Returns a message with examples of valid input.
pub fn duration(text: &str) -> Result<Duration, String> {
    let invalid =
        || format!("`{text}` is not a valid duration; write it like 10s, 1h30m or 7 days");
    let too_long = || format!("`{text}` is too long");
    if text.trim() == "0" {
        return Ok(Duration::ZERO);
    }
    let terms = terms(text).ok_or_else(invalid)?;
    let has_other_capitals = text.contains(|c: char| c.is_ascii_uppercase() && c != 'M');
    let mut nanos: u128 = 0;
    for (number, unit) in &terms {
        if *unit == "M" && has_other_capitals {
            return Err(format!(
                "`{text}` is ambiguous; write `m` for minutes or `months`"
            ));
        }
        let term = number.times(time_unit(unit).ok_or_else(invalid)?);
        nanos = term
            .and_then(|term| nanos.checked_add(term))
            .ok_or_else(too_long)?;
    }
    let seconds = u64::try_from(nanos / SECOND).map_err(|_| too_long())?;
    Ok(Duration::new(seconds, (nanos % SECOND) as u32))
}

/// A warning if a valid duration may not mean what its author intended.
#[must_use]
pub fn duration_warning(text: &str) -> Option<String> {
    duration(text).ok()?;
    let months = terms(text)?.iter().any(|(_, unit)| *unit == "M");
    months.then(|| format!("`M` in `{text}` means months; write `m` for minutes or `months`"))
}

/// Parses a number of bytes such as `4096`, `128MB`, `128Mi` or `1.5 GiB`, rounding down.
///
/// Units ignore case. Those with an `i` are powers of 1024, the others powers of 1000.
///
/// # Errors
/// Returns a message with examples of valid input.
pub fn size(text: &str) -> Result<u64, String> {
    bytes(text).ok_or_else(|| format!("`{text}` is not a valid size; write 1048576 or 32MiB"))
}

/// Parses `true`, `yes`, `on`, `1` or their opposites, ignoring case.
///
/// # Errors
/// The text is none of these.
pub fn boolean(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(format!("`{text}` is neither true nor false")),
    }
}

fn bytes(text: &str) -> Option<u64> {
    let [(number, unit)] = terms(text)?[..] else {
        return None;
    };
    let unit = unit.to_ascii_lowercase();
    let (prefix, base): (_, u128) = match unit.strip_suffix('b').unwrap_or(&unit).as_bytes() {
        [] => return (number.scale == 1).then_some(number.whole),
        [prefix] => (*prefix, 1000),
        [prefix, b'i'] => (*prefix, 1024),
        _ => return None,
    };
    let (power, _) = (1..).zip(b"kmgtp").find(|(_, known)| **known == prefix)?;
    number.times(base.pow(power))?.try_into().ok()
}

/// The length of a unit in nanoseconds.
pub(crate) fn time_unit(unit: &str) -> Option<u128> {
    Some(match unit.to_ascii_lowercase().as_str() {
        _ if unit == "M" => MONTH,
        "ns" | "nsec" | "nanos" => 1,
        "us" | "µs" | "usec" => 1_000,
        "ms" | "msec" | "millis" | "millisecond" | "milliseconds" => 1_000_000,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3600 * SECOND,
        "d" | "day" | "days" => DAY,
        "w" | "wk" | "wks" | "week" | "weeks" => 7 * DAY,
        "month" | "months" => MONTH,
        "y" | "yr" | "yrs" | "year" | "years" => YEAR,
        _ => return None,
    })
}

/// The exact number `whole + fraction / scale`.
#[derive(Clone, Copy)]
pub(crate) struct Decimal {
    pub(crate) whole: u64,
    fraction: u64,
    pub(crate) scale: u64,
}

impl Decimal {
    /// Whitespace may group the digits.
    fn parse(text: &str) -> Option<Self> {
        let text: String = text.split_whitespace().collect();
        let (whole, fraction, scale) = match text.split_once('.') {
            Some((whole, fraction)) => (
                whole,
                fraction,
                10_u64.checked_pow(fraction.len().try_into().ok()?)?,
            ),
            None => (text.as_str(), "0", 1),
        };
        Some(Self {
            whole: whole.parse().ok()?,
            fraction: fraction.parse().ok()?,
            scale,
        })
    }

    pub(crate) fn times(self, unit: u128) -> Option<u128> {
        let fraction = unit.checked_mul(self.fraction.into())? / u128::from(self.scale);
        unit.checked_mul(self.whole.into())?.checked_add(fraction)
    }
}

/// Splits text into one or more numbers, each with its unit. The last unit may be empty.
pub(crate) fn terms(text: &str) -> Option<Vec<(Decimal, &str)>> {
    let numeric = |c: char| c.is_ascii_digit() || c == '.' || c.is_whitespace();
    let mut terms = Vec::new();
    let mut rest = text.trim();
    loop {
        let (number, after) = rest.split_at(rest.find(|c| !numeric(c)).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(numeric).unwrap_or(after.len()));
        terms.push((Decimal::parse(number)?, unit));
        rest = after;
        if rest.is_empty() {
            return Some(terms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (text, seconds) in [
            ("1w", 604_800),
            ("7 days", 604_800),
            ("1h30m", 5400),
            (" 1.5 Hours ", 5400),
            ("1H", 3600),
            ("5MIN", 300),
            ("0", 0),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_secs(seconds)), "{text}");
            assert_eq!(duration_warning(text), None);
        }
        for text in [
            "",
            "5",
            "h",
            "-1s",
            "1h30",
            "1,5h",
            "1.h",
            "1H30M",
            "999999999999y",
        ] {
            assert!(duration(text).is_err(), "{text}");
        }
        assert_eq!(duration("5M"), duration("5 months"));
        assert!(duration_warning("5M").is_some());
    }

    #[test]
    fn sizes() {
        for (text, bytes) in [
            ("7", 7),
            ("7 B", 7),
            ("128MB", 128_000_000),
            ("128Mi", 128 << 20),
            ("1.5GiB", 3 << 29),
            ("2 kib", 2048),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in [
            "", "MB", "1.000", "1,5GB", "-1", "1iB", "1MB2KB", "99999PiB",
        ] {
            assert!(size(text).is_err(), "{text}");
        }
    }
}
