//! Decides what a column's values mean, and writes the SQL that tests them.

use std::ops::Bound::{Excluded, Included, Unbounded};
use std::time::Duration;

use aedile_plugin::TimestampMs;
use aedile_plugin::sql::{Dialect, Value};
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

use crate::catalog::{Column, Kind};
use crate::config::Config;
use crate::range::Range;
use crate::unit::Unit;
use crate::zone;

/// Anything earlier is a placeholder such as zero, or a number in a larger unit.
const FIRST_DAY: &str = "1971-01-01";
/// The same in Unix seconds.
const FIRST_SECOND: i64 = 365 * 24 * 3600;
/// With this end, in the year 2969, no number is a time in two units.
const END_SECOND: i64 = FIRST_SECOND * 1000;
/// SQLite sorts most text that is no time, and all blobs, after this.
const END_DAY: &str = "2969-01-01";
/// The date in a text with an offset is less than this far ahead of UTC, when rounded up.
const TEXT_MARGIN: SignedDuration = SignedDuration::from_hours(48);

/// How a column's values map to points in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    Instant,
    Local(TimeZone),
    Date(TimeZone),
    Number(Unit),
    /// Each value has its own type. Without a unit, numbers are unreadable.
    Sqlite(TimeZone, Option<Unit>),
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
            (Kind::Numbered | Kind::Other, ..) => Err(format!(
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
            (Kind::Number | Kind::Text | Kind::Mixed, unit, zone) => {
                Ok(Self::Sqlite(zone.unwrap_or(TimeZone::UTC), unit))
            }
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
    /// The parts of an index on the column that contain all expired values.
    pub(crate) old_ranges: Vec<Range>,
    /// The other parts that contain unreadable values.
    pub(crate) odd_ranges: Vec<Range>,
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
                let first = Value::DateTime(format!("{FIRST_DAY}T00:00:00"));
                calendar(
                    dialect,
                    column,
                    &text,
                    first,
                    Value::DateTime(local.to_string()),
                )
            }
            Meaning::Date(zone) => {
                let day = zone::local_cutoff(zone, cutoff).date().to_string();
                let first = Value::Date(FIRST_DAY.to_owned());
                calendar(dialect, column, &day, first, Value::Date(day.clone()))
            }
            Meaning::Number(unit) => numbers(column, *unit, cutoff),
            Meaning::Sqlite(zone, None) => texts(column, zone, cutoff),
            Meaning::Sqlite(zone, Some(unit)) => mixed(column, zone, *unit, cutoff),
        }
    }

    fn between(is_readable: String, is_old: String, first: Value, cutoff: Value) -> Self {
        Self {
            is_readable,
            is_old,
            old_ranges: vec![Range::times(Included(first.clone()), Excluded(cutoff))],
            odd_ranges: vec![Range::times(Unbounded, Excluded(first))],
        }
    }
}

fn instants(dialect: Dialect, column: &str, cutoff: Timestamp) -> Expiry {
    let first = format!("{FIRST_DAY}T00:00:00Z");
    let (is_readable, is_old) = if dialect == Dialect::Mysql {
        // A comparison with text would depend on the session's zone.
        let seconds = format!("UNIX_TIMESTAMP({column})");
        let cutoff = cutoff.as_second();
        (
            format!("{seconds} >= {FIRST_SECOND}"),
            format!("{seconds} < {cutoff}"),
        )
    } else {
        (
            format!("{column} >= '{first}'"),
            format!("{column} < '{cutoff}'"),
        )
    };
    let [first, cutoff] = [first, cutoff.to_string()].map(Value::Instant);
    Expiry::between(is_readable, is_old, first, cutoff)
}

fn calendar(dialect: Dialect, column: &str, literal: &str, first: Value, cutoff: Value) -> Expiry {
    let mut is_readable = format!("{column} >= '{FIRST_DAY}'");
    if dialect == Dialect::Mysql {
        // MySQL can store a date such as 2020-00-00.
        is_readable += &format!(" AND MONTH({column}) > 0 AND DAYOFMONTH({column}) > 0");
    }
    Expiry::between(
        is_readable,
        format!("{column} < '{literal}'"),
        first,
        cutoff,
    )
}

fn numbers(column: &str, unit: Unit, cutoff: Timestamp) -> Expiry {
    let [first, cutoff, end] =
        [FIRST_SECOND, cutoff.as_second(), END_SECOND].map(|second| unit.count(second));
    let mut expiry = Expiry::between(
        format!("{column} >= {first} AND {column} < {end}"),
        format!("{column} < {cutoff}"),
        Value::Integer(first),
        Value::Integer(cutoff),
    );
    let too_large = Range::times(Included(Value::Integer(end)), Unbounded);
    expiry.odd_ranges.push(too_large);
    expiry
}

/// SQLite's date functions also accept `12:30`, `2459000`, `now`, 31 February and the hour 24, so
/// the form is checked first.
fn texts(column: &str, zone: &TimeZone, cutoff: Timestamp) -> Expiry {
    const DATE: &str = "[0-9][0-9][0-9][0-9]-[0-9][0-9]-[0-9][0-9]";
    let day = format!("substr({column}, 1, 10)");
    let is_readable = format!(
        "typeof({column}) = 'text' AND {day} >= '{FIRST_DAY}' \
         AND ({column} GLOB '{DATE}' \
         OR {column} GLOB '{DATE}[ T][0-2][0-9]:[0-5][0-9]*' AND substr({column}, 12, 2) < '24') \
         AND date({day}, '+0 days') = {day} AND unixepoch({column}) IS NOT NULL"
    );
    let local = zone::local_cutoff(zone, cutoff);
    let is_old = format!(
        "CASE WHEN length({column}) = 10 THEN {day} < '{}' \
         WHEN substr({column}, 17) GLOB '*[Zz+-]*' THEN unixepoch({column}) < {} \
         ELSE unixepoch({column}) < {} END",
        local.date(),
        cutoff.as_second(),
        seconds_as_utc(local),
    );
    let last_day = TimeZone::UTC
        .to_datetime(cutoff)
        .saturating_add(TEXT_MARGIN);
    let [first, last] = [FIRST_DAY.to_owned(), last_day.date().to_string()].map(Value::Text);
    let mut expiry = Expiry::between(is_readable, is_old, first, last);
    let garbage = Range::times(Included(Value::Text(END_DAY.to_owned())), Unbounded);
    expiry.odd_ranges.push(garbage);
    expiry
}

fn seconds_as_utc(local: DateTime) -> i64 {
    let epoch = TimeZone::UTC.to_datetime(Timestamp::UNIX_EPOCH);
    local.duration_since(epoch).as_secs()
}

/// SQLite sorts all numbers before all text.
fn mixed(column: &str, zone: &TimeZone, unit: Unit, cutoff: Timestamp) -> Expiry {
    let (numbers, texts) = (numbers(column, unit, cutoff), texts(column, zone, cutoff));
    let by_type = |number: &str, text: &str| {
        format!("CASE WHEN typeof({column}) IN ('integer', 'real') THEN {number} ELSE {text} END")
    };
    let [first, end] = [FIRST_SECOND, END_SECOND].map(|second| Value::Integer(unit.count(second)));
    let [first_day, end_day] = [FIRST_DAY, END_DAY].map(|day| Value::Text(day.to_owned()));
    Expiry {
        is_readable: by_type(&numbers.is_readable, &texts.is_readable),
        is_old: by_type(&numbers.is_old, &texts.is_old),
        old_ranges: [numbers.old_ranges, texts.old_ranges].concat(),
        odd_ranges: vec![
            Range::times(Unbounded, Excluded(first)),
            Range::times(Included(end), Excluded(first_day)),
            Range::times(Included(end_day), Unbounded),
        ],
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::config::tests::with;
    use Dialect::{Mysql, Postgres, Sqlite};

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
