//! The statements that delete a batch's children, and copy its rows to the archive.

use aedile_plugin::sql::{Dialect, Error};

use super::{ALWAYS, NEVER, Statements, Verdict};
use crate::db::Statement;
use crate::dispose::archive::Archive;
use crate::dispose::children::Child;
use crate::read::range::{Range, Scope, Subset, Tuple, key_join};
use crate::table::catalog::Reference;
use crate::table::target::Field;

/// The alias of the rows of the job's table.
const ROWS: &str = "aedile_rows";
const COPIES: &str = "aedile_copies";
const HASH: &str = "aedile_hash";

/// The rows of the job's table that a statement starts from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Parents<'a> {
    None,
    /// Those with these keys, which the transaction has locked and judged.
    Keys(&'a [Tuple]),
    /// Those whose time has expired, whatever `where` says.
    Old(Subset<'a>),
    /// Those that a run would delete.
    Expired(&'a Range),
}

/// Whether the triggers of a child on MySQL may write to the job's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParentWrites {
    Allowed,
    /// The statement joins that table, so the server refuses any write, even by a hidden trigger.
    Forbidden,
}

impl<'a> Statements<'a> {
    /// The condition for the rows, and the hint for their index.
    fn select(&self, parents: Parents<'_>) -> (Statement, &'a str) {
        let (rows, verdict) = match parents {
            Parents::None => return (Statement::plain(NEVER.to_owned()), ""),
            Parents::Keys(keys) => return self.within(Subset::Listed(keys)),
            Parents::Old(rows) => (rows, self.verdict_under(ALWAYS, &[])),
            Parents::Expired(range) => (Subset::Range(range), self.verdict(&self.guards)),
        };
        let ((within, hint), expired) = (self.within(rows), Verdict::Expired as u8);
        let condition = within.map(|within| format!("{within} AND {verdict} = {expired}"));
        (condition, hint)
    }

    /// `SELECT … FROM … WHERE …` for the rows.
    fn read(&self, values: &str, parents: Parents<'_>) -> Statement {
        let (table, (condition, hint)) = (&self.target.table, self.select(parents));
        condition.map(|condition| format!("SELECT {values} FROM {table}{hint} WHERE {condition}"))
    }

    pub(crate) fn count_parents(&self, parents: Parents<'_>) -> Statement {
        self.read("count(*)", parents)
    }

    /// Makes a query lock its rows. A transaction on SQLite has locked the whole file.
    pub(crate) fn locking(&self, query: Statement) -> Statement {
        match self.target.dialect {
            Dialect::Mysql => query.map(|text| self.limited(text + " FOR UPDATE")),
            _ => query.map(|text| self.limited(text)),
        }
    }

    /// `table_rows` is as for [`Statements::delete`].
    pub(crate) fn delete_parents(&self, parents: Parents<'_>, table_rows: u64) -> Statement {
        let (condition, hint) = self.select(parents);
        let hint = match parents {
            Parents::Keys(keys) if !self.needs_hint(Subset::Listed(keys), table_rows) => None,
            _ => Some(hint),
        };
        condition.map(|condition| self.delete_where(hint, &condition))
    }

    pub(crate) fn copy(&self, archive: &Archive, parents: Parents<'_>) -> Statement {
        let (table, columns) = (&archive.table, archive.columns.join(", "));
        let modifier = archive.modifier;
        let rows = self.locking(self.read(&columns, parents));
        rows.map(|rows| format!("INSERT {modifier} INTO {table} ({columns}) {rows}"))
    }

    /// Counts the rows of `children[position]` that belong to the parents.
    pub(crate) fn count_children(
        &self,
        children: &[Child],
        position: usize,
        parents: Parents<'_>,
    ) -> Statement {
        let rows = self.descend(children, position, parents, ParentWrites::Allowed);
        rows.map(|rows| format!("SELECT count(*) {rows}"))
    }

    /// Counts the rows that these keys lead to from the parents.
    pub(crate) fn count_along(
        &self,
        path: &[Reference],
        parents: Parents<'_>,
    ) -> Result<Statement, Error> {
        let dialect = self.target.dialect;
        let (mut parent, mut joins, mut referred) = (ROWS.to_owned(), String::new(), Vec::new());
        for (depth, key) in path.iter().enumerate() {
            let (table, child) = (key.child.quote(dialect)?, format!("{ROWS}_{depth}"));
            let columns = key.quoted_columns(dialect)?;
            let refers = self.refers(&parent, &child, &columns);
            joins += &format!(" {} {table} AS {child} ON {refers}", self.join_word());
            if depth == 0 {
                referred.extend(columns.into_iter().map(|(_, name)| name));
            }
            parent = child;
        }
        let rows = self.read(&referred.join(", "), parents);
        Ok(rows.map(|rows| format!("SELECT count(*) FROM ({rows}) AS {ROWS}{joins}")))
    }

    /// Deletes the rows of [`Statements::count_children`] on MySQL or SQLite.
    pub(crate) fn delete_children(
        &self,
        children: &[Child],
        position: usize,
        parents: Parents<'_>,
        parent_writes: ParentWrites,
    ) -> Statement {
        let Child { table, access, .. } = &children[position];
        let rows = self.descend(children, position, parents, parent_writes);
        let delete = rows.map(|rows| {
            if self.target.dialect == Dialect::Mysql {
                return format!("DELETE {table} {rows}");
            }
            let key = qualified(table, access.fields.iter().map(|field| &field.name));
            format!("DELETE FROM {table} WHERE ({key}) IN (SELECT {key} {rows})")
        });
        delete.map(|text| self.limited(text))
    }

    /// `FROM …` with the joins from the parents down to a child.
    fn descend(
        &self,
        children: &[Child],
        position: usize,
        parents: Parents<'_>,
        parent_writes: ParentWrites,
    ) -> Statement {
        let (mut top, mut joins) = (&children[position], String::new());
        while let Some(parent) = top.parent.map(|position| &children[position]) {
            joins.insert_str(0, &self.join(&parent.table, top));
            top = parent;
        }
        if parent_writes == ParentWrites::Allowed
            && let (Parents::Keys(keys), Some(fields)) = (parents, self.fields_for_key(top))
        {
            let (table, hint) = (&top.table, &top.access.hint);
            let condition = self.with_keys(&fields, keys);
            return condition
                .map(|condition| format!("FROM {table}{hint}{joins} WHERE {condition}"));
        }
        let referred: Vec<_> = top.columns.iter().map(|(_, name)| name.as_str()).collect();
        let first = self.join(ROWS, top);
        (self.read(&referred.join(", "), parents))
            .map(|rows| format!("FROM ({rows}) AS {ROWS}{first}{joins}"))
    }

    /// On MySQL, the columns with which a child refers to the table's key. They spare a join, during
    /// which the child's triggers could not update the parent.
    fn fields_for_key(&self, child: &Child) -> Option<Vec<Field>> {
        let key = &self.order(&Scope::Keys).fields;
        if self.target.dialect != Dialect::Mysql || key.len() != child.columns.len() {
            return None;
        }
        let referring = |field: &Field| {
            let (own, _) = child.columns.iter().find(|(_, name)| *name == field.name)?;
            let name = format!("{}.{own}", child.table);
            let read = name.clone();
            Some(Field { name, read })
        };
        key.iter().map(referring).collect()
    }

    fn join(&self, parent: &str, child: &Child) -> String {
        let (table, hint) = (&child.table, &child.access.hint);
        let refers = self.refers(parent, table, &child.columns);
        format!(" {} {table}{hint} ON {refers}", self.join_word())
    }

    fn join_word(&self) -> &'static str {
        match self.target.dialect {
            // In another order, it would read and lock the children of live rows.
            Dialect::Mysql => "STRAIGHT_JOIN",
            _ => "JOIN",
        }
    }

    /// SQLite's keys compare by the parent's collation, which the left side has, and by its affinity,
    /// which `+` leaves as the only one. The plain join can use an index.
    ///
    /// A guard needs the plain join alone, because SQLite's cascades use the child's affinity.
    fn refers(&self, parent: &str, child: &str, columns: &[(String, String)]) -> String {
        let plain = key_join(parent, child, columns);
        if self.target.dialect != Dialect::Sqlite {
            return plain;
        }
        let exact = key_join(parent, &format!("+{child}"), columns);
        format!("{plain} AND {exact}")
    }

    /// Extends PostgreSQL's `DELETE` to the children and the archive. Each part takes only the rows
    /// that the one before it has deleted, so no row needs a lock, which would need `UPDATE`.
    ///
    /// It gives the numbers of deleted rows, of copies, and of each child's rows. Without an archive,
    /// the second is the first. The array of a `hash` follows them.
    pub(crate) fn dispose_at_once(
        &self,
        delete: Statement,
        children: &[Child],
        archive: Option<&Archive>,
        hash: Option<&str>,
    ) -> Statement {
        let alias = |position: Option<usize>| match position {
            None => ROWS.to_owned(),
            Some(position) => format!("{ROWS}_{position}"),
        };
        let referred = |parent: Option<usize>| {
            let own = children.iter().filter(move |child| child.parent == parent);
            own.flat_map(|child| child.columns.iter().map(|(_, name)| name))
        };
        let copied = archive.iter().flat_map(|archive| &archive.columns);
        let mut returned = returning(&self.target.table, copied.chain(referred(None)));
        let (mut parts, mut copies) = (String::new(), ROWS);
        if let Some(archive) = archive {
            let (table, columns) = (&archive.table, archive.columns.join(", "));
            parts += &format!(
                ", {COPIES} AS (INSERT INTO {table} ({columns}) OVERRIDING SYSTEM VALUE \
                 SELECT {columns} FROM {ROWS} RETURNING 1)"
            );
            copies = COPIES;
        }
        let count = |part: &str| format!("(SELECT count(*) FROM {part})");
        let mut counts = vec![count(ROWS), count(copies)];
        for (position, child) in children.iter().enumerate() {
            let (own, parent) = (alias(Some(position)), alias(child.parent));
            parts += &format!(
                ", {own} AS (DELETE FROM {} USING {parent} WHERE {} {})",
                child.table,
                self.refers(&parent, &child.table, &child.columns),
                returning(&child.table, referred(Some(position))),
            );
            counts.push(count(&own));
        }
        if let Some(hash) = hash {
            returned += &format!(", {hash} AS {HASH}");
            counts.push(format!("ARRAY(SELECT {HASH} FROM {ROWS})::text"));
        }
        let counts = counts.join(", ");
        delete.map(|delete| format!("WITH {ROWS} AS ({delete} {returned}){parts} SELECT {counts}"))
    }
}

/// A `RETURNING` clause that has each column once.
fn returning<'c>(table: &str, columns: impl Iterator<Item = &'c String>) -> String {
    let mut distinct = Vec::new();
    for column in columns {
        if !distinct.contains(&column) {
            distinct.push(column);
        }
    }
    if distinct.is_empty() {
        return "RETURNING 1".to_owned();
    }
    format!("RETURNING {}", qualified(table, distinct.into_iter()))
}

fn qualified<'c>(table: &str, columns: impl Iterator<Item = &'c String>) -> String {
    let names: Vec<_> = columns.map(|column| format!("{table}.{column}")).collect();
    names.join(", ")
}
