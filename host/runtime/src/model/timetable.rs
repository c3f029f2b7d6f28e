//! When a plugin is due: at an interval, by a cron expression, or when asked.

use std::time::Duration;

use aedile_clock::UnixMillis;
use chrono::{DateTime, Offset as _, TimeDelta, TimeZone as _};
use chrono_tz::Tz;

use crate::model::entropy::Entropy;
use crate::model::schedule::Interval;

/// How a status describes [`Timetable::OnDemand`].
pub(crate) const ON_DEMAND: &str = "on demand";

/// When a plugin is due.
#[derive(Clone, Debug)]
pub(crate) enum Timetable {
    /// At an interval, from one tick's start to the next.
    Every(Interval),
    /// By a cron expression.
    Cron(Cron),
    /// When an operator asks.
    OnDemand,
}

impl Timetable {
    /// The remaining delay after a tick that lasted `took`. `None` unless the schedule is
    /// an interval.
    pub(crate) fn wait(&self, took: Duration, entropy: &Entropy) -> Option<Duration> {
        match self {
            Self::Every(period) => Some(period.wait(took, entropy)),
            Self::Cron(_) | Self::OnDemand => None,
        }
    }

    /// The interval without its jitter, if the schedule is one.
    pub(crate) fn interval(&self) -> Option<Duration> {
        match self {
            Self::Every(period) => Some(period.interval),
            Self::Cron(_) | Self::OnDemand => None,
        }
    }

    /// A human-readable description.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Every(period) => {
                let every = humantime::format_duration(period.interval);
                match period.jitter.is_zero() {
                    true => format!("every {every}"),
                    false => format!(
                        "every {every} + up to {}",
                        humantime::format_duration(period.jitter)
                    ),
                }
            }
            Self::Cron(cron) => format!("cron {} {}", cron.text, cron.zone),
            Self::OnDemand => ON_DEMAND.to_owned(),
        }
    }
}

/// A cron expression and its time zone.
#[derive(Clone)]
pub(crate) struct Cron {
    text: String,
    zone: Tz,
    /// Boxed because it is ten times as large as an interval.
    parsed: Box<croner::Cron>,
}

impl std::fmt::Debug for Cron {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Cron").field(&self.text).finish()
    }
}

impl Cron {
    /// Read an expression of five fields, or of six with the seconds first.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let wrong = |reason: String| {
            format!(
                "`{}` is not a valid cron expression ({reason}); use five fields, such as `0 3 \
                 * * *` for every day at 03:00 UTC",
                text.escape_debug()
            )
        };
        let (zone, text) = split_zone(text).map_err(wrong)?;
        let pattern = if text.eq_ignore_ascii_case("@midnight") {
            "@daily"
        } else {
            text
        };
        // An empty item matches nothing, and the search for its time would go
        // through every day up to the year 5000.
        let mut items = text.split_whitespace().flat_map(|field| field.split(','));
        if items.any(str::is_empty) {
            return Err(wrong("a list has an empty item".to_owned()));
        }
        let parsed = croner::Cron::new(pattern)
            .with_seconds_optional()
            .parse()
            .map_err(|error| wrong(error.to_string()))?;
        let cron = Self {
            text: text.to_owned(),
            zone,
            parsed: Box::new(parsed),
        };
        // Otherwise every tick would search for a date such as 30 February.
        match cron.after(UnixMillis(0)) {
            Some(_) => Ok(cron),
            None => Err(wrong("it never matches".to_owned())),
        }
    }

    /// The first time after this one; none if there is none.
    ///
    /// A local time that occurs twice counts once, unless the hour is a wildcard. One that
    /// daylight saving time skips counts at the end of the gap.
    pub(crate) fn after(&self, time: UnixMillis) -> Option<UnixMillis> {
        let first = self.first_occurrence_after(time)?;
        Some(
            self.repetition_after(time)
                .map_or(first, |repeated| repeated.min(first)),
        )
    }

    /// The next time by the offset that the zone has soon, if the hour is a wildcard.
    fn repetition_after(&self, time: UnixMillis) -> Option<UnixMillis> {
        let hour = self.text.split_whitespace().nth_back(3);
        hour.map_or(self.text.eq_ignore_ascii_case("@hourly"), |hour| {
            hour.starts_with('*')
        })
        .then_some(())?;
        let now = DateTime::from_timestamp_millis(time.0)?.naive_utc();
        let offset_at = |time| self.zone.offset_from_utc_datetime(&time).fix();
        let offset = offset_at(now.checked_add_signed(TimeDelta::hours(3))?);
        let local = now.checked_add_offset(offset)?.and_utc();
        let next = self
            .parsed
            .find_next_occurrence(&local, false)
            .ok()?
            .naive_utc()
            .checked_sub_offset(offset)?;
        (offset_at(next) == offset).then(|| UnixMillis(next.and_utc().timestamp_millis()))
    }

    fn first_occurrence_after(&self, time: UnixMillis) -> Option<UnixMillis> {
        const MINUTES_PER_DAY: i64 = 24 * 60;
        let now = DateTime::from_timestamp_millis(time.0)?;
        let mut local = now.with_timezone(&self.zone).naive_local();
        loop {
            local = self
                .parsed
                .find_next_occurrence(&local.and_utc(), false)
                .ok()?
                .naive_utc();
            let next = (0..=MINUTES_PER_DAY).find_map(|minutes| {
                let local = local.checked_add_signed(TimeDelta::minutes(minutes))?;
                self.zone.from_local_datetime(&local).earliest()
            })?;
            if next > now {
                return Some(UnixMillis(next.timestamp_millis()));
            }
        }
    }
}

/// Split off a leading `CRON_TZ=ZONE` or `TZ=ZONE`, or a trailing `ZONE`.
fn split_zone(text: &str) -> Result<(Tz, &str), String> {
    let text = text.trim();
    if let Some(rest) = text.strip_prefix("CRON_TZ=").or(text.strip_prefix("TZ=")) {
        let (name, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        let zone = name
            .parse()
            .map_err(|_| "unknown time zone; use a name such as Europe/Berlin")?;
        return Ok((zone, rest.trim_start()));
    }
    let trailing = text
        .rsplit_once(char::is_whitespace)
        .and_then(|(rest, name)| Some((name.parse().ok()?, rest.trim_end())));
    Ok(trailing.unwrap_or((Tz::UTC, text)))
}

/// A cron expression followed by its time zone, as in `0 3 * * * (UTC)`.
pub fn describe_cron(text: &str) -> String {
    split_zone(text).map_or_else(
        |_| text.to_owned(),
        |(zone, rest)| format!("{rest} ({zone})"),
    )
}

/// The next `count` times at which a cron expression is due. Empty if it is invalid.
pub fn next_cron_runs(text: &str, now: UnixMillis, count: usize) -> Vec<UnixMillis> {
    let Ok(cron) = Cron::parse(text) else {
        return Vec::new();
    };
    std::iter::successors(cron.after(now), |last| cron.after(*last))
        .take(count)
        .collect()
}

/// A warning if a valid expression looks like Amazon EventBridge's form, which also has six
/// fields but starts with minutes and ends with the year.
pub fn cron_warning(text: &str) -> Option<String> {
    let cron = Cron::parse(text).ok()?;
    let fields: Vec<&str> = cron.text.split_whitespace().collect();
    matches!(fields[..], [_, _, "?", _, _, _] | [_, _, _, _, "?", _]).then(|| {
        format!(
            "`{text}` has six fields, so the first is seconds, not minutes; if the last is a year, write `{}`",
            fields[..5].join(" ")
        )
    })
}

/// Check a cron expression: five fields, six with the seconds first, or a name such as
/// `@daily`. It is in UTC unless it names a zone, as in `CRON_TZ=Europe/Berlin 0 3 * * *`.
///
/// # Errors
/// The expression is invalid or never matches.
pub fn check_cron(text: &str) -> Result<(), String> {
    Cron::parse(text).map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-02T23:00:00Z.
    const NOW: UnixMillis = UnixMillis(1_796_252_400_000);

    fn seconds_to(text: &str) -> i64 {
        let cron = Cron::parse(text).expect(text);
        (cron.after(NOW).expect("it comes").0 - NOW.0) / 1000
    }

    #[test]
    fn the_next_time_is_in_utc_and_later() {
        for (text, seconds) in [
            ("* * * * *", 60),
            ("*/10 * * * * *", 10),
            ("0 3 * * *", 4 * 3600),
            ("@midnight", 3600),
            ("CRON_TZ=Europe/Berlin 0 3 * * *", 3 * 3600),
            ("TZ=America/New_York @midnight", 6 * 3600),
            ("0 5 * * * Asia/Kolkata", 1800),
            ("0 3 * * ? *", 180),
            ("30 23 * * *", 1800),
            ("0 23 * * *", 24 * 3600),
            ("0 0 3 12 *", 3600),
            ("0 12 * * MON", (4 * 24 + 13) * 3600),
        ] {
            assert_eq!(seconds_to(text), seconds, "{text}");
        }
    }

    #[test]
    fn a_daily_job_runs_once_when_the_clocks_change() {
        let at = |time: &str| {
            UnixMillis(
                DateTime::parse_from_rfc3339(&format!("2027-{time}:00Z"))
                    .unwrap()
                    .timestamp_millis(),
            )
        };
        for (now, expected) in [
            ("03-27T12:00", ["03-28T01:00", "03-29T00:30"]),
            ("10-30T12:00", ["10-31T00:30", "11-01T01:30"]),
            ("10-31T01:10", ["11-01T01:30", "11-02T01:30"]),
        ] {
            assert_eq!(
                next_cron_runs("TZ=Europe/Berlin 30 2 * * *", at(now), 2),
                expected.map(at)
            );
        }
    }

    #[test]
    fn wildcard_hour_runs_through_both_changes() {
        for night in ["2027-03-27T22:00:00Z", "2027-10-30T22:00:00Z"] {
            let start = DateTime::parse_from_rfc3339(night)
                .unwrap()
                .timestamp_millis();
            for (cron, minutes) in [("*/20 * * * *", 20), ("0 0 * * * *", 60), ("@hourly", 60)] {
                let expected = (1..=24).map(|n| UnixMillis(start + n * minutes * 60_000));
                let runs =
                    next_cron_runs(&format!("TZ=Europe/Berlin {cron}"), UnixMillis(start), 24);
                assert_eq!(runs, Vec::from_iter(expected), "{night}, {cron}");
            }
        }
    }

    #[test]
    fn only_the_eventbridge_form_gets_a_warning() {
        assert!(cron_warning("0 3 * * ? *").is_some());
        for text in ["0 3 * * ?", "0 0 3 * * ?", "*/10 * * * * *"] {
            assert_eq!(cron_warning(text), None);
        }
    }

    #[test]
    fn cron_errors_include_an_example() {
        for text in [
            "",
            "* * * *",
            "61 * * * *",
            "0 0 30 2 *",
            "0 3 , * *",
            "0 3 1, * *",
            "@often",
            "CRON_TZ=Mars/Olympus 0 3 * * *",
            "ä * * * *",
        ] {
            let error = Cron::parse(text).map(|_| ()).expect_err(text);
            assert!(
                error.contains("is not a valid cron expression") && error.contains("0 3 * * *")
            );
        }
    }
}
