//! Human-readable sizes, durations, times and status lines.

use std::time::Duration;

use aedile_control::compat::DialectStatus;
use aedile_control::{LeaseStatus, Reclaimed};
use aedile_lease::{RESERVED, frozen_by};

/// A size in bytes.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if count < 1024 {
        return format!("{count} B");
    }
    let mut value = count as f64;
    let mut unit = "";
    for name in UNITS {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        unit = name;
    }
    format!("{value:.1} {unit}")
}

/// A sum of sizes that omits `unknown` objects. It never presents an unknown size as 0 B.
pub fn bytes_at_least(known: u64, unknown: u64) -> String {
    match (known, unknown) {
        (_, 0) => bytes(known),
        (0, _) => "an unknown amount".to_owned(),
        _ => format!("at least {}", bytes(known)),
    }
}

/// The space freed, followed by what that figure leaves out.
pub fn reclaimed(amount: &Reclaimed) -> String {
    if amount.is_empty() {
        return "nothing".to_owned();
    }
    let unknown = amount.unknown_size_objects;
    let mut text = format!(
        "{} from {}",
        bytes_at_least(amount.bytes, unknown_freed(amount)),
        count(amount.objects, "object")
    );
    if unknown > 0 {
        text += &format!(" ({} of unknown size)", grouped(unknown));
    }
    if amount.versioned_objects > 0 {
        text += &format!(
            "; deleting {} ({}) does not count because the bucket may keep versions",
            grouped(amount.versioned_objects),
            bytes_at_least(amount.versioned_bytes, unknown)
        );
    }
    text
}

/// The space that a run freed, short enough for a table cell.
pub fn reclaimed_cell(amount: Option<Reclaimed>) -> String {
    let Some(amount) = amount.filter(|amount| !amount.is_empty()) else {
        return "-".to_owned();
    };
    match (amount.bytes, unknown_freed(&amount)) {
        (0, 0) if amount.versioned_objects > 0 => "versioned".to_owned(),
        (known, 0) => bytes(known),
        (0, _) => "unknown".to_owned(),
        (known, _) => format!("≥ {}", bytes(known)),
    }
}

/// The most objects of unknown size that can have freed space.
fn unknown_freed(amount: &Reclaimed) -> u64 {
    let freeing = amount.objects.saturating_sub(amount.versioned_objects);
    amount.unknown_size_objects.min(freeing)
}

/// A duration, with a precision that suits its magnitude.
pub fn span(duration: Duration) -> String {
    let millis = duration.as_millis();
    match millis {
        0..1_000 => format!("{millis} ms"),
        1_000..60_000 => format!("{:.1} s", duration.as_secs_f64()),
        60_000..3_600_000 => format!("{} min {} s", millis / 60_000, millis / 1000 % 60),
        3_600_000..86_400_000 => format!("{} h {} min", millis / 3_600_000, millis / 60_000 % 60),
        _ => format!("{} d {} h", millis / 86_400_000, millis / 3_600_000 % 24),
    }
}

/// A duration as one shell word, without rounding.
pub(crate) fn duration_argument(duration: Duration) -> String {
    match duration.as_secs() / 86_400 {
        days @ 1.. if duration == Duration::from_hours(days * 24) => format!("{days}d"),
        _ => humantime::format_duration(duration)
            .to_string()
            .replace(' ', ""),
    }
}

/// How long ago, or how far ahead, a time is, both in Unix milliseconds.
pub fn ago(then: i64, now: i64) -> String {
    let distance = span(Duration::from_millis(then.abs_diff(now)));
    if then <= now {
        format!("{distance} ago")
    } else {
        format!("in {distance}")
    }
}

/// A count with its noun; the plural takes an s.
pub fn count(number: u64, noun: &str) -> String {
    if number == 1 {
        format!("1 {noun}")
    } else {
        format!("{} {noun}s", grouped(number))
    }
}

/// A number in groups of three digits.
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// A time in Unix milliseconds as UTC.
pub fn time(unix_ms: i64) -> String {
    u64::try_from(unix_ms)
        .ok()
        // Past the year 9999 the formatter refuses.
        .filter(|&millis| millis < 253_402_300_800_000)
        .and_then(|millis| std::time::UNIX_EPOCH.checked_add(Duration::from_millis(millis)))
        .map_or_else(
            || format!("{unix_ms} ms"),
            |time| humantime::format_rfc3339_seconds(time).to_string(),
        )
}

/// The beginning of a digest, enough to tell two apart.
pub fn short(digest: &str) -> &str {
    digest.get(..12).unwrap_or(digest)
}

/// Describes a lease's holder in one line.
pub fn lease(row: &LeaseStatus, now: i64) -> String {
    if let Some(by) = &row.frozen {
        let until = match row.frozen_until(now) {
            Some(until) => format!("until {}", time(until)),
            None => "until `aedile lease unfreeze`".to_owned(),
        };
        return format!(
            "FROZEN by {by}: no node leads, {until} (epoch {})",
            row.epoch
        );
    }
    if let Some(by) = frozen_by(&row.last_holder) {
        return format!("free; it was frozen by {by}, at epoch {}", row.epoch);
    }
    let native = if row.native { " (a PicoMQ node)" } else { "" };
    match &row.holder {
        Some(holder) => format!(
            "{holder}{native}, epoch {}, {} left",
            row.epoch,
            span(Duration::from_millis(row.left_ms))
        ),
        None if row.last_holder == RESERVED && row.left_ms > 0 => {
            format!("{RESERVED}; PicoMQ can take it {}", ago(row.expires, now))
        }
        None if row.last_holder.is_empty() => "free; never held".to_owned(),
        None if row.expires == 0 => {
            format!(
                "free; released by {}{native} at epoch {}",
                row.last_holder, row.epoch
            )
        }
        None => format!(
            "free; {}{native} let epoch {} expire {}",
            row.last_holder,
            row.epoch,
            ago(row.expires, now)
        ),
    }
}

/// The dialect and its last verification, in one line.
pub fn dialect(status: &DialectStatus, now: i64) -> String {
    match (status.name, status.verified_index.zip(status.verified_at)) {
        (None, _) => "none: the log is empty".to_owned(),
        (Some(name), None) => format!("{name}, not verified against a snapshot yet"),
        (Some(name), Some((index, at))) => format!(
            "{name}, verified {} against the snapshot at index {}",
            ago(at, now),
            grouped(index)
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(1024), "1.0 KiB");
        assert_eq!(bytes(5 << 20), "5.0 MiB");
        assert_eq!(bytes(u64::MAX), "16384.0 PiB");
    }

    #[test]
    fn unknown_and_versioned_sizes_are_not_shown_as_freed() {
        let mut amount = Reclaimed::default();
        assert_eq!(reclaimed(&amount), "nothing");
        amount.objects = 3;
        amount.unknown_size_objects = 3;
        assert_eq!(
            reclaimed(&amount),
            "an unknown amount from 3 objects (3 of unknown size)"
        );
        assert_eq!(reclaimed_cell(Some(amount)), "unknown");
        amount.bytes = 2048;
        amount.unknown_size_objects = 1;
        assert_eq!(reclaimed_cell(Some(amount)), "≥ 2.0 KiB");
        (
            amount.bytes,
            amount.versioned_objects,
            amount.versioned_bytes,
        ) = (0, 3, 2048);
        assert_eq!(reclaimed_cell(Some(amount)), "versioned");
        let text = reclaimed(&amount);
        assert!(
            text.starts_with("0 B") && text.contains("3 (at least 2.0 KiB)"),
            "{text}"
        );
    }

    #[test]
    fn spans() {
        assert_eq!(span(Duration::from_millis(999)), "999 ms");
        assert_eq!(span(Duration::from_millis(9_940)), "9.9 s");
        assert_eq!(span(Duration::from_secs(61)), "1 min 1 s");
        assert_eq!(span(Duration::from_secs(90_000)), "1 d 1 h");
        assert_eq!(ago(0, 1500), "1.5 s ago");
        assert_eq!(ago(3000, 1500), "in 1.5 s");
        assert_eq!(ago(i64::MIN, i64::MAX), "213503982334 d 14 h ago");
    }

    #[test]
    fn counts_and_times() {
        assert_eq!(count(1, "mark"), "1 mark");
        assert_eq!(count(1_234_567, "mark"), "1 234 567 marks");
        assert_eq!(time(0), "1970-01-01T00:00:00Z");
        assert_eq!(time(-1), "-1 ms");
        assert_eq!(time(i64::MAX), "9223372036854775807 ms");
    }
}
