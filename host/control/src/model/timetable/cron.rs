//! Cron expressions, and the times at which they are due.

use aedile_clock::UnixMillis;
use aedile_engine::value;
use croner::parser::{CronParser, Seconds, Year};
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use super::fields::Fields;
use super::zones::Zone;

/// A cron expression and its time zone.
#[derive(Clone)]
pub struct Cron {
    /// The expression without its zone.
    pub(super) text: String,
    pub(super) zone: Zone,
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
    pub fn parse(written: &str) -> Result<Self, String> {
        let (zone, text) = split_zone(written).map_err(|reason| invalid(written, &reason))?;
        if let Some(interval) = text.to_ascii_lowercase().strip_prefix("@every") {
            let interval = match interval.replace(char::is_whitespace, "") {
                interval if value::duration(&interval).is_ok() => interval,
                _ => "5m".to_owned(),
            };
            return Err(format!(
                "`{}` is not a valid cron expression; for an interval, use {}",
                text.escape_debug(),
                interval_spelling(&interval)
            ));
        }
        if text.split([' ', '\t', ',']).any(|item| item == "$") {
            return Err(format!(
                "`{}` is not a valid cron expression; write a month's last day as `L`: `{}`",
                text.escape_debug(),
                text.replace('$', "L").escape_debug()
            ));
        }
        // An empty item matches nothing, and the search for its time would go
        // through every day up to the year 5000.
        let mut items = text.split_whitespace().flat_map(|field| field.split(','));
        if items.any(str::is_empty) {
            return Err(invalid(written, "a list has an empty item"));
        }
        let parsed = parse_fields(text).map_err(|error| match backward_range(text) {
            Some(range) => format!(
                "`{}` is not a valid cron expression; the range `{range}` runs backwards, so write \
                 it as two, as in `22-23,0-2` or `FRI-SAT,SUN-MON`",
                text.escape_debug()
            ),
            None => invalid(written, &error.to_string()),
        })?;
        let cron = Self {
            text: text.to_owned(),
            zone,
            parsed: Box::new(parsed),
        };
        // Otherwise every tick would search for a date such as 30 February.
        match cron.after(UnixMillis(0)) {
            Some(_) => Ok(cron),
            None => Err(invalid(written, "it never matches")),
        }
    }

    /// The first time after this one; none if there is none.
    ///
    /// A local time that occurs twice counts once, unless the hour is a wildcard. One that
    /// daylight saving time skips counts at the end of the gap.
    pub fn after(&self, time: UnixMillis) -> Option<UnixMillis> {
        let first = self.first_occurrence_after(time)?;
        Some(
            self.repetition_after(time)
                .map_or(first, |repeated| repeated.min(first)),
        )
    }

    /// The zone's offset from UTC at `time`, in seconds.
    pub fn offset_at(&self, time: UnixMillis) -> i32 {
        self.zone.offset_at(time)
    }

    /// The name of its zone, as written.
    pub(crate) fn zone_name(&self) -> &str {
        self.zone.name
    }

    /// The time up to which no run is owed, if the runs up to `done` were completed under rules
    /// that gave the zone `offset` then. The result can be in the future.
    ///
    /// It has the same local time, so that no local time runs twice or is skipped. A schedule
    /// for every hour keeps its pace instead, as it does when the clocks change.
    pub fn carried_over(&self, done: UnixMillis, offset: i32) -> UnixMillis {
        if (0..24).all(|hour| matches!(self.parsed.pattern.hour_match(hour), Ok(true))) {
            return done;
        }
        let seconds = i64::from(offset) - i64::from(self.offset_at(done));
        UnixMillis(done.0.saturating_add(seconds * 1000))
    }

    /// The next time by the offset that the zone has soon, if the hour is a wildcard.
    fn repetition_after(&self, time: UnixMillis) -> Option<UnixMillis> {
        const SOON_MS: i64 = 3 * 3_600_000;
        let hour = self.text.split_whitespace().nth_back(3);
        let has_every_hour = match hour {
            Some(hour) => hour.starts_with('*'),
            None => self.text.eq_ignore_ascii_case("@hourly"),
        };
        if !has_every_hour {
            return None;
        }
        let offset = self.offset_at(UnixMillis(time.0.checked_add(SOON_MS)?));
        let local = self.match_after(local_time(time, offset)?)?;
        let next = UnixMillis(
            TimeZone::UTC.to_timestamp(local).ok()?.as_millisecond() - i64::from(offset) * 1000,
        );
        if self.offset_at(next) == offset {
            Some(next)
        } else {
            None
        }
    }

    fn first_occurrence_after(&self, time: UnixMillis) -> Option<UnixMillis> {
        const MINUTES_PER_DAY: i64 = 24 * 60;
        let mut local = local_time(time, self.offset_at(time))?;
        loop {
            local = self.match_after(local)?;
            let next = (0..=MINUTES_PER_DAY).find_map(|minutes| {
                let local = local.checked_add(SignedDuration::from_mins(minutes)).ok()?;
                self.zone.earliest(local)
            })?;
            if next > time {
                return Some(next);
            }
        }
    }

    /// The next local time that the fields match, whether or not it exists in the zone.
    fn match_after(&self, local: DateTime) -> Option<DateTime> {
        self.parsed.find_next_occurrence(&local, false).ok()
    }
}

fn invalid(written: &str, reason: &str) -> String {
    format!(
        "`{}` is not a valid cron expression ({reason}); use five fields, such as `0 3 * * *` for \
         every day at 03:00 UTC",
        written.escape_debug()
    )
}

/// What a clock that is `offset` seconds ahead of UTC shows at `time`.
fn local_time(time: UnixMillis, offset: i32) -> Option<DateTime> {
    let utc = TimeZone::UTC.to_datetime(Timestamp::from_millisecond(time.0).ok()?);
    utc.checked_add(SignedDuration::from_secs(offset.into()))
        .ok()
}

/// How an operator asks for an interval.
pub(super) fn interval_spelling(interval: &str) -> String {
    format!("`--every {interval}`, or `interval = \"{interval}\"` in a settings file")
}

/// Split off a leading `CRON_TZ=ZONE` or `TZ=ZONE`, or a trailing `ZONE`.
fn split_zone(text: &str) -> Result<(Zone, &str), String> {
    let text = text.trim();
    if let Some(rest) = text.strip_prefix("CRON_TZ=").or(text.strip_prefix("TZ=")) {
        let (name, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        let zone =
            Zone::named(name).ok_or("unknown time zone; use a name such as Europe/Berlin")?;
        return Ok((zone, rest.trim_start()));
    }
    let trailing = text
        .rsplit_once(char::is_whitespace)
        .and_then(|(rest, name)| Some((Zone::named(name)?, rest.trim_end())));
    Ok(trailing.unwrap_or((Zone::UTC, text)))
}

/// The time zone of a cron expression, unless it is UTC.
pub fn cron_zone(text: &str) -> Option<&'static str> {
    let (zone, _) = split_zone(text).ok()?;
    match zone.name {
        "UTC" | "Etc/UTC" => None,
        name => Some(name),
    }
}

/// The date and time of day at `time` in the zone of a cron expression.
pub fn cron_local_time(text: &str, time: UnixMillis) -> Option<DateTime> {
    let (zone, _) = split_zone(text).ok()?;
    local_time(time, zone.offset_at(time))
}

/// A cron expression followed by its time zone, as in `0 3 * * * (UTC)`.
pub fn describe_cron(text: &str) -> String {
    split_zone(text).map_or_else(
        |_| text.to_owned(),
        |(zone, rest)| format!("{rest} ({})", zone.name),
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

/// Check a cron expression: five fields, six with the seconds first, or a name such as
/// `@daily`. It is in UTC unless it names a zone, as in `CRON_TZ=Europe/Berlin 0 3 * * *`.
///
/// # Errors
/// The expression is invalid or never matches.
pub fn check_cron(text: &str) -> Result<(), String> {
    Cron::parse(text).map(|_| ())
}

fn parse_fields(pattern: &str) -> Result<croner::Cron, croner::errors::CronError> {
    let parser = CronParser::builder()
        .seconds(Seconds::Optional)
        .year(Year::Disallowed)
        .sloppy_ranges(true)
        .build();
    match Fields::split(pattern) {
        Some(fields) => parser.parse(&fields.plain()),
        None => parser.parse(pattern),
    }
}

/// The range of an invalid pattern that would be valid in the other direction.
fn backward_range(pattern: &str) -> Option<&str> {
    // Each try parses the whole pattern.
    const MAX_ITEMS: usize = 100;
    pattern
        .split([' ', '\t', ',', '/'])
        .take(MAX_ITEMS)
        .find(|range| {
            range.split_once('-').is_some_and(|(first, last)| {
                parse_fields(&pattern.replace(range, &format!("{last}-{first}"))).is_ok()
            })
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::timetable::Timetable;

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

    /// Release 0.1.5 gives these times too, except that its `W` could leave the month.
    #[test]
    fn stored_schedules_keep_their_days() {
        for (text, expected) in [
            ("0 0 * * 1/2", ["12-04", "12-06", "12-07"]),
            ("0 0 * * MON/2", ["12-04", "12-06", "12-07"]),
            ("0 0 * * FRI-SUN", ["12-04", "12-05", "12-06"]),
            ("0 0 +5 * +1", ["12-05", "12-07", "12-14"]),
            ("0 0 ? ? WED,L", ["12-09", "12-16", "12-23"]),
            ("0 0 1W 5 *", ["05-03", "05-01", "05-01"]),
        ] {
            let runs = next_cron_runs(text, NOW, 3).into_iter();
            let days = runs.map(|run| {
                cron_local_time(text, run)
                    .unwrap()
                    .strftime("%m-%d")
                    .to_string()
            });
            assert_eq!(Vec::from_iter(days), expected, "{text}");
        }
    }

    #[test]
    fn a_daily_job_runs_once_when_the_clocks_change() {
        let at = |time: &str| {
            UnixMillis(
                format!("2027-{time}:00Z")
                    .parse::<Timestamp>()
                    .unwrap()
                    .as_millisecond(),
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
            let start = night.parse::<Timestamp>().unwrap().as_millisecond();
            for (cron, minutes) in [("*/20 * * * *", 20), ("0 0 * * * *", 60), ("@hourly", 60)] {
                let expected = (1..=24).map(|n| UnixMillis(start + n * minutes * 60_000));
                let runs =
                    next_cron_runs(&format!("TZ=Europe/Berlin {cron}"), UnixMillis(start), 24);
                assert_eq!(runs, Vec::from_iter(expected), "{night}, {cron}");
            }
        }
    }

    #[test]
    fn the_stored_text_keeps_the_zone_as_written() {
        for (text, stored) in [
            (" 0  3 * * mon ", "cron 0  3 * * mon UTC"),
            ("TZ=US/Pacific @daily", "cron @daily US/Pacific"),
            ("0 3 * * * Etc/UTC", "cron 0 3 * * * Etc/UTC"),
            ("0 3 * * WED WET", "cron 0 3 * * WED WET"),
        ] {
            assert_eq!(Timetable::Cron(Cron::parse(text).unwrap()).text(), stored);
        }
    }

    #[test]
    fn an_interval_is_refused_with_its_flag() {
        for (text, flag) in [
            ("@every 1h 30m", "`--every 1h30m`"),
            ("TZ=UTC @EVERY 10s", "`--every 10s`"),
            ("@every", "`--every 5m`"),
        ] {
            assert!(check_cron(text).unwrap_err().contains(flag), "{text}");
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
            "0 3 * * * europe/berlin",
            "0 3 * * * Factory",
            "TZ=localtime 0 3 * * *",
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
