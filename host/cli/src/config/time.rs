//! Absolute and relative times.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use super::{Config, ConfigError};
use crate::settings::Setting;

/// Parses Unix milliseconds, or a timestamp as RFC 3339 or psql writes it. The seconds are optional.
pub(crate) fn parse_timestamp(text: &str) -> Option<i64> {
    if let Ok(millis) = text.parse() {
        return Some(millis);
    }
    let millis = with_offset(text).or_else(|| without_offset(text));
    millis.filter(|millis| *millis >= 0)
}

const FORMATS: [&str; 2] = ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M"];
/// `+05` or `+05:30`, and `+0530`.
const OFFSETS: [&str; 2] = ["%:::z", "%z"];

fn normalized(text: &str) -> String {
    text.trim()
        .to_ascii_uppercase()
        .replace("UTC", "Z")
        .replacen('T', " ", 1)
}

fn with_offset(text: &str) -> Option<i64> {
    let text = normalized(text).replace('Z', "+00");
    for format in FORMATS {
        for offset in OFFSETS {
            if let Ok(time) = Timestamp::strptime(format!("{format} {offset}"), &text) {
                return Some(time.as_millisecond());
            }
        }
    }
    None
}

/// Reads the time as UTC.
fn without_offset(text: &str) -> Option<i64> {
    let text = normalized(text);
    let time = FORMATS
        .iter()
        .find_map(|format| DateTime::strptime(format, &text).ok())?;
    Some(TimeZone::UTC.to_timestamp(time).ok()?.as_millisecond())
}

/// Whether a number is too small for Unix milliseconds of this century, as Unix seconds and a duration
/// without its unit are.
fn is_ambiguous_number(text: &str) -> bool {
    const YEAR_2000: u64 = 946_684_800_000;
    matches!(text.trim().parse(), Ok(1..YEAR_2000))
}

impl Config {
    /// A past time, given as a timestamp or as a duration before `now`.
    pub(crate) fn since(&self, setting: Setting, now: i64) -> Result<Option<i64>, ConfigError> {
        self.time(setting, |distance| now.saturating_sub(distance))
    }

    /// A future time, given as a timestamp or as a duration after `now`.
    pub(crate) fn until(&self, setting: Setting, now: i64) -> Result<Option<i64>, ConfigError> {
        let time = self.time(setting, |distance| now.saturating_add(distance))?;
        if time.is_some_and(|time| time <= now) {
            return Err(self.invalid(setting, "the time is in the past".to_owned()));
        }
        Ok(time)
    }

    /// A time's distance from now, if it is given as a duration.
    pub(crate) fn distance(&self, setting: Setting) -> Option<Duration> {
        aedile_engine::value::duration(self.text(setting)?).ok()
    }

    /// Whether a time is given as a timestamp without an offset.
    pub(crate) fn lacks_offset(&self, setting: Setting) -> bool {
        self.text(setting).and_then(without_offset).is_some()
    }

    fn time(
        &self,
        setting: Setting,
        from_now: impl FnOnce(i64) -> i64,
    ) -> Result<Option<i64>, ConfigError> {
        let Some(text) = self.text(setting) else {
            return Ok(None);
        };
        if is_ambiguous_number(text) {
            let reason = format!(
                "`{text}` is not a time in Unix milliseconds: write 2h, 90d, or 2026-12-31T23:59:59Z"
            );
            return Err(self.invalid(setting, reason));
        }
        let distance = self.distance(setting);
        let distance = distance.and_then(|distance| i64::try_from(distance.as_millis()).ok());
        let time = distance.map(from_now).or_else(|| parse_timestamp(text));
        time.map(Some).ok_or_else(|| {
            let reason = format!("`{text}` is not a time: write 2h, 90d, or 2026-12-31T23:59:59Z");
            self.invalid(setting, reason)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_zero_and_recent_milliseconds_are_times_without_a_unit() {
        for text in ["30", "20270111", "202701111230", "1799584680"] {
            assert!(is_ambiguous_number(text), "{text}");
        }
        for text in ["0", "30m", "1799584680000", "2027-01-11 12:30"] {
            assert!(!is_ambiguous_number(text), "{text}");
        }
    }

    #[test]
    fn timestamps_are_read_as_people_and_psql_write_them() {
        let nine = 1_798_707_600_000;
        for (text, millis) in [
            ("2026-12-31T09:00:00Z", 0),
            ("2026-12-31t09:00:00z", 0),
            ("2026-12-31 09:00:00.250371+00", 250),
            ("2026-12-31 11:00+02", 0),
            ("2026-12-31 14:30:00+05:30", 0),
            ("2026-12-31 04:00:00 -0500", 0),
            ("2026-12-31 09:00 UTC", 0),
            ("2026-12-31T09:00Z", 0),
            ("2026-12-31 9:00 +00", 0),
            ("2026-12-31 9:00", 0),
            ("2026-12-31T09:01", 60_000),
            (" 2026-12-31 09:00:01 ", 1000),
        ] {
            assert_eq!(parse_timestamp(text), Some(nine + millis), "{text}");
        }
        for text in [
            "2026-12-31",
            "09:00",
            "2026-12-31 09:00 CET",
            "2026-02-30 09:00",
            "26-12-31 09:00",
            "2026-12-31 09-10",
        ] {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }
}
