//! The fields of a valid cron expression as they were written, which the parser does not keep.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{Index, IndexMut, RangeInclusive};

pub(super) const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];
const MONTHS: [&str; 12] = [
    "JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC",
];

/// A position in an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    Second,
    Minute,
    Hour,
    Day,
    Month,
    Weekday,
}

impl Field {
    pub(super) const ALL: [Self; 6] = [
        Self::Second,
        Self::Minute,
        Self::Hour,
        Self::Day,
        Self::Month,
        Self::Weekday,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Second => "second",
            Self::Minute => "minute",
            Self::Hour => "hour",
            Self::Day => "day of the month",
            Self::Month => "month",
            Self::Weekday => "weekday",
        }
    }

    /// The numbers that it accepts. Sunday has two.
    fn range(self) -> RangeInclusive<usize> {
        match self {
            Self::Second | Self::Minute => 0..=59,
            Self::Hour => 0..=23,
            Self::Day => 1..=31,
            Self::Month => 1..=12,
            Self::Weekday => 0..=7,
        }
    }

    /// How many different values it has.
    pub(super) fn cycle(self) -> usize {
        match self {
            Self::Weekday => WEEKDAYS.len(),
            _ => self.range().count(),
        }
    }

    /// Whether `text` has one of this field's names, such as `MON`.
    pub(super) fn is_named_in(self, text: &str) -> bool {
        self.names().any(|(name, _)| text.contains(name))
    }

    /// `text` with this field's names as numbers.
    fn with_numbers(self, text: &str) -> String {
        let text = match self {
            Self::Weekday => text.replace("-SUN", "-7"),
            _ => text.to_owned(),
        };
        self.names().fold(text, |text, (name, number)| {
            text.replace(name, &number.to_string())
        })
    }

    /// `text` as it is read in this field: `?` is `*`, and another field's name is its number.
    pub(super) fn as_read(self, text: &str) -> String {
        let mut text = text.replace('?', "*");
        for home in [Self::Weekday, Self::Month] {
            if home != self {
                text = home.with_numbers(&text);
            }
        }
        text
    }

    fn plain_item(self, item: &str) -> String {
        let item = item.replace('+', "");
        match (self, item.split_once('/')) {
            (Self::Weekday, Some((first, step))) if first.parse::<u8>().is_ok() => {
                format!("{first}-7/{step}")
            }
            _ => item,
        }
    }

    fn names(self) -> impl Iterator<Item = (&'static str, usize)> {
        let names: &[&str] = match self {
            Self::Month => &MONTHS,
            Self::Weekday => &WEEKDAYS,
            _ => &[],
        };
        names.iter().copied().zip(self.range())
    }

    fn number(self, text: &str) -> Option<usize> {
        let named = self.names().find(|(name, _)| *name == text);
        named.map(|(_, number)| number).or(text.parse().ok())
    }
}

/// One entry of a field's list, such as `1-5/2` or `FRI#3`.
pub(super) struct Item<'a> {
    pub(super) range: RangeInclusive<usize>,
    pub(super) step: usize,
    /// Which such weekday of the month: a number, or `L` for the last.
    pub(super) nth: Option<&'a str>,
}

impl<'a> Item<'a> {
    /// `None` for a day of the month that varies, such as `L` or `15W`.
    pub(super) fn parse(field: Field, text: &'a str) -> Option<Self> {
        let (text, nth) = match (text.split_once('#'), text.strip_suffix('L')) {
            (Some((text, nth)), _) => (text, Some(nth)),
            (None, Some(text)) if field == Field::Weekday => (text, Some("L")),
            _ => (text, None),
        };
        let (bounds, step) = text.split_once('/').unwrap_or((text, "1"));
        let end = *field.range().end();
        let range = match bounds.split_once('-') {
            Some((first, "SUN")) => field.number(first)?..=end,
            Some((first, last)) => field.number(first)?..=field.number(last)?,
            None if matches!(bounds, "*" | "?") => field.range(),
            None if text.contains('/') => field.number(bounds)?..=end,
            None => field.number(bounds)?..=field.number(bounds)?,
        };
        let step = step.parse().ok().filter(|step| *step > 0)?;
        Some(Self { range, step, nth })
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = usize> {
        self.range.clone().step_by(self.step)
    }
}

/// The text of each field in upper case. The seconds are empty if they were omitted.
#[derive(Clone)]
pub(super) struct Fields([String; 6]);

impl Fields {
    /// `None` for a name such as `@daily`.
    pub(super) fn split(text: &str) -> Option<Self> {
        let mut fields: Vec<_> = text
            .split_whitespace()
            .map(str::to_ascii_uppercase)
            .collect();
        if fields.len() == 5 {
            fields.insert(0, String::new());
        }
        fields.try_into().ok().map(Self)
    }

    /// The expression in the plain syntax that `croner` reads. A stored schedule may also have a name,
    /// `?` or `+` in any field, and its weekdays `N/STEP` reach to Sunday as 7. A weekday `L` matches no day.
    pub(super) fn plain(&self) -> String {
        let mut plain = self.clone();
        for field in Field::ALL {
            let text = field.with_numbers(&field.as_read(&self[field]));
            let items = text.split(',').map(|item| field.plain_item(item));
            plain[field] = Vec::from_iter(items).join(",");
        }
        let weekdays = plain[Field::Weekday].split(',').filter(|item| *item != "L");
        let weekdays = Vec::from_iter(weekdays).join(",");
        if !weekdays.is_empty() {
            plain[Field::Weekday] = weekdays;
        } else if !self.is_wildcard(Field::Day) {
            plain[Field::Weekday] = "*".to_owned();
        }
        plain.to_string()
    }

    pub(super) fn is_wildcard(&self, field: Field) -> bool {
        matches!(self[field].as_str(), "*" | "?")
    }

    /// The values that a field matches, with Sunday as 0. `None` if they vary by month.
    pub(super) fn values(&self, field: Field) -> Option<BTreeSet<usize>> {
        let mut values = BTreeSet::new();
        for text in self[field].split(',') {
            let item = Item::parse(field, text).filter(|item| item.nth.is_none())?;
            values.extend(item.numbers());
        }
        if field == Field::Weekday && values.remove(&7) {
            values.insert(0);
        }
        Some(values)
    }

    pub(super) fn matches_all(&self, field: Field) -> bool {
        self.values(field)
            .is_some_and(|values| values.len() == field.cycle())
    }

    pub(super) fn swap(&mut self, one: Field, other: Field) {
        self.0.swap(one as usize, other as usize);
    }

    /// Drops the last of six fields, so that the first is the minute.
    pub(super) fn drop_last(&mut self) {
        self.0.rotate_right(1);
        self[Field::Second].clear();
    }
}

impl Index<Field> for Fields {
    type Output = String;

    fn index(&self, field: Field) -> &String {
        &self.0[field as usize]
    }
}

impl IndexMut<Field> for Fields {
    fn index_mut(&mut self, field: Field) -> &mut String {
        &mut self.0[field as usize]
    }
}

impl fmt::Display for Fields {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.join(" ").trim_start())
    }
}
