//! What a session is asked, and what it answers.

use std::sync::Arc;
use std::time::Duration;

use crate::{Rows, Value};

/// One statement and its parameters.
#[derive(Clone, Debug, PartialEq)]
pub struct Statement {
    /// The SQL, with the database's own placeholders.
    pub text: String,
    /// The values for them.
    pub parameters: Vec<Value>,
}

impl Statement {
    /// A statement with these parameters.
    pub fn new(text: impl Into<String>, parameters: Vec<Value>) -> Self {
        Self {
            text: text.into(),
            parameters,
        }
    }

    pub(crate) fn plain(text: impl Into<String>) -> Self {
        Self::new(text, Vec::new())
    }
}

/// Who owns the keys of a tick.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyScope {
    /// The cluster's durable id, of at most 255 bytes.
    pub cluster: String,
    /// The plugin's name, including its instance.
    pub plugin: String,
    /// The durable id of the tick's run.
    pub run: String,
    /// The plugin's other runs that can still resume. Their keys do not expire.
    pub resumable_runs: Vec<String>,
}

impl KeyScope {
    /// The scope of a plugin's only unfinished run.
    pub fn new(cluster: &str, plugin: &str, run: &str) -> Self {
        Self {
            cluster: cluster.to_owned(),
            plugin: plugin.to_owned(),
            run: run.to_owned(),
            resumable_runs: Vec::new(),
        }
    }
}

/// Identifies a transaction that must commit at most once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// Its owner.
    pub scope: Arc<KeyScope>,
    /// The plugin's name for it.
    pub name: String,
}

impl Key {
    /// The key of this name.
    pub fn new(scope: Arc<KeyScope>, name: impl Into<String>) -> Self {
        Self {
            scope,
            name: name.into(),
        }
    }
}

/// A function of the `sql` interface.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    /// Reads, in the open transaction or else read-only.
    Query(Statement),
    /// Opens a transaction.
    Begin(Option<Key>),
    /// Runs a statement in the open transaction.
    Execute(Statement),
    /// Commits it, and stores this result with its key.
    Commit(Vec<u8>),
    /// Rolls it back, if there is one.
    Rollback,
    /// Runs and commits one statement.
    Autocommit(Statement),
}

/// The limits of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// How long it may take. That of the call which connects is also the server's limit for each
    /// statement.
    pub time: Duration,
    /// The largest result, as the plugin's memory holds it.
    pub result_bytes: usize,
}

impl Budget {
    /// A budget with these limits.
    pub fn new(time: Duration, result_bytes: usize) -> Self {
        Self { time, result_bytes }
    }

    /// What is left once `elapsed` has passed.
    #[must_use]
    pub fn after(self, elapsed: Duration) -> Self {
        let time = self.time.saturating_sub(elapsed);
        Self { time, ..self }
    }
}

/// The result of a successful call.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// The result of a statement.
    Rows(Rows),
    /// The transaction is open.
    Started,
    /// The key was committed before, with this result.
    Redundant(Vec<u8>),
    /// The transaction has committed.
    Committed {
        /// The rows that its statements changed.
        changed: u64,
    },
    /// No transaction is open any more.
    RolledBack,
}

/// Where a reply comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A live session would give the same.
    Real,
    /// A dry session made it up.
    Invented,
}

/// A reply and its origin.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The reply.
    pub reply: Reply,
    /// Its origin.
    pub origin: Origin,
}
