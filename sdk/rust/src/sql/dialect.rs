//! The syntax in which the databases differ.

use super::Error;

/// A kind of database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB.
    Mysql,
    /// SQLite.
    Sqlite,
}

impl Dialect {
    pub(super) fn parse(name: &str) -> Result<Self, Error> {
        [Self::Postgres, Self::Mysql, Self::Sqlite]
            .into_iter()
            .find(|dialect| dialect.as_str() == name)
            .ok_or_else(|| Error::invalid(format!("this SDK does not know the dialect `{name}`")))
    }

    /// The host's name for it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Postgres => "postgres",
            Self::Mysql => "mysql",
            Self::Sqlite => "sqlite",
        }
    }

    /// Quotes one identifier. A dot is part of the name.
    ///
    /// # Errors
    /// The name is empty or contains a NUL character.
    pub fn quote(self, name: &str) -> Result<String, Error> {
        if name.is_empty() || name.contains('\0') {
            return Err(Error::invalid(
                "an identifier cannot be empty or contain a NUL character",
            ));
        }
        let mark = match self {
            Self::Postgres => "\"",
            // SQLite can take an unknown name in double quotes for a string.
            Self::Mysql | Self::Sqlite => "`",
        };
        Ok([mark, &name.replace(mark, &mark.repeat(2)), mark].concat())
    }

    /// Quotes the parts of a qualified name, such as `["public", "orders"]`.
    ///
    /// # Errors
    /// There is no part, or [`quote`](Self::quote) refuses one.
    pub fn quote_qualified<'a>(
        self,
        parts: impl IntoIterator<Item = &'a str>,
    ) -> Result<String, Error> {
        let mut parts = parts.into_iter();
        let first = self.quote(parts.next().unwrap_or_default())?;
        parts.try_fold(first, |name, part| Ok(name + "." + &self.quote(part)?))
    }

    /// The placeholder for the parameter at a position, counted from 1. Use each position once
    /// and in order, because only PostgreSQL's placeholders are numbered.
    #[must_use]
    pub fn placeholder(self, position: usize) -> String {
        match self {
            Self::Postgres => format!("${position}"),
            Self::Mysql | Self::Sqlite => "?".to_owned(),
        }
    }

    /// The placeholders for `IN (…)` at some positions, such as `1..=ids.len()`.
    ///
    /// # Errors
    /// There are no positions.
    pub fn placeholders(self, positions: impl IntoIterator<Item = usize>) -> Result<String, Error> {
        let positions = positions.into_iter();
        let marks = Vec::from_iter(positions.map(|position| self.placeholder(position)));
        if marks.is_empty() {
            return Err(Error::invalid(
                "SQL has no empty list; skip the statement if there are no values",
            ));
        }
        Ok(marks.join(", "))
    }
}
