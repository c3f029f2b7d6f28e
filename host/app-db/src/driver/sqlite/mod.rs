//! SQLite, through rusqlite, which has the authorizer that sqlx lacks.

mod authorizer;
mod compat;
mod file;
mod memory;
mod sleep;
#[cfg(test)]
mod tests;
mod times;
mod values;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{InterruptHandle, OpenFlags};

use self::authorizer::Access;
use self::file::{File, lock, open_existing};
use self::values::convert;
use super::{Begin, Connection, KEY_TABLE, OWN_RESULT_BYTES, Server};
use crate::lexer::tokens;
use crate::rules::Kind;
use crate::{Column, Dialect, Error, ErrorKind, Options, Rows, Statement};

pub(crate) struct Sqlite {
    /// `None` once it is closed.
    file: Arc<Mutex<Option<File>>>,
    server: Server,
    /// An interrupt misses a statement that has yet to start, and this flag a long instruction.
    cancelled: Arc<AtomicBool>,
    interrupt: Arc<InterruptHandle>,
    _waker: sleep::Waker,
    /// The transaction to open before the next statement.
    deferred_begin: Option<Begin>,
    access: Access,
    is_ready: bool,
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let finished = tokio::task::spawn_blocking(work).await;
    finished.map_err(Error::connection)?
}

/// Writes a consistent copy of a SQLite database, which may be in use.
///
/// # Errors
/// The source is missing, locked or not a database, or the copy cannot be written.
pub async fn copy(from: &Path, to: &Path) -> Result<(), Error> {
    let (from, to) = (from.to_owned(), to.to_owned());
    blocking(move || {
        let source = open_existing(&from, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        let mut target = rusqlite::Connection::open(to).map_err(convert)?;
        let all_pages = Backup::new(&source, &mut target).and_then(|backup| backup.step(-1));
        match all_pages.map_err(convert)? {
            StepResult::Done => Ok(()),
            _ => Err(Error::new(ErrorKind::Conflict, "the database is locked")),
        }
    })
    .await
}

impl Sqlite {
    pub(crate) async fn open(path: PathBuf, options: Options) -> Result<Self, Error> {
        let cancelled = Arc::new(AtomicBool::new(false));
        let flag = cancelled.clone();
        let file = blocking(move || File::open(&path, options.lock_timeout, flag)).await?;
        Ok(Self {
            interrupt: Arc::new(file.connection.get_interrupt_handle()),
            _waker: sleep::register(&file.connection).map_err(convert)?,
            file: Arc::new(Mutex::new(Some(file))),
            server: Server {
                dialect: Dialect::Sqlite,
                version: rusqlite::version().to_owned(),
                key_table: format!("main.{KEY_TABLE}"),
                login: String::new(),
                replaced_limits: Vec::new(),
            },
            cancelled,
            deferred_begin: None,
            access: Access::Write,
            is_ready: true,
        })
    }

    async fn with_file<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&File) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let (file, begin) = (self.file.clone(), self.deferred_begin.take());
        self.is_ready = false;
        let result = blocking(move || {
            let file = lock(&file);
            let file = file
                .as_ref()
                .ok_or_else(|| Error::connection("it is closed"))?;
            match begin {
                None => {}
                Some(Begin::ReadOnly) => file.control("BEGIN")?,
                // A reader that starts to write would fail at once instead of waiting.
                Some(Begin::Single | Begin::Guarded) => file.control("BEGIN IMMEDIATE")?,
            }
            work(file)
        })
        .await;
        self.is_ready = true;
        result
    }
}

impl Drop for Sqlite {
    fn drop(&mut self) {
        if !self.is_ready {
            self.cancelled.store(true, Ordering::Relaxed);
            self.interrupt.interrupt();
        }
    }
}

#[async_trait]
impl Connection for Sqlite {
    fn server(&self) -> &Server {
        &self.server
    }

    fn is_ready(&self) -> bool {
        self.is_ready
    }

    async fn begin(&mut self, purpose: Begin) -> Result<(), Error> {
        self.deferred_begin = Some(purpose);
        self.access = match purpose {
            Begin::ReadOnly => Access::Read,
            Begin::Single | Begin::Guarded => Access::Write,
        };
        Ok(())
    }

    async fn run(
        &mut self,
        statement: &Statement,
        kind: Kind,
        limit: usize,
    ) -> Result<Rows, Error> {
        let first = tokens(&statement.text, Dialect::Sqlite).next();
        let is_select = first.is_some_and(|token| token.is("SELECT"));
        if is_select && matches!(self.deferred_begin, Some(Begin::Single)) {
            // A query by itself, such as a pause, must not hold the write lock.
            self.deferred_begin = Some(Begin::ReadOnly);
        }
        let (statement, access) = (statement.clone(), self.access);
        self.with_file(move |file| file.run(&statement, kind, access, limit))
            .await
    }

    fn interrupt(&self) -> Option<BoxFuture<'static, ()>> {
        let handle = self.interrupt.clone();
        Some(Box::pin(async move { handle.interrupt() }))
    }

    async fn prepare(&mut self, statement: &Statement, _: Kind) -> Result<Vec<Column>, Error> {
        let statement = statement.clone();
        self.with_file(move |file| file.describe(&statement)).await
    }

    async fn commit(&mut self, last: Option<&Statement>) -> Result<(), Error> {
        let last = last.cloned();
        self.with_file(move |file| {
            if let Some(last) = last {
                file.run(&last, Kind::Write, Access::Write, OWN_RESULT_BYTES)?;
            }
            file.control("COMMIT").map_err(|error| match error.kind {
                // The disk has failed, perhaps after the decisive write.
                ErrorKind::Unavailable => error.with_kind(ErrorKind::OutcomeUnknown),
                _ => error,
            })
        })
        .await
    }

    async fn rollback(&mut self) {
        (self.deferred_begin, self.access) = (None, Access::Write);
        let rollback = |file: &File| {
            if file.connection.is_autocommit() {
                Ok(())
            } else {
                file.control("ROLLBACK")
            }
        };
        self.is_ready = self.is_ready && self.with_file(rollback).await.is_ok();
    }

    async fn close(self: Box<Self>) {
        let file = self.file.clone();
        drop(self);
        // The lock is free once an interrupted statement has returned.
        if let Err(error) = tokio::task::spawn_blocking(move || *lock(&file) = None).await {
            tracing::debug!(%error, "cannot close a SQLite file");
        }
    }
}
