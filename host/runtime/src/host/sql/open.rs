//! Decides which database a name stands for, and whether its writes are executed.

use aedile_app_db::{Database, Dialect, Error, Origin, Session};
use aedile_engine::wit::SqlError;
use aedile_guard::backend::Backend;

use super::tally::Tally;
use super::{Response, convert};
use crate::host::PluginHost;

/// No entry has a longer name.
const MAX_NAME_CHARS: usize = 128;
/// The databases that a tick may use without an entry. Each takes memory on the host.
const MAX_ASSUMED: usize = 64;

/// After a database's name, this stands for another session on that database.
const SECOND_SESSION: &str = "/second";

/// What a session does with its calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// It executes them, in a live tick or on a test's scratch database.
    Executes,
    /// It reads, but only prepares writes.
    Prepares,
    /// It has no database.
    Invents,
}

/// A database that the tick has used.
#[derive(Debug)]
pub(super) struct OpenDatabase {
    pub(super) name: String,
    pub(super) mode: Mode,
    pub(super) session: Session,
    pub(super) tally: Tally,
    /// The statements that were only prepared.
    pub(super) skipped: usize,
    pub(super) database: Option<Database>,
    /// Whether the tick has found that its run has committed no key here.
    pub(super) has_no_keys: bool,
}

impl OpenDatabase {
    /// Looks up a name after `earlier` others, without connecting. The error says how to list it.
    pub(super) fn new<B: Backend>(
        host: &PluginHost<B>,
        name: String,
        earlier: usize,
    ) -> Result<Self, String> {
        if name.is_empty() || name.chars().nth(MAX_NAME_CHARS).is_some() {
            return Err("the name of the database is empty or too long".to_owned());
        }
        let (backend, services) = (&host.guards.backend, &host.guards.services);
        let entry = name.strip_suffix(SECOND_SESSION).unwrap_or(&name);
        let (plugin, shown) = (&*host.plugin, entry.escape_debug());
        let test = backend.dry().filter(|dry| dry.is_test());
        let scratch = test.and_then(|dry| dry.databases());
        // A test never uses the node's entries.
        let mut database = match test {
            Some(_) => scratch.and_then(|scratch| scratch.by_name.get(entry).cloned()),
            None => services.databases.lookup(plugin, entry),
        };
        if entry != name {
            database = database.map(Database::for_second_sessions);
        }
        let clock = backend.clock().clone();
        let (mode, session) = match database.clone() {
            Some(database) if scratch.is_some() || !backend.is_dry_run() => {
                (Mode::Executes, Session::live(database, clock))
            }
            Some(database) => (Mode::Prepares, Session::dry(Some(database), clock)),
            None if scratch.is_some() => {
                return Err(format!(
                    "this test has no database `{shown}`; add --database {shown}=URL"
                ));
            }
            None if backend.is_dry_run()
                && host.guards.assumptions.has_databases
                && earlier < MAX_ASSUMED =>
            {
                (Mode::Invents, Session::dry(None, clock))
            }
            None => {
                let listed = services.databases.names_for(plugin).join(", ");
                let listed = if listed.is_empty() { "none" } else { &listed };
                return Err(format!(
                    "the database `{shown}` is not listed for this job (listed: {listed}); to \
                     allow it, add \"{plugin}\" to `plugins` in [databases.{shown}] on every node"
                ));
            }
        };
        Ok(Self {
            name,
            mode,
            session,
            tally: Tally::default(),
            skipped: 0,
            database,
            has_no_keys: false,
        })
    }

    /// The future does not borrow the session, which only one task may use.
    pub(super) fn dialect(
        &self,
    ) -> impl Future<Output = Result<(Response, Origin), Error>> + use<> {
        let database = self.database.clone();
        async move {
            let Some(database) = database else {
                return Ok((Response::Dialect(Dialect::Postgres), Origin::Invented));
            };
            let dialect = database.dialect().await?;
            Ok((Response::Dialect(dialect), Origin::Real))
        }
    }

    /// Converts an error of this database. A failed connection has no statement or table to tell
    /// the database by, so its message gets the name.
    pub(super) fn error(&self, mut error: Error) -> SqlError {
        const CONNECTION_FAILURE: &str = "08006";
        if error.sqlstate.as_deref() == Some(CONNECTION_FAILURE) {
            error.message = format!("database `{}`: {}", self.name, error.message);
        }
        convert::error(error)
    }
}
