//! Points in time, in the Gregorian calendar and UTC.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::{FromSql, ToSql, Value};
use crate::TimestampMs;

const NANOS_PER_SECOND: i128 = 1_000_000_000;
const SECONDS_PER_DAY: i64 = 86_400;
const DAYS_PER_400_YEARS: i64 = 146_097;
/// The days before each month, except for a leap day.
const MONTH_STARTS: [i64; 13] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];

/// The parameter for a time in milliseconds, such as that of [`Job::now`](crate::Job::now).
#[must_use]
pub fn instant(time: TimestampMs) -> Value {
    from_nanos(i128::from(time) * 1_000_000)
}

impl ToSql for SystemTime {
    fn to_sql(&self) -> Value {
        from_nanos(match self.duration_since(UNIX_EPOCH) {
            Ok(after) => after.as_nanos().cast_signed(),
            Err(before) => -before.duration().as_nanos().cast_signed(),
        })
    }
}

impl FromSql for SystemTime {
    fn from_sql(value: &Value) -> Option<Self> {
        let (Value::Instant(text) | Value::DateTime(text) | Value::Text(text)) = value else {
            return None;
        };
        let text = text.strip_suffix('Z').unwrap_or(text);
        let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
        let seconds = parse_seconds(whole)?;
        let distance = Duration::from_secs(seconds.unsigned_abs());
        let time = match seconds {
            0.. => UNIX_EPOCH.checked_add(distance)?,
            _ => UNIX_EPOCH.checked_sub(distance)?,
        };
        let scale = 10_u64.pow(9_usize.checked_sub(fraction.len())? as u32);
        time.checked_add(Duration::from_nanos(fraction.parse::<u64>().ok()? * scale))
    }
}

/// The days from 1970 to the first of a month. Month 13 is the next January.
fn month_start(year: i64, month: i64) -> i64 {
    let leap_days = |year: i64| year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    let last_february = if month > 2 { year } else { year - 1 };
    let ordinary_days = (year - 1970) * 365 + MONTH_STARTS[month as usize - 1];
    ordinary_days + leap_days(last_february) - leap_days(1969)
}

/// The host refuses the result unless its year is from 0 to 9999.
fn from_nanos(nanos: i128) -> Value {
    let seconds = i64::try_from(nanos.div_euclid(NANOS_PER_SECOND)).unwrap_or(i64::MAX);
    let days = seconds.div_euclid(SECONDS_PER_DAY);
    // The estimate is never too early.
    let (mut year, mut month) = (1971 + (days * 400).div_euclid(DAYS_PER_400_YEARS), 12);
    while month_start(year, 1) > days {
        year -= 1;
    }
    while month_start(year, month) > days {
        month -= 1;
    }
    let day = days - month_start(year, month) + 1;
    let time = seconds.rem_euclid(SECONDS_PER_DAY);
    let (hour, minute, second) = (time / 3600, time / 60 % 60, time % 60);
    let fraction = format!(".{:09}", nanos.rem_euclid(NANOS_PER_SECOND));
    let fraction = fraction.trim_end_matches(['0', '.']);
    Value::Instant(format!(
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}{fraction}Z"
    ))
}

/// The seconds from 1970 to a time such as `2027-01-31T23:59:59`.
fn parse_seconds(text: &str) -> Option<i64> {
    let (date, time) = text.split_at_checked("2027-01-31".len())?;
    let fields = date
        .splitn(3, '-')
        .chain(time.strip_prefix(['T', ' '])?.splitn(3, ':'));
    let number = |field: &str| field.parse::<u16>().ok().map(i64::from);
    let fields: Vec<_> = fields.map(number).collect::<Option<_>>()?;
    let [year, month @ 1..=12, day @ 1..=31, hour, minute, second] = fields[..] else {
        return None;
    };
    let days = month_start(year, month) + day - 1;
    let exists = days < month_start(year, month + 1) && hour < 24 && minute < 60 && second < 60;
    exists.then_some(days * SECONDS_PER_DAY + hour * 3600 + minute * 60 + second)
}
