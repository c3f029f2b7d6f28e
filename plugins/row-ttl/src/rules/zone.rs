//! Time zones. Their rules are bundled, because SQLite has none and MySQL often lacks them.

use std::time::Duration;

use jiff::civil::DateTime;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

/// No change of the clocks is larger.
const LARGEST_SHIFT: SignedDuration = SignedDuration::from_hours(25);

/// Parses an IANA name or a fixed offset.
pub(crate) fn parse(text: &str) -> Result<TimeZone, String> {
    // POSIX reads `UTC+2` as two hours west, which few people mean.
    let zone = if text.starts_with(['+', '-']) {
        DateTimeParser::new().parse_time_zone(text)
    } else {
        TimeZone::get(text)
    };
    zone.ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
        format!("`{text}` is not a zone; write it like UTC, Europe/Berlin or +02:00")
    })
}

/// Whether the zone is UTC under any name.
pub(crate) fn is_utc(zone: &TimeZone) -> bool {
    let epoch = Timestamp::UNIX_EPOCH;
    zone.to_offset(epoch).is_zero() && zone.following(epoch).next().is_none()
}

/// How much longer a month can be on the zone's clocks than in UTC.
pub(crate) fn largest_setback(zone: &TimeZone) -> Duration {
    /// The start of the year 2020. A zone that has not changed its clocks since then has no summer time.
    const RECENT: Timestamp = Timestamp::constant(1_577_836_800, 0);
    match zone.following(RECENT).next() {
        Some(_) => Duration::from_hours(1),
        None => Duration::ZERO,
    }
}

/// The local time before which all times precede `cutoff`, however a repeated or skipped hour is
/// read.
pub(crate) fn local_cutoff(zone: &TimeZone, cutoff: Timestamp) -> DateTime {
    let mut local = zone.to_datetime(cutoff);
    // If the clocks are about to go back, earlier local times will occur again.
    if let Some(next) = zone.following(cutoff).next() {
        local = local.min(zone.to_datetime(next.timestamp()));
    }
    // If they have just gone forward, a skipped time may have been written with the old offset.
    let earlier = cutoff.checked_sub(LARGEST_SHIFT).unwrap_or(cutoff);
    let by_old_offset = zone.to_offset(earlier).to_datetime(cutoff);
    if zone.to_ambiguous_timestamp(by_old_offset).is_ambiguous() {
        local = local.min(by_old_offset);
    }
    local
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unambiguous_spellings_are_zones() {
        for text in ["UTC", "utc", "Etc/UTC", "+00:00"] {
            assert!(is_utc(&parse(text).unwrap()), "{text}");
        }
        for text in ["Europe/London", "+02:00", "-0330"] {
            assert!(!is_utc(&parse(text).unwrap()), "{text}");
        }
        for text in ["", "local", "UTC+2", "CEST", "+99:00", "Etc/Unknown"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_local_cutoff_is_the_first_time_that_could_be_too_late() {
        const STEP: SignedDuration = SignedDuration::from_mins(15);
        for (name, change) in [
            ("Europe/Berlin", "2026-03-29T01:00Z"),
            ("Europe/Berlin", "2026-10-25T01:00Z"),
            ("America/New_York", "2060-11-07T06:00Z"),
            ("Australia/Lord_Howe", "2026-04-04T15:00Z"),
            ("Pacific/Apia", "2011-12-30T10:00Z"),
            ("+05:45", "2026-01-01T00:00Z"),
        ] {
            let (zone, change) = (parse(name).unwrap(), change.parse::<Timestamp>().unwrap());
            let latest = |local| zone.to_ambiguous_timestamp(local).later().unwrap();
            for steps in -120..120 {
                let cutoff = change + STEP * steps;
                let local = local_cutoff(&zone, cutoff);
                assert!(latest(local) >= cutoff, "{name} {cutoff}");
                for back in 1..120 {
                    assert!(latest(local - STEP * back) < cutoff, "{name} {cutoff}");
                }
            }
        }
    }
}
