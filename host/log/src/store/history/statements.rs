//! Builds the statements that read and write the history.
//!
//! For `ORDER BY id DESC LIMIT n`, planners like to walk the primary key until they have enough
//! rows, which for a rare name is the whole table. The queries are worded to rule that plan out.

use crate::history::DELETE_BATCH;
use crate::history::query::{Condition, HistoryQuery, RowKind};
use crate::store::statement::Value;
use crate::store::to_column;
use crate::{Backend, OF_BACKUP, OF_LEASE, OF_REQUEST, RUNS_KEPT, RunRecord};

const IS_RUN: &str = "plugin NOT LIKE '%:%'";

/// How to get a column's value from a record.
enum Field {
    Text(fn(&RunRecord) -> String),
    Integer(fn(&RunRecord) -> i64),
}

const COLUMNS: [(&str, Field); 10] = [
    ("plugin", Field::Text(|run| run.plugin.clone())),
    ("version", Field::Text(|run| run.version.clone())),
    ("digest", Field::Text(|run| run.digest.clone())),
    ("node", Field::Text(|run| run.node.clone())),
    ("epoch", Field::Integer(|run| to_column(run.epoch))),
    ("started_ms", Field::Integer(|run| run.started.0)),
    ("ended_ms", Field::Integer(|run| run.ended.0)),
    ("outcome", Field::Text(|run| run.outcome.clone())),
    ("summary", Field::Text(|run| run.summary.clone())),
    ("detail", Field::Text(|run| run.detail.to_string())),
];

/// A statement with its parameters.
pub(super) struct Sql {
    backend: Backend,
    pub(super) text: String,
    pub(super) values: Vec<Value>,
}

/// The clauses that reach some rows, newest first.
struct Path {
    hint: &'static str,
    tests: Vec<String>,
    order: &'static str,
}

impl Path {
    fn new(test: String) -> Self {
        Self {
            hint: "",
            tests: vec![test],
            order: "id DESC",
        }
    }

    /// The names with a prefix, which is a word and a colon. `LIKE` alone uses an index only under
    /// some collations, and those disagree about the colon, so the range is that of the word.
    fn of_prefix(prefix: &'static str) -> Self {
        let word = prefix.trim_end_matches(':');
        let mut next_word = word.to_owned();
        let next_letter = next_word.pop().and_then(|last| (last..).nth(1));
        next_word.extend(next_letter);
        Self::new(format!(
            "plugin >= '{word}' AND plugin < '{next_word}' AND plugin LIKE '{prefix}%'"
        ))
    }

    fn of_rare_prefix(prefix: &'static str) -> Self {
        Self {
            order: "id + 0 DESC",
            ..Self::of_prefix(prefix)
        }
    }

    fn clauses(&self) -> String {
        let Self { hint, tests, order } = self;
        format!(
            "FROM aedile_run{hint} WHERE {} ORDER BY {order}",
            tests.join(" AND ")
        )
    }
}

impl Sql {
    fn build(backend: Backend, text: impl FnOnce(&mut Self) -> String) -> Self {
        let mut sql = Self {
            backend,
            text: String::new(),
            values: Vec::new(),
        };
        sql.text = text(&mut sql);
        sql
    }

    pub(super) fn insert(backend: Backend, records: &[&RunRecord]) -> Self {
        Self::build(backend, |sql| {
            // Planning is expensive on PostgreSQL, so one statement serves batches of every size.
            let rows = if backend == Backend::Postgres && records.len() > 1 {
                let arrays = COLUMNS.map(|(_, field)| sql.array(&field, records));
                format!("SELECT * FROM unnest({})", list(arrays))
            } else {
                format!(
                    "VALUES {}",
                    list(records.iter().map(|record| sql.row(record)))
                )
            };
            let columns = COLUMNS.map(|(name, _)| name).join(", ");
            format!("INSERT INTO aedile_run ({columns}) {rows}")
        })
    }

    pub(super) fn select(backend: Backend, query: HistoryQuery<'_>, limit: usize) -> Self {
        Self::build(backend, |sql| {
            let mut path = match query.kind {
                RowKind::Runs(None) => Path::new(IS_RUN.to_owned()),
                RowKind::Runs(Some(plugin)) => {
                    let mut path = sql.path_of_name(plugin);
                    path.tests.push(IS_RUN.to_owned());
                    path
                }
                RowKind::Requests(None) => Path::of_prefix(OF_REQUEST),
                RowKind::Requests(Some(plugin)) => {
                    sql.path_of_name(&format!("{OF_REQUEST}{plugin}"))
                }
                RowKind::Terms => Path::of_rare_prefix(OF_LEASE),
                RowKind::BackupNotes => Path::of_rare_prefix(OF_BACKUP),
            };
            let tests = &mut path.tests;
            tests.extend(
                query
                    .conditions
                    .iter()
                    .map(|condition| sql.test(*condition)),
            );
            tests.extend(query.before.map(|id| format!("id < {}", sql.bind(id))));
            format!(
                "SELECT * {} LIMIT {}",
                path.clauses(),
                sql.bind(limit as u64)
            )
        })
    }

    pub(super) fn surplus(backend: Backend, name: &str) -> Self {
        Self::build(backend, |sql| {
            let clauses = sql.path_of_name(name).clauses();
            format!("SELECT id {clauses} LIMIT {DELETE_BATCH} OFFSET {RUNS_KEPT}")
        })
    }

    /// The ids are repeated to fill the batch, so that one prepared statement serves any number.
    pub(super) fn delete(backend: Backend, ids: &[i64]) -> Self {
        Self::build(backend, |sql| {
            let ids = ids.iter().cycle().take(DELETE_BATCH);
            format!(
                "DELETE FROM aedile_run WHERE id IN ({})",
                list(ids.map(|id| sql.bind(*id)))
            )
        })
    }

    /// An upper bound for the size of the parameters in a request.
    pub(super) fn bytes(&self) -> usize {
        const FIXED: usize = 12;
        let sizes = self.values.iter().map(|value| match value {
            Value::Integer(_) => FIXED,
            Value::Text(text) => FIXED + text.len(),
            Value::Bytes(bytes) => FIXED + bytes.len(),
        });
        sizes.sum()
    }

    fn path_of_name(&mut self, name: &str) -> Path {
        let name = self.bind_text(name);
        let plain = Path::new(format!("plugin = {name}"));
        match self.backend {
            Backend::Sqlite => plain,
            Backend::Mariadb => Path {
                hint: " IGNORE INDEX (PRIMARY)",
                ..plain
            },
            // With `=`, the planner would drop `plugin` from the order.
            Backend::Postgres => Path {
                order: "plugin DESC, id DESC",
                ..Path::new(format!("plugin = ANY (ARRAY[{name}])"))
            },
        }
    }

    fn test(&mut self, condition: Condition<'_>) -> String {
        match condition {
            Condition::Id(id) => format!("id = {}", self.bind(id)),
            Condition::After(id) => format!("id > {}", self.bind(id)),
            Condition::StartedAt(time) => format!("started_ms = {}", self.bind(time)),
            Condition::EndedSince(time) => format!("ended_ms >= {}", self.bind(time)),
            Condition::DigestIn(digests) => self.is_among("digest", digests),
            Condition::SummaryEndsWith(text) => self.contains("summary", text, ""),
            Condition::DetailContains(text) => self.contains("detail", text, "%"),
            // The JSON functions would fail the query on one malformed row.
            Condition::MayHaveFailed(normal) => format!(
                r#"(NOT ({}) OR REPLACE(detail, '"failed":0', '') LIKE '%"failed":%')"#,
                self.is_among("outcome", normal)
            ),
        }
    }

    fn is_among(&mut self, column: &str, texts: &[&str]) -> String {
        if texts.is_empty() {
            return "1 = 0".to_owned();
        }
        format!(
            "{column} IN ({})",
            list(texts.iter().map(|text| self.bind_text(*text)))
        )
    }

    /// Tests for `text`, followed by the pattern `rest`.
    fn contains(&mut self, column: &str, text: &str, rest: &str) -> String {
        let text = text
            .replace('!', "!!")
            .replace('%', "!%")
            .replace('_', "!_");
        format!(
            "{column} LIKE {} ESCAPE '!'",
            self.bind_text(format!("%{text}{rest}"))
        )
    }

    fn row(&mut self, record: &RunRecord) -> String {
        let values = COLUMNS.map(|(_, field)| match field {
            Field::Text(of) => self.bind_text(of(record)),
            Field::Integer(of) => self.bind(of(record)),
        });
        format!("({})", list(values))
    }

    /// One column of all records, as a PostgreSQL array.
    fn array(&mut self, field: &Field, records: &[&RunRecord]) -> String {
        let quoted =
            |text: String| format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""));
        let records = records.iter();
        let (elements, kind) = match field {
            Field::Text(of) => (list(records.map(|run| quoted(of(run)))), "text"),
            Field::Integer(of) => (list(records.map(|run| of(run).to_string())), "bigint"),
        };
        format!("{}::{kind}[]", self.bind_text(format!("{{{elements}}}")))
    }

    /// Adds a parameter, and returns its placeholder.
    fn bind(&mut self, value: impl Into<Value>) -> String {
        self.values.push(value.into());
        format!("${}", self.values.len())
    }

    /// PostgreSQL cannot store NUL, which a plugin can put in its summary.
    fn bind_text(&mut self, text: impl Into<String>) -> String {
        let mut text = text.into();
        if self.backend == Backend::Postgres && text.contains('\0') {
            text = text.replace('\0', "\u{fffd}");
        }
        self.bind(Value::Text(text))
    }
}

fn list(items: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(items).join(", ")
}
