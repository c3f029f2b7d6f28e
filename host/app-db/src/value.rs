//! Values, and results of a bounded size.

use jiff::{Timestamp, civil};

use crate::{Dialect, Error};

/// The size of a value in a plugin's memory, without its text or bytes.
const VALUE_BYTES: usize = 16;
/// The same for a row.
const ROW_BYTES: usize = 8;

/// A parameter or a field, in the formats of `wit/sql.wit`.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `NULL`.
    Null,
    /// A boolean.
    Boolean(bool),
    /// An integer.
    Integer(i64),
    /// A floating-point number.
    Real(f64),
    /// An exact number.
    Decimal(String),
    /// Text, or any other type in its text form.
    Text(String),
    /// Binary data.
    Bytes(Vec<u8>),
    /// A date.
    Date(String),
    /// A time of day.
    Time(String),
    /// A date and time without a zone.
    DateTime(String),
    /// A point in time.
    Instant(String),
    /// JSON text.
    Json(String),
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl Value {
    /// The text of any variant that has one.
    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Self::Decimal(text)
            | Self::Text(text)
            | Self::Date(text)
            | Self::Time(text)
            | Self::DateTime(text)
            | Self::Instant(text)
            | Self::Json(text) => Some(text),
            _ => None,
        }
    }

    fn size(&self) -> usize {
        VALUE_BYTES
            + match self {
                Self::Bytes(bytes) => bytes.len(),
                other => other.as_str().map_or(0, str::len),
            }
    }

    /// Text if it is valid UTF-8, and bytes otherwise.
    pub(crate) fn text_or_bytes(bytes: &[u8]) -> Self {
        str::from_utf8(bytes).map_or_else(|_| Self::Bytes(bytes.to_vec()), Self::from)
    }

    /// The value in its canonical format, or a description of the format that it lacks.
    fn canonical(&self) -> Result<Option<Self>, &'static str> {
        let (parsed, expected) = match self {
            Self::Decimal(text) if !is_decimal(text) => (None, "a decimal such as -12.50"),
            Self::Date(text) => (
                reformat::<civil::Date>(text).map(Self::Date),
                "a date such as 2027-01-31",
            ),
            // The parsers would drop an offset.
            Self::Time(text) => (
                reformat::<civil::Time>(text)
                    .filter(|_| !text.contains(['+', '-']))
                    .map(Self::Time),
                "a time without a zone, such as 23:59:59",
            ),
            Self::DateTime(text) => (
                reformat::<civil::DateTime>(text)
                    .filter(|_| text.parse::<Timestamp>().is_err())
                    .map(Self::DateTime),
                "a date and time without a zone, such as 2027-01-31T23:59:59",
            ),
            Self::Instant(text) => (
                in_utc(text).map(|time| Self::Instant(format!("{time}Z"))),
                "a time with an offset, such as 2027-01-31T23:59:59Z",
            ),
            _ => return Ok(None),
        };
        parsed.map(Some).ok_or(expected)
    }

    /// A field in its canonical format, or as text if it has none, such as `infinity`.
    pub(crate) fn into_field(self) -> Self {
        match self.canonical() {
            Ok(canonical) => canonical.unwrap_or(self),
            Err(_) => Self::from(self.as_str().unwrap_or_default()),
        }
    }
}

fn reformat<T: std::str::FromStr + ToString>(text: &str) -> Option<String> {
    Some(text.parse::<T>().ok()?.to_string())
}

/// Unlike [`Timestamp`], this covers 9999-12-31, which many tables use for "never".
fn in_utc(text: &str) -> Option<civil::DateTime> {
    let pieces = jiff::fmt::temporal::Pieces::parse(text).ok()?;
    let offset = jiff::SignedDuration::from_secs(pieces.to_numeric_offset()?.seconds().into());
    let local = pieces.date().to_datetime(pieces.time()?);
    local.checked_sub(offset).ok()
}

fn is_decimal(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit()) && text.parse::<f64>().is_ok()
}

/// A canonical date and time as MySQL and SQLite write it.
pub(crate) fn sql_date_time(canonical: &str) -> String {
    canonical.trim_end_matches('Z').replace('T', " ")
}

/// Brings parameters into their canonical formats. MySQL and SQLite would accept malformed ones.
pub(crate) fn normalize(parameters: &mut [Value], dialect: Dialect) -> Result<(), Error> {
    if parameters.len() > i16::MAX as usize {
        return Err(Error::invalid("a statement takes at most 32767 parameters"));
    }
    for (position, value) in (1..).zip(parameters) {
        let canonical = match value {
            Value::Real(number) if !number.is_finite() && dialect != Dialect::Postgres => {
                Err("a finite number")
            }
            _ => value.canonical(),
        };
        let refuse = |expected| Error::invalid(format!("parameter {position} is not {expected}"));
        if let Some(canonical) = canonical.map_err(refuse)? {
            *value = canonical;
        }
    }
    Ok(())
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// The name of its type in lower case; empty if unknown.
    pub type_name: String,
}

impl Column {
    pub(crate) fn new(name: &str, type_name: &str) -> Self {
        Self {
            name: name.to_owned(),
            type_name: type_name.to_ascii_lowercase(),
        }
    }
}

/// The complete result of a statement.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rows {
    /// The columns.
    pub columns: Vec<Column>,
    /// The rows.
    pub rows: Vec<Vec<Value>>,
    /// The number of rows that the statement inserted, updated or deleted.
    pub changed: u64,
}

impl Rows {
    /// A field of the first row.
    pub(crate) fn field(&self, column: usize) -> Option<&Value> {
        self.rows.first()?.get(column)
    }

    pub(crate) fn text(&self, column: usize) -> Option<&str> {
        self.field(column)?.as_str()
    }

    pub(crate) fn named_text(&self, name: &str) -> Option<&str> {
        self.text(self.columns.iter().position(|column| column.name == name)?)
    }
}

/// Collects a result, and fails as soon as it exceeds a limit.
pub(crate) struct Collector {
    pub(crate) result: Rows,
    size: usize,
    limit: usize,
}

impl Collector {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            result: Rows::default(),
            size: 0,
            limit,
        }
    }

    /// Fails unless this many further bytes fit.
    pub(crate) fn check_room(&self, bytes: usize) -> Result<(), Error> {
        if self.size.saturating_add(bytes) <= self.limit {
            return Ok(());
        }
        Err(Error::result_too_large(self.limit))
    }

    fn charge(&mut self, bytes: usize) -> Result<(), Error> {
        self.check_room(bytes)?;
        self.size += bytes;
        Ok(())
    }

    pub(crate) fn set_columns(&mut self, columns: Vec<Column>) -> Result<(), Error> {
        let size = |column: &Column| VALUE_BYTES + column.name.len() + column.type_name.len();
        self.charge(columns.iter().map(size).sum())?;
        self.result.columns = columns;
        Ok(())
    }

    pub(crate) fn push(&mut self, row: Vec<Value>) -> Result<(), Error> {
        self.charge(ROW_BYTES + row.iter().map(Value::size).sum::<usize>())?;
        self.result.rows.push(row);
        Ok(())
    }
}
