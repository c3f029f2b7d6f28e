//! Results, with fields by column name.

use std::any::type_name;
use std::ops::Deref;
use std::sync::Arc;
use std::{slice, vec};

use super::{Column, Error, FromSql, ResultSet, Value};

/// The result of a statement. It dereferences to a slice of rows.
#[derive(Debug, Clone, PartialEq)]
pub struct Rows {
    columns: Arc<[Column]>,
    rows: Vec<Row>,
    changed: u64,
}

impl Rows {
    /// The columns, even if there are no rows.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// The number of rows that the statement inserted, updated or deleted.
    #[must_use]
    pub fn changed(&self) -> u64 {
        self.changed
    }
}

impl From<ResultSet> for Rows {
    fn from(result: ResultSet) -> Self {
        let columns = Arc::from(result.columns);
        let row = |values| Row {
            columns: Arc::clone(&columns),
            values,
        };
        Self {
            rows: result.rows.into_iter().map(row).collect(),
            columns,
            changed: result.changed,
        }
    }
}

impl Deref for Rows {
    type Target = [Row];

    fn deref(&self) -> &[Row] {
        &self.rows
    }
}

impl IntoIterator for Rows {
    type Item = Row;
    type IntoIter = vec::IntoIter<Row>;

    fn into_iter(self) -> Self::IntoIter {
        self.rows.into_iter()
    }
}

impl<'a> IntoIterator for &'a Rows {
    type Item = &'a Row;
    type IntoIter = slice::Iter<'a, Row>;

    fn into_iter(self) -> Self::IntoIter {
        self.rows.iter()
    }
}

/// One row of a result.
#[derive(Debug, Clone, PartialEq)]
pub struct Row {
    columns: Arc<[Column]>,
    values: Vec<Value>,
}

impl Row {
    /// The field in the column of this name.
    ///
    /// # Errors
    /// No column or several have the name, or `T` cannot hold the field.
    pub fn get<T: FromSql>(&self, name: &str) -> Result<T, Error> {
        self.get_at(self.position(name)?)
    }

    /// The field at an index, counted from 0.
    ///
    /// # Errors
    /// There is no such column, or `T` cannot hold the field.
    pub fn get_at<T: FromSql>(&self, index: usize) -> Result<T, Error> {
        let Some((column, value)) = self.columns.get(index).zip(self.values.get(index)) else {
            return Err(Error::invalid(format!("the result has no column {index}")));
        };
        T::from_sql(value).ok_or_else(|| mismatch(column, value, type_name::<T>()))
    }

    /// The fields, in the order of the columns.
    #[must_use]
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    fn position(&self, name: &str) -> Result<usize, Error> {
        let names = self.columns.iter().map(|column| column.name.as_str());
        let mut found = names.clone().enumerate().filter(|(_, own)| *own == name);
        let message = match (found.next(), found.next()) {
            (Some((index, _)), None) => return Ok(index),
            (Some(_), Some(_)) => format!("several columns are named `{name}`; rename one with AS"),
            (None, _) => {
                let names = Vec::from_iter(names).join(", ");
                format!("the result has no column `{name}`, only {names}")
            }
        };
        Err(Error::invalid(message))
    }
}

/// The message leaves out the value, because it may end up in the run history.
fn mismatch(Column { name, type_name }: &Column, value: &Value, wanted: &str) -> Error {
    Error::invalid(match (value, type_name.as_str()) {
        (Value::Null, _) => format!("column `{name}` is NULL; read it as an Option"),
        (_, "") => format!("{wanted} cannot hold the value in column `{name}`"),
        _ => format!("{wanted} cannot hold the {type_name} in column `{name}`"),
    })
}
