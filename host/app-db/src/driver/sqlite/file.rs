//! An open SQLite file. Everything here blocks.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use rusqlite::limits::Limit;
use rusqlite::{OpenFlags, ffi};

use super::authorizer::{Access, allows};
use super::compat::{SetterResult as _, has_second_statement};
use super::memory::{self, MAX_VALUE_BYTES};
use super::times::{self, ReadColumn};
use super::values::{self, convert, convert_running};
use crate::error::READ_ONLY;
use crate::rules::Kind;
use crate::value::Collector;
use crate::{Column, Error, ErrorKind, Rows, Statement};

/// rusqlite recurses for each further statement before it refuses them.
const MAX_SEMICOLONS: usize = 500;
/// How many instructions SQLite runs between two checks for cancellation.
const CHECK_INTERVAL: i32 = 1000;

/// What the authorizer needs and notes.
struct Shared {
    access: Access,
    /// The columns that statements read, while somebody wants to know.
    reads: Option<BTreeSet<ReadColumn>>,
}

pub(super) struct File {
    pub(super) connection: rusqlite::Connection,
    shared: Arc<Mutex<Shared>>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Opens a file, and never creates it. SQLite would take a relative path for a URI.
pub(super) fn open_existing(path: &Path, flags: OpenFlags) -> Result<rusqlite::Connection, Error> {
    let path = path.canonicalize().map_err(|error| {
        let message = format!("cannot open {}: {error}", path.display());
        let error = Error::new(ErrorKind::Unavailable, message);
        if path.starts_with("~") {
            return error.with_note("`~` is not expanded in a URL; write the whole path");
        }
        error
    })?;
    rusqlite::Connection::open_with_flags(path, flags | OpenFlags::SQLITE_OPEN_NO_MUTEX)
        .map_err(convert)
}

impl File {
    pub(super) fn open(
        path: &Path,
        lock_timeout: Duration,
        cancelled: Arc<AtomicBool>,
    ) -> Result<Self, Error> {
        let mut file = Self {
            connection: open_existing(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?,
            shared: Arc::new(Mutex::new(Shared {
                access: Access::Read,
                reads: None,
            })),
        };
        file.configure(lock_timeout, cancelled).map_err(convert)?;
        Ok(file)
    }

    fn configure(
        &mut self,
        lock_timeout: Duration,
        cancelled: Arc<AtomicBool>,
    ) -> rusqlite::Result<()> {
        let connection = &mut self.connection;
        connection.busy_timeout(lock_timeout.min(Duration::from_hours(24)))?;
        connection
            .set_limit(Limit::SQLITE_LIMIT_LENGTH, MAX_VALUE_BYTES)
            .into_result()?;
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DEFENSIVE, true)?;
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_FKEY, true)?;
        // A misspelt "name" would be a string, and so match every row or none.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
        // This also fails if the file is not a database.
        connection.execute_batch("PRAGMA synchronous = FULL")?;
        let is_cancelled = move || cancelled.load(Ordering::Relaxed);
        connection
            .progress_handler(CHECK_INTERVAL, Some(is_cancelled))
            .into_result()?;
        let shared = self.shared.clone();
        let authorize = move |context: AuthContext<'_>| {
            let mut shared = lock(&shared);
            if let (
                AuthAction::Read {
                    table_name,
                    column_name,
                },
                Some(reads),
                None,
            ) = (context.action, &mut shared.reads, context.accessor)
            {
                reads.insert(ReadColumn {
                    table: table_name.to_owned(),
                    name: column_name.to_owned(),
                });
            }
            if allows(&context.action, shared.access) {
                Authorization::Allow
            } else {
                Authorization::Deny
            }
        };
        connection.authorizer(Some(authorize)).into_result()
    }

    /// Runs a statement of the host that controls the transaction.
    pub(super) fn control(&self, text: &str) -> Result<(), Error> {
        let mut statement = self.connection.prepare_cached(text).map_err(convert)?;
        statement.execute([]).map(drop).map_err(convert)
    }

    fn bound(
        &self,
        statement: &Statement,
        access: Access,
    ) -> Result<rusqlite::CachedStatement<'_>, Error> {
        if statement.text.matches(';').nth(MAX_SEMICOLONS).is_some() {
            return Err(convert(rusqlite::Error::MultipleStatement));
        }
        lock(&self.shared).access = access;
        let mut prepared = self
            .connection
            .prepare_cached(&statement.text)
            .map_err(convert)?;
        if has_second_statement(&statement.text) {
            return Err(convert(rusqlite::Error::MultipleStatement));
        }
        values::bind(&mut prepared, &statement.parameters)?;
        self.check_times(statement, &prepared)?;
        Ok(prepared)
    }

    fn check_times(
        &self,
        statement: &Statement,
        bound: &rusqlite::Statement<'_>,
    ) -> Result<(), Error> {
        let times: BTreeSet<_> = statement
            .parameters
            .iter()
            .filter_map(times::bound_text)
            .collect();
        if times.is_empty() {
            return Ok(());
        }
        let expanded = bound.expanded_sql().unwrap_or_default();
        let mut comparisons = times::comparisons(&expanded);
        comparisons.retain(|(_, text)| times.contains(*text));
        if comparisons.is_empty() {
            return Ok(());
        }
        lock(&self.shared).reads = Some(BTreeSet::new());
        let prepared = self.connection.prepare(&statement.text);
        let reads = lock(&self.shared).reads.take().unwrap_or_default();
        prepared.map_err(convert)?;
        for (name, time) in comparisons {
            for column in reads
                .iter()
                .filter(|column| column.name.eq_ignore_ascii_case(name))
            {
                times::check(&self.connection, column, time)?;
            }
        }
        Ok(())
    }

    pub(super) fn describe(&self, statement: &Statement) -> Result<Vec<Column>, Error> {
        let prepared = self.bound(statement, Access::Write)?;
        let columns = values::columns(&prepared);
        prepared.discard();
        Ok(columns)
    }

    pub(super) fn run(
        &self,
        statement: &Statement,
        kind: Kind,
        access: Access,
        limit: usize,
    ) -> Result<Rows, Error> {
        let changes_rows = matches!(kind, Kind::Read | Kind::Write);
        if !changes_rows {
            // A pragma is authorised, and often applied, when it is prepared.
            self.connection.flush_prepared_statement_cache();
        }
        let mut prepared = self.bound(statement, access)?;
        if access == Access::Read && kind != Kind::Pragma && !prepared.readonly() {
            return Err(Error::of_sqlstate(READ_ONLY, "this statement writes"));
        }
        let changes_before = self.connection.total_changes();
        let value_limit = memory::value_limit(&statement.text, prepared.column_count());
        self.limit_values(value_limit)?;
        let collected = collect(&mut prepared, &statement.text, limit);
        self.limit_values(MAX_VALUE_BYTES)?;
        let mut rows = collected.map_err(|error| match error.code {
            Some(code) if code == ffi::SQLITE_TOOBIG.unsigned_abs() => error.with_note(
                format_args!("a value or row of this statement may have {value_limit} bytes"),
            ),
            _ => error,
        })?;
        // `changes` is that of the last statement that could change rows.
        if changes_rows && self.connection.total_changes() != changes_before {
            rows.changed = self.connection.changes();
        }
        Ok(rows)
    }

    fn limit_values(&self, bytes: i32) -> Result<(), Error> {
        let limited = self.connection.set_limit(Limit::SQLITE_LIMIT_LENGTH, bytes);
        limited.into_result().map_err(convert)
    }
}

fn collect(
    prepared: &mut rusqlite::Statement<'_>,
    text: &str,
    limit: usize,
) -> Result<Rows, Error> {
    let mut collector = Collector::new(limit);
    let mut rows = prepared.raw_query();
    while let Some(row) = rows.next().map_err(|error| convert_running(error, text))? {
        let fields = (0..row.as_ref().column_count()).map(|index| row.get_ref_unwrap(index));
        let sizes = fields
            .clone()
            .map(|field| field.as_bytes().map_or(0, <[u8]>::len));
        collector.check_room(sizes.sum())?;
        collector.push(fields.map(values::decode).collect())?;
    }
    drop(rows);
    // The first step prepares the statement again if the schema has changed.
    collector.set_columns(values::columns(prepared))?;
    Ok(collector.result)
}
