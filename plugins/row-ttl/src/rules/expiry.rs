//! Decides what a column's values mean, and writes the SQL that tests them.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use aedile_plugin::TimestampMs;
use aedile_plugin::sql::{Dialect, Value};
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use crate::read::range::Range;
use crate::rules::config::Config;
use crate::rules::unit::Unit;
use crate::rules::zone;
use crate::table::catalog::{Column, Kind};

const DAY_SECONDS: i64 = 24 * 3600;
/// Anything earlier is a placeholder such as zero, or a number in a larger unit.
const FIRST_DAY: &str = "1971-01-01";
/// The same in Unix seconds.
const FIRST_SECOND: i64 = 365 * DAY_SECONDS;
/// With this end, in the year 2969, no number is a time in two units.
const END_SECOND: i64 = FIRST_SECOND * 1000;
/// SQLite sorts most text that is no time, and all blobs, after this.
const END_DAY: &str = "2969-01-01";
/// An earlier time is zero or less in some zone, and so means "never".
const AFTER_ZERO_DAY: &str = "1970-01-02";
/// From here on, a time is the last day of the year 9999 in some zone, and so means "never".
const LAST_DAY: &str = "9999-12-30";
/// The same in Unix seconds, up to that day's end in any zone.
const LAST_DAY_SECONDS: [i64; 2] = [253_402_128_000, 253_402_387_200];
/// The last values of 32-bit types, which mean "never".
const LAST_INTEGERS: &str = "(2147483647, 4294967295)";
/// SQLite sorts empty text and the usual first dates before this, which is no number.
const AFTER_FIRST_TEXTS: &str = "0002-";
/// The form of a date, for `GLOB`.
const DATE: &str = "[0-9][0-9][0-9][0-9]-[0-9][0-9]-[0-9][0-9]";
/// The date in a text with an offset is less than this far ahead of UTC, when rounded up.
const TEXT_MARGIN: SignedDuration = SignedDuration::from_hours(48);

/// How a column's values map to points in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Instant,
    Local(TimeZone),
    Date(TimeZone),
    Number(Unit),
    /// Each value has its own type. Without a unit, numbers are unreadable, and without a zone so
    /// is text that has no offset.
    Sqlite(Option<TimeZone>, Option<Unit>),
}

impl Meaning {
    pub(crate) fn of(dialect: Dialect, column: &Column, config: &Config) -> Result<Self, String> {
        let subject = format!(
            "the column `{}` has the type {}",
            column.name, column.type_name
        );
        let is_sqlite = dialect == Dialect::Sqlite;
        // UTC is true of an instant and of a number, so stating it does no harm.
        let has_other_zone = config.zone.as_ref().is_some_and(|own| !zone::is_utc(own));
        let zone = config.zone.clone();
        match (column.kind, config.unit, zone) {
            (Kind::Text, ..) if !is_sqlite => Err(format!(
                "`column`: {subject}, and text is read as a time only on SQLite; use a timestamp \
                 column, which can be a generated one"
            )),
            (Kind::Numbered | Kind::Rowid | Kind::Other, ..) => Err(format!(
                "`column`: {subject}, which cannot hold a time; name a timestamp, a date or a \
                 number that counts from 1970"
            )),
            (Kind::Number, None, _) => Err(unit_is_required(&subject)),
            (Kind::Instant | Kind::Local | Kind::Date | Kind::Text, Some(_), _) => Err(format!(
                "`unit` applies only to numbers, but {subject}; remove `unit`"
            )),
            (Kind::Instant | Kind::Number, ..) if has_other_zone => Err(format!(
                "`zone` does not apply: {subject}, whose values mean the same in every zone; \
                 remove `zone`"
            )),
            (Kind::Local | Kind::Date, _, None) => Err(format!(
                "`zone` is required: {subject}, which has no zone; set `zone` to the one in which \
                 the application writes it, such as UTC or Europe/Berlin"
            )),
            (Kind::Instant, ..) => Ok(Self::Instant),
            (Kind::Local, _, Some(zone)) => Ok(Self::Local(zone)),
            (Kind::Date, _, Some(zone)) => Ok(Self::Date(zone)),
            (Kind::Number, Some(unit), _) if !is_sqlite => Ok(Self::Number(unit)),
            (Kind::Number | Kind::Text | Kind::Mixed, unit, zone) => Ok(Self::Sqlite(zone, unit)),
        }
    }
}

pub(crate) fn unit_is_required(reason: &str) -> String {
    format!(
        "`unit` is required: {reason}; set `unit` to seconds, milliseconds, microseconds or \
         nanoseconds since 1970"
    )
}

/// The time before which rows have expired, rounded down to a second.
pub(crate) fn cutoff(now: TimestampMs, ttl: Duration) -> Result<Timestamp, String> {
    let ttl = i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX);
    let second = now.saturating_sub(ttl).div_euclid(1000).max(FIRST_SECOND);
    let cutoff = Timestamp::from_second(second).ok();
    cutoff
        .filter(|_| second < END_SECOND)
        .ok_or_else(|| format!("the cluster's clock is wrong: it shows {now} ms since 1970"))
}

/// The tests of a column at one cutoff.
#[derive(Clone, Debug)]
pub(crate) struct Expiry {
    /// SQL that is true if the value is a time.
    pub(crate) is_readable: String,
    /// SQL that is true if that time has expired.
    pub(crate) is_old: String,
    /// SQL that is true if the value stands for "never", whether or not it is readable.
    pub(crate) is_never: String,
    /// No readable value is less than this.
    pub(crate) first: Value,
    /// On PostgreSQL, every value from the first of these up to the second, if any, is live.
    pub(crate) live: (Value, Option<Value>),
    /// The parts of an index on the column that contain all expired values.
    pub(crate) old_ranges: Vec<Range>,
    /// The other parts that contain unreadable values. Those that usually mean "never" have the
    /// first part, so that they cannot crowd the others out of a sample.
    pub(crate) odd_ranges: Vec<Range>,
    /// The part with recent times, if malformed values are sorted among them.
    pub(crate) recent_range: Option<Range>,
}

impl Expiry {
    /// `column` is quoted.
    pub(crate) fn new(
        dialect: Dialect,
        column: &str,
        meaning: &Meaning,
        cutoff: Timestamp,
    ) -> Self {
        match meaning {
            Meaning::Instant => instants(dialect, column, cutoff),
            Meaning::Local(zone) => {
                let local = zone::local_cutoff(zone, cutoff);
                let text = local.strftime("%F %T").to_string();
                let midnight = |day| Value::DateTime(format!("{day}T00:00:00"));
                let cutoff = Value::DateTime(local.to_string());
                calendar(dialect, column, &text, Marks::of_days(midnight, cutoff))
            }
            Meaning::Date(zone) => {
                let day = zone::local_cutoff(zone, cutoff).date().to_string();
                let date = |day: &str| Value::Date(day.to_owned());
                calendar(dialect, column, &day, Marks::of_days(date, date(&day)))
            }
            Meaning::Number(unit) => numbers(column, *unit, cutoff),
            Meaning::Sqlite(zone, None) => texts(column, zone.as_ref(), cutoff),
            Meaning::Sqlite(zone, Some(unit)) => mixed(column, zone.as_ref(), *unit, cutoff),
        }
    }

    fn between(is_readable: String, is_old: String, is_never: String, marks: Marks) -> Self {
        let Marks {
            after_zero,
            first,
            cutoff,
        } = marks;
        Self {
            is_readable,
            is_old,
            is_never,
            live: (cutoff.clone(), None),
            old_ranges: vec![Range::times(Included(first.clone()), Excluded(cutoff))],
            odd_ranges: vec![
                Range::times(Unbounded, Excluded(after_zero.clone())),
                Range::times(Included(after_zero), Excluded(first.clone())),
            ],
            recent_range: None,
            first,
        }
    }
}

/// The values that divide an index on the column, in order.
struct Marks {
    after_zero: Value,
    first: Value,
    cutoff: Value,
}

impl Marks {
    fn of_days(start: impl Fn(&'static str) -> Value, cutoff: Value) -> Self {
        Self {
            after_zero: start(AFTER_ZERO_DAY),
            first: start(FIRST_DAY),
            cutoff,
        }
    }
}

fn instants(dialect: Dialect, column: &str, cutoff: Timestamp) -> Expiry {
    let midnight = |day: &str| format!("{day}T00:00:00Z");
    let start = |day| Value::Instant(midnight(day));
    let marks = Marks::of_days(start, Value::Instant(cutoff.to_string()));
    if dialect == Dialect::Mysql {
        // A comparison with text would depend on the session's zone.
        let seconds = format!("UNIX_TIMESTAMP({column})");
        let is_last = format!("FLOOR({seconds}) IN {LAST_INTEGERS}");
        let cutoff = cutoff.as_second();
        return Expiry::between(
            format!("{seconds} >= {FIRST_SECOND}"),
            format!("{seconds} < {cutoff} AND NOT ({is_last})"),
            format!("COALESCE({seconds}, 0) < {DAY_SECONDS} OR {is_last}"),
            marks,
        );
    }
    let [after_zero, first, last] = [AFTER_ZERO_DAY, FIRST_DAY, LAST_DAY].map(midnight);
    Expiry::between(
        format!("{column} >= '{first}'"),
        format!("{column} < '{cutoff}'"),
        format!("{column} < '{after_zero}' OR {column} >= '{last}'"),
        marks,
    )
}

fn calendar(dialect: Dialect, column: &str, literal: &str, marks: Marks) -> Expiry {
    let mut is_readable = format!("{column} >= '{FIRST_DAY}'");
    if dialect == Dialect::Mysql {
        // MySQL can store a date such as 2020-00-00.
        is_readable += &format!(" AND MONTH({column}) > 0 AND DAYOFMONTH({column}) > 0");
    }
    Expiry::between(
        is_readable,
        format!("{column} < '{literal}'"),
        is_never_day(column),
        marks,
    )
}

fn is_never_day(day: &str) -> String {
    format!("{day} < '{AFTER_ZERO_DAY}' OR {day} >= '{LAST_DAY}'")
}

fn numbers(column: &str, unit: Unit, cutoff: Timestamp) -> Expiry {
    let [first, cutoff, end] =
        [FIRST_SECOND, cutoff.as_second(), END_SECOND].map(|second| unit.count(second));
    let [last_day, last_day_end] = LAST_DAY_SECONDS.map(|second| unit.count(second));
    let mut expiry = Expiry::between(
        format!("{column} >= {first} AND {column} < {end}"),
        format!("{column} < {cutoff} AND {column} NOT IN {LAST_INTEGERS}"),
        format!(
            "{column} <= 0 OR {column} IN {LAST_INTEGERS} OR {column} >= {} \
             OR {column} BETWEEN {last_day} AND {last_day_end}",
            i64::MAX
        ),
        Marks {
            after_zero: Value::Integer(1),
            first: Value::Integer(first),
            cutoff: Value::Integer(cutoff),
        },
    );
    let too_large = Range::times(Included(Value::Integer(end)), Unbounded);
    expiry.odd_ranges.push(too_large);
    expiry.live.1 = Some(Value::Integer(end));
    expiry
}

/// SQLite's date functions also accept `12:30`, `2459000`, `now`, 31 February and the hour 24, so
/// the form is checked first.
pub(crate) fn is_time_text(column: &str) -> String {
    let day = format!("substr({column}, 1, 10)");
    format!(
        "typeof({column}) = 'text' AND {day} >= '{FIRST_DAY}' \
         AND ({column} GLOB '{DATE}' \
         OR {column} GLOB '{DATE}[ T][0-2][0-9]:[0-5][0-9]*' AND substr({column}, 12, 2) < '24') \
         AND date({day}, '+0 days') = {day} AND unixepoch({column}) IS NOT NULL"
    )
}

/// Whether such a text ends in `Z` or an offset.
pub(crate) fn has_offset(column: &str) -> String {
    format!("substr({column}, 17) GLOB '*[Zz+-]*'")
}

fn texts(column: &str, zone: Option<&TimeZone>, cutoff: Timestamp) -> Expiry {
    let (day, has_offset) = (format!("substr({column}, 1, 10)"), has_offset(column));
    let mut is_readable = is_time_text(column);
    if zone.is_none() {
        is_readable += &format!(" AND {has_offset}");
    }
    let local = zone::local_cutoff(zone.unwrap_or(&TimeZone::UTC), cutoff);
    let is_old = format!(
        "CASE WHEN length({column}) = 10 THEN {day} < '{}' \
         WHEN {has_offset} THEN unixepoch({column}) < {} \
         ELSE unixepoch({column}) < {} END",
        local.date(),
        cutoff.as_second(),
        seconds_as_utc(local),
    );
    let last_day = TimeZone::UTC
        .to_datetime(cutoff)
        .saturating_add(TEXT_MARGIN);
    let is_never = by_type(
        column,
        &format!("{column} <= 0"),
        &format!(
            "lower({column}) IN ('', '0', '-1', 'infinity', '-infinity') \
             OR {day} GLOB '{DATE}' AND ({})",
            is_never_day(&day)
        ),
    );
    let text = |text: &str| Value::Text(text.to_owned());
    let last_day = text(&last_day.date().to_string());
    let marks = Marks {
        after_zero: text(AFTER_FIRST_TEXTS),
        first: text(FIRST_DAY),
        cutoff: last_day.clone(),
    };
    let mut expiry = Expiry::between(is_readable, is_old, is_never, marks);
    let garbage = Range::times(Included(text(END_DAY)), Unbounded);
    expiry.odd_ranges.push(garbage);
    expiry.recent_range = Some(Range::times(Included(last_day), Excluded(text(END_DAY))));
    expiry
}

fn by_type(column: &str, number: &str, text: &str) -> String {
    format!("CASE WHEN typeof({column}) IN ('integer', 'real') THEN {number} ELSE {text} END")
}

fn seconds_as_utc(local: DateTime) -> i64 {
    let epoch = TimeZone::UTC.to_datetime(Timestamp::UNIX_EPOCH);
    local.duration_since(epoch).as_secs()
}

/// SQLite sorts all numbers before all text.
fn mixed(column: &str, zone: Option<&TimeZone>, unit: Unit, cutoff: Timestamp) -> Expiry {
    let (numbers, texts) = (numbers(column, unit, cutoff), texts(column, zone, cutoff));
    let mut odd_ranges = numbers.odd_ranges;
    let mut odd_texts = texts.odd_ranges.into_iter();
    // The range of the largest numbers continues with the smallest texts.
    if let (Some(largest), Some(smallest)) = (odd_ranges.last_mut(), odd_texts.next()) {
        largest.to = smallest.to;
    }
    odd_ranges.extend(odd_texts);
    Expiry {
        is_readable: by_type(column, &numbers.is_readable, &texts.is_readable),
        is_old: by_type(column, &numbers.is_old, &texts.is_old),
        is_never: by_type(column, &numbers.is_never, &texts.is_never),
        first: numbers.first,
        live: numbers.live,
        old_ranges: [numbers.old_ranges, texts.old_ranges].concat(),
        odd_ranges,
        recent_range: texts.recent_range,
    }
}

#[cfg(test)]
mod tests {
    use Dialect::{Mysql, Postgres, Sqlite};
    use serde_json::json;

    use super::*;
    use crate::rules::config::tests::with;

    #[test]
    fn a_meaning_is_never_guessed() {
        let [none, unit, berlin, utc] = [
            json!({}),
            json!({"unit": "ms"}),
            json!({"zone": "Europe/Berlin"}),
            json!({"zone": "UTC"}),
        ];
        let both = json!({"unit": "ms", "zone": "Europe/Berlin"});
        for (dialect, kind, keys, blamed) in [
            (Postgres, Kind::Instant, &none, None),
            (Postgres, Kind::Instant, &utc, None),
            (Mysql, Kind::Instant, &berlin, Some("zone")),
            (Postgres, Kind::Instant, &unit, Some("unit")),
            (Mysql, Kind::Local, &none, Some("zone")),
            (Postgres, Kind::Date, &none, Some("zone")),
            (Postgres, Kind::Date, &berlin, None),
            (Postgres, Kind::Number, &none, Some("unit")),
            (Postgres, Kind::Number, &both, Some("zone")),
            (Mysql, Kind::Text, &utc, Some("column")),
            (Postgres, Kind::Other, &none, Some("column")),
            (Sqlite, Kind::Text, &none, None),
            (Sqlite, Kind::Text, &unit, Some("unit")),
            (Sqlite, Kind::Number, &none, Some("unit")),
            (Sqlite, Kind::Mixed, &both, None),
        ] {
            let column = Column {
                name: "seen".to_owned(),
                type_name: String::new(),
                kind,
                is_nullable: true,
                width: 0,
            };
            let error = Meaning::of(dialect, &column, &with(keys).unwrap()).err();
            let key = error.as_deref().and_then(|error| error.split('`').nth(1));
            assert_eq!(key, blamed, "{dialect:?} {kind:?} {keys}");
        }
    }

    #[test]
    fn the_cutoff_is_never_late() {
        let second = |now, ttl| cutoff(now, Duration::from_millis(ttl)).map(Timestamp::as_second);
        assert_eq!(second(1_800_000_000_999, 0), Ok(1_800_000_000));
        assert_eq!(second(1_800_000_000_000, 1), Ok(1_799_999_999));
        // No readable time is earlier than this.
        assert_eq!(second(i64::MIN, u64::MAX), Ok(FIRST_SECOND));
        assert!(second(i64::MAX, 0).is_err());
    }
}
