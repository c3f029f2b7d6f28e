//! The job's database.

use aedile_plugin::Host;
use aedile_plugin::sql::{
    self, Database, Dialect, Error, FromSql, Parameters, Rows, Transaction, Value,
};

/// A statement with its parameters.
#[derive(Debug)]
pub(crate) struct Statement {
    pub(crate) text: String,
    pub(crate) parameters: Vec<Value>,
}

impl Statement {
    pub(crate) fn plain(text: String) -> Self {
        Self {
            text,
            parameters: Vec::new(),
        }
    }

    /// Puts the text into a larger one that has no other placeholders.
    pub(crate) fn map(self, enclose: impl FnOnce(String) -> String) -> Self {
        Self {
            text: enclose(self.text),
            ..self
        }
    }
}

/// A database whose dialect is known.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Db<'a> {
    pub(crate) handle: Database<'a>,
    pub(crate) dialect: Dialect,
}

impl<'a> Db<'a> {
    pub(crate) fn open(host: &impl Host, name: &'a str) -> Result<Self, Error> {
        let handle = sql::database(name);
        let dialect = handle.dialect(host)?;
        Ok(Self { handle, dialect })
    }

    pub(crate) fn query(
        self,
        host: &impl Host,
        text: &str,
        parameters: impl Parameters,
    ) -> Result<Rows, Error> {
        self.handle.query(host, text, parameters)
    }

    pub(crate) fn read(self, host: &impl Host, statement: &Statement) -> Result<Rows, Error> {
        self.query(host, &statement.text, &statement.parameters)
    }

    /// Reads a query's first value, unless that is null or it has no row.
    pub(crate) fn value<T: FromSql>(
        self,
        host: &impl Host,
        text: &str,
        parameters: impl Parameters,
    ) -> Result<Option<T>, Error> {
        let rows = self.query(host, text, parameters)?;
        rows.first().map_or(Ok(None), |row| row.get_at(0))
    }

    /// Reads the one number that a statement returns.
    pub(crate) fn count(self, host: &impl Host, statement: &Statement) -> Result<u64, Error> {
        let rows = self.read(host, statement)?;
        rows.first().map_or(Ok(0), |row| row.get_at(0))
    }

    /// Runs a statement in a transaction of its own, and returns the number of changed rows.
    pub(crate) fn write(self, host: &mut impl Host, statement: &Statement) -> Result<u64, Error> {
        let rows = (self.handle).autocommit(host, &statement.text, &statement.parameters)?;
        Ok(rows.changed())
    }

    /// Changes a setting for the rest of the tick.
    pub(crate) fn set(self, host: &mut impl Host, assignment: &str) -> Result<(), Error> {
        let statement = format!("SET {assignment}");
        self.handle.autocommit(host, &statement, ()).map(drop)
    }

    /// Whether this is a dry run without an entry for the database.
    pub(crate) fn invents_results(self, host: &impl Host) -> Result<bool, Error> {
        Ok(self.query(host, "SELECT 1", ())?.is_empty())
    }

    /// Whether writes are executed. If they are only prepared, they return no rows.
    pub(crate) fn executes_writes(self, host: &mut impl Host) -> Result<bool, Error> {
        Ok(!self.handle.autocommit(host, "SELECT 1", ())?.is_empty())
    }
}

/// Runs a statement in a transaction, and returns the number of changed rows.
pub(crate) fn write_in(
    transaction: &mut Transaction<'_, impl Host>,
    statement: &Statement,
) -> Result<u64, Error> {
    transaction.execute(&statement.text, &statement.parameters)
}

/// Starts an error's message with the key that has caused it.
pub(crate) fn blame(key: &str, mut error: Error) -> Error {
    error.message.insert_str(0, &format!("`{key}`: "));
    error
}

/// The result of a statement that a run can do without, unless the database refuses it.
pub(crate) fn tolerate<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if !error.is_temporary() => Ok(None),
        result => result.map(Some),
    }
}
