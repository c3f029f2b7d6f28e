//! Decides which columns and indexes of a table a run uses.

use aedile_plugin::Host;
use aedile_plugin::sql::{Dialect, Error};

use crate::db::Db;
use crate::rules::condition;
use crate::rules::config::Config;
use crate::rules::expiry::Meaning;
use crate::table::catalog::{Column, Heap, Index, Kind, Name, Role, Table};

/// What a list of keys may take: half of a host call's default limit.
const KEY_LIST_BYTES: u64 = 512 << 10;
/// What a field takes besides its name and its string.
const FIELD_BYTES: u64 = 56;
/// The most rows in a listing. PostgreSQL's positions then take less than [`KEY_LIST_BYTES`].
const MAX_LISTED: u64 = 20_000;
/// The rows of a walk's first window.
pub(crate) const FIRST_SPAN: u64 = 4000;
/// The same if each row may cost a scan of another table.
pub(crate) const CAUTIOUS_SPAN: u64 = 16;
/// The most names that an error lists.
const LISTED_COLUMNS: usize = 30;

/// A column as statements use it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Field {
    /// Its quoted name.
    pub(crate) name: String,
    /// An expression for its value, which as a parameter compares equal to the column.
    pub(crate) read: String,
}

/// An order in which rows can be walked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Order {
    pub(crate) fields: Vec<Field>,
    /// What follows the table's name to make MySQL use the index.
    pub(crate) hint: String,
}

/// How the rows that share a time are put in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Ties {
    /// The index on the time continues with the key.
    Indexed,
    /// Each statement sorts them by the key.
    Sorted,
    /// No key tells them apart.
    Inseparable,
}

#[derive(Debug, Hash)]
pub(crate) struct TimeIndex {
    pub(crate) times: Order,
    /// The key without the time.
    pub(crate) within_tie: Order,
    pub(crate) ties: Ties,
}

/// The table of a job. It has a key, an index on the time, or both.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) dialect: Dialect,
    pub(crate) name: Name,
    /// The quoted name, with its schema.
    pub(crate) table: String,
    pub(crate) column: Column,
    pub(crate) time: Field,
    pub(crate) meaning: Meaning,
    pub(crate) condition: Option<String>,
    pub(crate) key: Option<Order>,
    pub(crate) time_index: Option<TimeIndex>,
    pub(crate) heap: Option<Heap>,
    /// The most rows that one transaction deletes.
    pub(crate) batch_size: u64,
    /// Whether even a range's rows are deleted by their keys. A `DELETE` on MySQL locks every row
    /// that it reads, and waits for those that it will keep. On SQLite, a batch of several statements
    /// must not judge its rows again after the first.
    pub(crate) deletes_by_key: bool,
    /// The most rows that one statement lists. `None` if the table's rows cannot be listed.
    pub(crate) capacity: Option<u64>,
    /// Whether a part of the key is MySQL's `TIME`.
    pub(crate) has_time_of_day_key: bool,
    /// Whether the time or the key is MySQL's `TIMESTAMP`, which is ambiguous in other zones.
    needs_utc_session: bool,
}

impl Target {
    pub(crate) fn new(dialect: Dialect, table: &Table, config: &Config) -> Result<Self, String> {
        if let Some(text) = &config.condition {
            condition::check(text, dialect).map_err(|problem| format!("`where`: {problem}"))?;
        }
        let column = time_column(dialect, table, &config.column)?;
        let meaning = Meaning::of(dialect, column, config)?;
        let key = best_key(table);
        let key_columns = key.as_ref().map_or(&[][..], |(_, columns)| columns);
        let time_index = time_index(dialect, table, column, key_columns)?;
        if key.is_none() && time_index.is_none() {
            return Err(format!(
                "`table`: `{}` cannot be read in batches; it needs an index on `{}`, or a primary \
                 key on whole columns",
                table.name, column.name
            ));
        }
        let needs_utc_session = dialect == Dialect::Mysql
            && (key_columns.iter().chain([&column])).any(|column| column.kind == Kind::Instant);
        if needs_utc_session {
            check_clocks(config)?;
        }
        let deletes_by_key = key.is_some()
            && match dialect {
                Dialect::Postgres => false,
                Dialect::Mysql => true,
                _ => config.disposal_key().is_some(),
            };
        Ok(Self {
            dialect,
            name: table.name.clone(),
            table: (table.name.quote(dialect)).map_err(|error| error.message)?,
            column: column.clone(),
            time: field(dialect, column)?,
            meaning,
            condition: config.condition.clone(),
            key: (key.as_ref())
                .map(|(index, columns)| order(dialect, index, columns))
                .transpose()?,
            batch_size: batch_size(config, key_columns, deletes_by_key),
            deletes_by_key,
            capacity: capacity(dialect, table, key_columns),
            has_time_of_day_key: key_columns.iter().any(|column| column.type_name == "time"),
            heap: table.heap.clone(),
            needs_utc_session,
            time_index,
        })
    }

    /// Gives a session the settings that the statements on this table rely on.
    pub(crate) fn prepare_session(&self, host: &mut impl Host, db: Db<'_>) -> Result<(), Error> {
        if self.needs_utc_session {
            db.set(host, "time_zone = '+00:00'")?;
        }
        Ok(())
    }

    /// The quoted columns that tell rows apart. Only a table on MySQL can have none.
    pub(crate) fn identity(&self) -> Vec<&str> {
        match (&self.key, self.dialect) {
            (Some(key), _) => key.fields.iter().map(|field| &*field.name).collect(),
            (None, Dialect::Postgres) => vec!["tableoid", "ctid"],
            (None, _) => Vec::new(),
        }
    }

    /// Whether a walk of an index lists the keys of several batches at once.
    pub(crate) fn lists_index(&self) -> bool {
        self.deletes_by_key && self.capacity.is_some()
    }

    /// The rows of the first window in which a walk tests `where`.
    pub(crate) fn first_span(&self) -> u64 {
        match self.condition {
            Some(_) => CAUTIOUS_SPAN,
            None => FIRST_SPAN,
        }
    }
}

/// Refuses SQL that would read the local time of a session that is in UTC.
fn check_clocks(config: &Config) -> Result<(), String> {
    let shares_session =
        (config.pause_database.as_ref()).is_none_or(|name| *name == config.database);
    let pause_while = config.pause_while.as_ref().filter(|_| shares_session);
    for (key, text) in [
        ("where", config.condition.as_ref()),
        ("pause-while", pause_while),
    ] {
        if text.is_some_and(|text| condition::reads_clock(text)) {
            return Err(format!(
                "`{key}`: the session for a TIMESTAMP column runs in UTC, which would change the \
                 local time; use UTC_TIMESTAMP(), with CONVERT_TZ for a local time"
            ));
        }
    }
    Ok(())
}

pub(crate) fn time_column<'a>(
    dialect: Dialect,
    table: &'a Table,
    name: &str,
) -> Result<&'a Column, String> {
    let is_named = |column: &&Column| match dialect {
        Dialect::Postgres => column.name == name,
        _ => column.name.eq_ignore_ascii_case(name),
    };
    table.columns.iter().find(is_named).ok_or_else(|| {
        let names = table.columns.iter().map(|column| column.name.as_str());
        let names = Vec::from_iter(names.take(LISTED_COLUMNS)).join(", ");
        format!(
            "`column`: `{}` has no column `{name}`; its columns include {names}",
            table.name
        )
    })
}

/// The primary key, or else the shortest unique index without nulls.
pub(crate) fn best_key(table: &Table) -> Option<(&Index, Vec<&Column>)> {
    let required = |name: &String| {
        (table.columns.iter()).find(|column| column.name == *name && !column.is_nullable)
    };
    let unique = table
        .indexes
        .iter()
        .filter(|index| index.role != Role::Plain);
    unique
        .filter_map(|index| {
            Some((
                index,
                index.columns.iter().map(required).collect::<Option<_>>()?,
            ))
        })
        .min_by_key(|(index, _)| (index.role, index.columns.len()))
}

fn time_index(
    dialect: Dialect,
    table: &Table,
    time: &Column,
    key: &[&Column],
) -> Result<Option<TimeIndex>, String> {
    let rest = Vec::from_iter(
        key.iter()
            .copied()
            .filter(|column| column.name != time.name),
    );
    let continues_with_key = |index: &Index| {
        let following = index.columns.iter().skip(1);
        // MySQL and SQLite end every index with the key.
        (dialect != Dialect::Postgres && index.columns.len() == 1)
            || (following.take(rest.len())).eq(rest.iter().map(|column| &column.name))
    };
    let best = (table.indexes.iter())
        .filter(|index| index.columns.first() == Some(&time.name))
        .min_by_key(|index| (!continues_with_key(index), index.columns.len()));
    let Some(index) = best else {
        return Ok(None);
    };
    Ok(Some(TimeIndex {
        times: order(dialect, index, &[time])?,
        within_tie: order(dialect, index, &rest)?,
        ties: if rest.is_empty() {
            Ties::Inseparable
        } else if continues_with_key(index) {
            Ties::Indexed
        } else {
            Ties::Sorted
        },
    }))
}

pub(crate) fn order(dialect: Dialect, index: &Index, columns: &[&Column]) -> Result<Order, String> {
    let fields = columns.iter().map(|column| field(dialect, column));
    Ok(Order {
        fields: fields.collect::<Result<_, _>>()?,
        hint: match dialect {
            Dialect::Mysql => format!(" FORCE INDEX ({})", quote(dialect, &index.name)?),
            _ => String::new(),
        },
    })
}

fn field(dialect: Dialect, column: &Column) -> Result<Field, String> {
    let name = quote(dialect, &column.name)?;
    let read = match column.kind {
        Kind::Numbered => format!("{name} + 0"),
        _ => name.clone(),
    };
    Ok(Field { name, read })
}

fn quote(dialect: Dialect, name: &str) -> Result<String, String> {
    dialect.quote(name).map_err(|error| error.message)
}

/// A batch takes at most a second of the rate limit, and if it lists its keys, they must fit a host
/// call.
fn batch_size(config: &Config, key: &[&Column], lists_keys: bool) -> u64 {
    let limits = [
        config.rate_limit,
        fitting_keys(key, 0).filter(|_| lists_keys),
    ];
    let limits = limits.into_iter().flatten();
    limits.fold(config.batch_size, u64::min).max(1)
}

/// SQLite's other keys could have a value that does not survive the way to the plugin and back.
fn capacity(dialect: Dialect, table: &Table, key: &[&Column]) -> Option<u64> {
    let is_rowid = matches!(key, [column] if column.kind == Kind::Rowid);
    match dialect {
        Dialect::Postgres => table.heap.as_ref().map(|_| MAX_LISTED),
        Dialect::Sqlite if !is_rowid => None,
        // Each row also has its time and its verdict.
        _ => fitting_keys(key, FIELD_BYTES).map(|rows| rows.clamp(1, MAX_LISTED)),
    }
}

/// How many keys fit a list, if each row has these further bytes.
fn fitting_keys(key: &[&Column], further: u64) -> Option<u64> {
    let bytes = |column: &&Column| FIELD_BYTES + column.name.len() as u64 + column.width;
    let key_bytes: u64 = key.iter().map(bytes).sum();
    (key_bytes > 0).then(|| KEY_LIST_BYTES / (key_bytes + further))
}
