//! The test host's databases.

use std::collections::{BTreeMap, BTreeSet};

use super::Host;
use crate::sql::{Column, Dialect, Error, ErrorKind, Parameters, ResultSet, Start, Value};

const KEY_BYTES: usize = 512;
const STORED_BYTES: usize = 16 << 10;

/// A statement that the plugin sent.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct SqlStatement {
    /// The SQL.
    pub text: String,
    /// Its parameters.
    pub parameters: Vec<Value>,
}

#[derive(Debug)]
struct Transaction {
    key: Option<String>,
    statements: Vec<SqlStatement>,
}

/// A database that runs no SQL, but gives scripted answers and follows the rules of transactions.
/// A statement without a scripted answer returns no rows and changes none.
#[derive(Debug)]
#[non_exhaustive]
pub struct SqlDatabase {
    /// Its dialect, at first PostgreSQL's.
    pub dialect: Dialect,
    /// Every statement that was sent.
    pub statements: Vec<SqlStatement>,
    /// The statements of committed transactions and of `autocommit`.
    pub committed: Vec<SqlStatement>,
    /// Each committed key with its stored result.
    pub keys: BTreeMap<String, Vec<u8>>,
    script: Vec<(String, Result<ResultSet, Error>)>,
    /// The open transaction, or the error that rolled it back.
    transaction: Option<Result<Transaction, Error>>,
    used_keys: BTreeSet<String>,
}

impl SqlDatabase {
    fn new() -> Self {
        Self {
            dialect: Dialect::Postgres,
            statements: Vec::new(),
            committed: Vec::new(),
            keys: BTreeMap::new(),
            script: Vec::new(),
            transaction: None,
            used_keys: BTreeSet::new(),
        }
    }

    /// Answers the next statement that contains `fragment`.
    pub fn answer(&mut self, fragment: &str, result: ResultSet) {
        self.script.push((fragment.to_owned(), Ok(result)));
    }

    /// Answers it with rows, which are written like parameters.
    pub fn answer_rows(
        &mut self,
        fragment: &str,
        columns: &[&str],
        rows: impl IntoIterator<Item = impl Parameters>,
    ) {
        let column = |&name: &&str| Column {
            name: name.to_owned(),
            type_name: String::new(),
        };
        let result = ResultSet {
            columns: columns.iter().map(column).collect(),
            rows: rows.into_iter().map(|row| row.to_values()).collect(),
            changed: 0,
        };
        self.answer(fragment, result);
    }

    /// Answers it with a number of changed rows.
    pub fn answer_changed(&mut self, fragment: &str, changed: u64) {
        let empty = ResultSet::default();
        self.answer(fragment, ResultSet { changed, ..empty });
    }

    /// Fails the next statement that contains `fragment`, or the next `BEGIN` or `COMMIT`. A commit
    /// that fails with [`ErrorKind::OutcomeUnknown`] takes effect.
    pub fn fail(&mut self, fragment: &str, error: Error) {
        self.script.push((fragment.to_owned(), Err(error)));
    }

    pub(super) fn end_session(&mut self) {
        self.rollback();
        self.used_keys.clear();
    }

    pub(super) fn query(&mut self, text: &str, values: &[Value]) -> Result<ResultSet, Error> {
        if self.transaction.is_some() {
            return self.execute(text, values);
        }
        let keyword = text.split_whitespace().next().map(str::to_ascii_uppercase);
        if matches!(keyword.as_deref(), Some("INSERT" | "UPDATE" | "DELETE")) {
            let message = "a write needs a transaction or autocommit";
            return Err(Error::new(ErrorKind::Denied, message));
        }
        self.run(text, values).map(|(_, result)| result)
    }

    pub(super) fn execute(&mut self, text: &str, values: &[Value]) -> Result<ResultSet, Error> {
        self.open()?;
        let (statement, result) = self.run(text, values)?;
        self.open()?.statements.push(statement);
        Ok(result)
    }

    pub(super) fn autocommit(&mut self, text: &str, values: &[Value]) -> Result<ResultSet, Error> {
        self.expect_no_transaction()?;
        let (statement, result) = self.run(text, values)?;
        self.committed.push(statement);
        Ok(result)
    }

    pub(super) fn begin(&mut self, key: Option<&str>) -> Result<Start, Error> {
        self.expect_no_transaction()?;
        if key.is_some_and(|key| key.is_empty() || key.len() > KEY_BYTES) {
            return Err(Error::invalid(format!(
                "a key must have 1 to {KEY_BYTES} bytes"
            )));
        }
        if key.is_some_and(|key| self.used_keys.contains(key)) {
            return Err(Error::invalid("this tick has already used the key"));
        }
        self.take(|fragment| fragment == "BEGIN")?;
        if let Some((key, stored)) = key.and_then(|key| self.keys.get_key_value(key)) {
            self.used_keys.insert(key.clone());
            return Ok(Start::Redundant(stored.clone()));
        }
        self.transaction = Some(Ok(Transaction {
            key: key.map(str::to_owned),
            statements: Vec::new(),
        }));
        Ok(Start::Started)
    }

    pub(super) fn commit(&mut self, stored: &[u8]) -> Result<(), Error> {
        let Transaction { key, statements } = self.transaction.take().ok_or_else(not_open)??;
        if key.is_some() && stored.len() > STORED_BYTES {
            return Err(Error::invalid(format!(
                "a stored result can have {STORED_BYTES} bytes"
            )));
        }
        let answer = match self.take(|fragment| fragment == "COMMIT") {
            Err(error) if error.kind != ErrorKind::OutcomeUnknown => return Err(error),
            answer => answer,
        };
        self.committed.extend(statements);
        self.keys
            .extend(key.clone().map(|key| (key, stored.to_vec())));
        answer?;
        self.used_keys.extend(key);
        Ok(())
    }

    pub(super) fn rollback(&mut self) {
        self.transaction = None;
    }

    fn open(&mut self) -> Result<&mut Transaction, Error> {
        let transaction = self.transaction.as_mut().ok_or_else(not_open)?;
        transaction.as_mut().map_err(|error| error.clone())
    }

    fn expect_no_transaction(&self) -> Result<(), Error> {
        match &self.transaction {
            None => Ok(()),
            Some(Ok(_)) => Err(Error::invalid("a transaction is open on this database")),
            Some(Err(error)) => Err(error.clone()),
        }
    }

    fn run(&mut self, text: &str, values: &[Value]) -> Result<(SqlStatement, ResultSet), Error> {
        let statement = SqlStatement {
            text: text.to_owned(),
            parameters: values.to_vec(),
        };
        self.statements.push(statement.clone());
        Ok((statement, self.take(|fragment| text.contains(fragment))?))
    }

    fn take(&mut self, matches: impl Fn(&str) -> bool) -> Result<ResultSet, Error> {
        let mut script = self.script.iter();
        match script.position(|(fragment, _)| matches(fragment)) {
            Some(index) => self.script.remove(index).1,
            None => Ok(ResultSet::default()),
        }
    }
}

fn not_open() -> Error {
    Error::invalid("no transaction is open on this database")
}

impl Host {
    /// A database for a test to script and inspect. The first call lists it for the plugin.
    pub fn database(&mut self, name: &str) -> &mut SqlDatabase {
        let entry = self.databases.get_mut().entry(name.to_owned());
        entry.or_insert_with(SqlDatabase::new)
    }

    /// Serves a call. An error rolls back the open transaction.
    pub(super) fn on_database<T>(
        &self,
        name: &str,
        call: impl FnOnce(&mut SqlDatabase) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut databases = self.databases.borrow_mut();
        let database = databases
            .get_mut(name)
            .ok_or_else(|| Error::unlisted(name))?;
        call(database).inspect_err(|error| {
            if let Some(transaction) = &mut database.transaction {
                *transaction = Err(error.clone());
            }
        })
    }
}
