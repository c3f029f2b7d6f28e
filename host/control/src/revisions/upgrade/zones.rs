//! The time zone rules (2025b) of releases up to 0.1.3, which recorded completed runs without an offset.

use std::ops::Range;

use aedile_clock::UnixMillis;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use crate::model::timetable::{Cron, Zone};

/// When they put Morocco on UTC for Ramadan from 2026 to 2036, in Unix seconds.
const RAMADAN: &[Range<i64>] = &[
    1_771_120_800..1_774_144_800,
    1_801_965_600..1_804_989_600,
    1_832_205_600..1_835_834_400,
    1_863_050_400..1_866_074_400,
    1_893_290_400..1_896_919_200,
    1_924_135_200..1_927_159_200,
    1_954_980_000..1_958_004_000,
    1_985_220_000..1_988_848_800,
    2_016_064_800..2_019_088_800,
    2_046_304_800..2_049_933_600,
    2_077_149_600..2_080_778_400,
    2_107_994_400..2_111_018_400,
];

/// The offset of a schedule's zone by those rules, in seconds, at a time since 2026.
pub fn former_offset(cron: &Cron, time: UnixMillis) -> i32 {
    offset_at(cron.zone_name(), time).unwrap_or_else(|| cron.offset_at(time))
}

fn offset_at(zone: &str, time: UnixMillis) -> Option<i32> {
    let instant = Timestamp::from_millisecond(time.0).ok()?;
    let is_ramadan = RAMADAN
        .iter()
        .any(|period| period.contains(&instant.as_second()));
    let rule = match zone {
        "Africa/Casablanca" | "Africa/El_Aaiun" if is_ramadan => "<+00>0",
        "Africa/Casablanca" | "Africa/El_Aaiun" => "<+01>-1",
        "America/Vancouver" | "Canada/Pacific" => "PST8PDT,M3.2.0,M11.1.0",
        "America/Edmonton" | "America/Inuvik" | "America/Yellowknife" | "Canada/Mountain" => {
            "MST7MDT,M3.2.0,M11.1.0"
        }
        "America/Winnipeg" | "America/Rainy_River" | "Canada/Central" => "CST6CDT,M3.2.0,M11.1.0",
        "America/Havana" | "Cuba" => "CST5CDT,M3.2.0/0,M11.1.0/1",
        "Europe/Chisinau" | "Europe/Tiraspol" => "EET-2EEST,M3.5.0,M10.5.0/3",
        // The system's rules may have corrected further zones.
        _ => return Some(Zone::bundled(zone)?.offset_at(time)),
    };
    Some(TimeZone::posix(rule).ok()?.to_offset(instant).seconds())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corrected_rules_neither_repeat_nor_skip_a_run() {
        let at = |time: &str| {
            let time: Timestamp = format!("2026-{time}:00Z").parse().unwrap();
            UnixMillis(time.as_millisecond())
        };
        for (text, done, next) in [
            ("0 9 * * * Africa/Casablanca", "12-01T08:00", "12-02T09:00"),
            ("0 9 * * * Africa/Casablanca", "03-01T09:00", "03-02T09:00"),
            ("0 */6 * * * Africa/El_Aaiun", "12-01T05:00", "12-01T12:00"),
            ("0 * * * * Africa/Casablanca", "12-01T08:00", "12-01T09:00"),
            ("0 9 * * * America/Vancouver", "12-01T17:00", "12-02T16:00"),
            ("0 9,10 * * * Canada/Pacific", "12-01T17:00", "12-01T17:00"),
            ("*/5 * * * * Canada/Pacific", "12-01T17:00", "12-01T17:05"),
            ("0 9,10 * * * Canada/Mountain", "12-01T16:00", "12-01T16:00"),
            ("0 9,10 * * * Canada/Central", "12-01T15:00", "12-01T15:00"),
            ("0 9,10 * * * America/Havana", "12-01T14:00", "12-01T14:00"),
            ("30 2 * * * Europe/Chisinau", "03-29T00:00", "03-29T23:30"),
            ("0 9 * * * Europe/Berlin", "12-01T08:00", "12-02T08:00"),
        ] {
            let cron = Cron::parse(text).unwrap();
            let done = cron.carried_over(at(done), former_offset(&cron, at(done)));
            assert_eq!(cron.after(done), Some(at(next)), "{text}");
        }
    }
}
