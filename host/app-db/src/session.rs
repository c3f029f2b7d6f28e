//! The calls of one tick on one database. Live and dry sessions follow the same rules.

use std::collections::HashSet;
use std::sync::Arc;
use std::{fmt, mem};

use aedile_clock::SharedClock;

use crate::error::{IN_TRANSACTION, IN_XA_TRANSACTION, READ_ONLY};
use crate::foresight::{self, Moment};
use crate::link::{Link, Operation};
use crate::rules::{self, Kind, Place};
use crate::{
    Answer, Budget, Call, Database, Dialect, Error, ErrorKind, Keeper, Key, KeyScope, Origin,
    Remark, Reply, Rows, Statement, Turn, Warnings, keys, placeholders, value,
};

/// The transaction as the plugin sees it.
enum Transaction {
    None,
    Open {
        key: Option<Key>,
        changed: u64,
        /// When its next statement runs. Only a dry session keeps track.
        moment: Moment,
    },
    /// It was rolled back because of this error, but the plugin has not ended it.
    Failed(Error),
}

/// Whether a dry session sees the tables and settings that a live one would.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Schema {
    Same,
    /// A statement that may change them was skipped, so an unknown name proves nothing.
    Uncertain,
}

enum Target {
    Live(Link),
    Dry(Link, Schema),
    /// A dry run without the node's entry.
    Absent,
}

/// One tick's use of one database. It connects on demand, and must be [closed](Self::close).
pub struct Session {
    target: Target,
    transaction: Transaction,
    /// The keys that this tick has seen committed.
    committed: HashSet<String>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

impl Session {
    /// A session that reads and writes.
    pub fn live(database: Database, clock: SharedClock) -> Self {
        Self::new(Target::Live(Link::new(database, clock)))
    }

    /// A session that reads, but only prepares its writes. Without a database, it invents every
    /// answer. Its errors are never invented.
    pub fn dry(database: Option<Database>, clock: SharedClock) -> Self {
        Self::new(database.map_or(Target::Absent, |database| {
            Target::Dry(Link::new(database, clock), Schema::Same)
        }))
    }

    fn new(target: Target) -> Self {
        Self {
            target,
            transaction: Transaction::None,
            committed: HashSet::new(),
        }
    }

    /// Whether the plugin has begun a transaction and not ended it.
    pub fn in_transaction(&self) -> bool {
        !matches!(self.transaction, Transaction::None)
    }

    /// Whether a live session has yet to get the right to a connection.
    pub fn needs_turn(&self) -> bool {
        matches!(&self.target, Target::Live(link) if link.permit.is_none())
    }

    /// Gives a live session a granted turn, so that no call has to wait for one.
    pub fn take_turn(&mut self, turn: Turn) {
        if let Target::Live(link) = &mut self.target {
            link.permit = turn.into_permit();
        }
    }

    /// The server's warnings so far.
    pub fn warnings(&self) -> Option<&Warnings> {
        match &self.target {
            Target::Live(link) | Target::Dry(link, _) => Some(&link.warnings),
            Target::Absent => None,
        }
    }

    /// What the calls since the last use of this function have given reason to say.
    pub fn take_remarks(&mut self) -> Vec<Remark> {
        match &mut self.target {
            Target::Live(link) | Target::Dry(link, _) => mem::take(&mut link.remarks),
            Target::Absent => Vec::new(),
        }
    }

    /// Serves a call. If the future is dropped, the session must be closed without another call.
    ///
    /// # Errors
    /// The call was refused or has failed. Either rolls back the open transaction.
    pub async fn call(&mut self, call: Call, budget: Budget) -> Result<Answer, Error> {
        let ends = matches!(call, Call::Commit(_) | Call::Rollback);
        let result = self.dispatch(call, budget).await;
        if let Err(error) = &result {
            self.fail(error, budget).await;
        }
        if ends {
            self.transaction = Transaction::None;
        }
        result
    }

    /// Whether the scope's run has committed any key. It waits for a transaction whose key is the
    /// run's id, and changes nothing. A dry session finds none.
    ///
    /// # Errors
    /// A transaction is open, or the database has failed.
    pub async fn has_committed(&mut self, scope: KeyScope, budget: Budget) -> Result<bool, Error> {
        if self.in_transaction() {
            return Err(Error::invalid("a transaction is open on this database"));
        }
        let Target::Live(link) = &mut self.target else {
            return Ok(false);
        };
        let name = scope.run.clone();
        let probe = Key::new(Arc::new(scope), name);
        let reply = link.perform(Operation::FindKeys(&probe), budget).await?;
        Ok(matches!(reply, Reply::Redundant(_)))
    }

    /// Rolls back the open transaction because a call in it was refused, so that the rest of it
    /// cannot commit.
    pub async fn fail(&mut self, cause: &Error, budget: Budget) {
        if matches!(self.transaction, Transaction::Open { .. }) {
            let error = cause.clone().with_note("the transaction was rolled back");
            self.transaction = Transaction::Failed(error);
            self.rollback(budget).await;
        }
    }

    /// Cancels a running statement, rolls back an open transaction and disconnects. It takes at
    /// most two seconds.
    pub async fn close(mut self) {
        if let Target::Live(link) | Target::Dry(link, _) = &mut self.target {
            link.close().await;
        }
    }

    /// Like [`Self::close`], but keeps a sound connection for another tick if it can be reset, which
    /// takes up to another second.
    pub async fn release(self) -> Option<Keeper> {
        match (self.target, self.transaction) {
            (Target::Live(link), Transaction::None) => link.release().await,
            (Target::Live(mut link) | Target::Dry(mut link, _), _) => {
                link.close().await;
                None
            }
            (Target::Absent, _) => None,
        }
    }

    async fn dispatch(&mut self, call: Call, budget: Budget) -> Result<Answer, Error> {
        use Transaction::{Failed, None, Open};
        match (call, &mut self.transaction) {
            (Call::Rollback, _) => Ok(self.rollback(budget).await),
            (_, Failed(error)) => Err(error.clone()),
            (Call::Begin(_) | Call::Autocommit(_), Open { .. }) => Err(Error::invalid(
                "a transaction is open on this database; commit it or roll it back first",
            )),
            (Call::Execute(_) | Call::Commit(_), None) => {
                Err(Error::invalid("no transaction is open on this database"))
            }
            (Call::Begin(key), None) => self.begin(key, budget).await,
            (Call::Commit(result), Open { key, changed, .. }) => {
                let (key, changed) = (key.take(), mem::take(changed));
                self.commit(key, result, changed, budget).await
            }
            (Call::Query(sql), None) => self.run(sql, Intent::Read, Place::ReadOnly, budget).await,
            (Call::Query(sql), _) => {
                self.run(sql, Intent::Read, Place::Transaction, budget)
                    .await
            }
            (Call::Execute(sql), _) => {
                self.run(sql, Intent::Write, Place::Transaction, budget)
                    .await
            }
            (Call::Autocommit(sql), _) => {
                self.run(sql, Intent::Write, Place::Autocommit, budget)
                    .await
            }
        }
    }

    async fn begin(&mut self, key: Option<Key>, budget: Budget) -> Result<Answer, Error> {
        if let Some(key) = &key {
            keys::check_name(&key.name)?;
            if self.committed.contains(&key.name) {
                return Err(Error::invalid(
                    "this tick has already used the key; give each transaction its own, for \
                     example by adding its cursor",
                ));
            }
        }
        let answer = match &mut self.target {
            Target::Live(link) => real(link.begin(key.as_ref(), budget).await?),
            Target::Dry(link, _) if key.is_some() => {
                invented(link.perform(Operation::CheckKeys, budget).await?)
            }
            _ => invented(Reply::Started),
        };
        match answer.reply {
            Reply::Started => {
                self.transaction = Transaction::Open {
                    moment: key
                        .as_ref()
                        .map_or(Moment::BeforeQueries, |_| Moment::AfterQueries),
                    key,
                    changed: 0,
                }
            }
            _ => self.committed.extend(key.map(|key| key.name)),
        }
        Ok(answer)
    }

    async fn commit(
        &mut self,
        key: Option<Key>,
        result: Vec<u8>,
        changed: u64,
        budget: Budget,
    ) -> Result<Answer, Error> {
        let stored = match &key {
            Some(key) if !result.is_empty() => {
                keys::check_result(&result)?;
                Some((key, result))
            }
            _ => None,
        };
        let answer = match &mut self.target {
            Target::Live(link) => real(
                link.perform(Operation::Commit(stored, changed), budget)
                    .await?,
            ),
            _ => invented(Reply::Committed { changed }),
        };
        self.committed.extend(key.map(|key| key.name));
        Ok(answer)
    }

    async fn rollback(&mut self, budget: Budget) -> Answer {
        if let Target::Live(link) = &mut self.target {
            // A failure closes the connection, which has the same effect.
            let _ = link.perform(Operation::Rollback, budget).await;
        }
        real(Reply::RolledBack)
    }

    async fn run(
        &mut self,
        mut statement: Statement,
        intent: Intent,
        place: Place,
        budget: Budget,
    ) -> Result<Answer, Error> {
        let (link, dry) = match &mut self.target {
            Target::Live(link) => (link, None),
            Target::Dry(link, schema) => (link, Some(schema)),
            Target::Absent => {
                let mut admit = |dialect| admit(&mut statement, dialect, place);
                admit(Dialect::Postgres).or_else(|_| admit(Dialect::Mysql))?;
                return Ok(invented(Reply::Rows(Rows::default())));
            }
        };
        let dialect = link.dialect().await?;
        let kind = match admit(&mut statement, dialect, place) {
            // A misspelt `SELECT` deserves the database's own message.
            Err(refusal) if refusal.kind == ErrorKind::Denied => {
                let prepared = link
                    .perform(Operation::Prepare(&statement, Kind::Other), budget)
                    .await;
                let mistake = prepared.err().filter(is_syntax_error);
                return Err(mistake.unwrap_or(refusal));
            }
            admitted => admitted?,
        };
        if dry.is_some() {
            placeholders::require_all(&statement, dialect)?;
        } else {
            placeholders::refuse_quoted(&statement, dialect)?;
        }
        // The zone decides which rows later queries select, and setting it changes no data.
        let is_harmless =
            place == Place::Autocommit && rules::sets_time_zone(&statement.text, dialect);
        let Some(schema) = dry.filter(|_| !is_harmless) else {
            let reply = link
                .perform(Operation::Run(&statement, kind, place), budget)
                .await?;
            if let (Reply::Rows(rows), Transaction::Open { changed, .. }) =
                (&reply, &mut self.transaction)
            {
                *changed += rows.changed;
            }
            return Ok(real(reply));
        };
        let moment = match &mut self.transaction {
            Transaction::Open { moment, .. } if matches!(kind, Kind::Read | Kind::Write) => {
                mem::replace(moment, Moment::AfterQueries)
            }
            Transaction::Open { moment, .. } => *moment,
            _ => Moment::Alone,
        };
        let answer = match dry_run(link, &statement, (intent, kind, moment), budget).await {
            Err(error) if *schema == Schema::Uncertain && may_depend_on_schema(&error) => {
                link.remarks.push(Remark::DependsOnSkipped);
                invented(Reply::Rows(Rows::default()))
            }
            answer => answer?,
        };
        // Outside a transaction, a live query is rolled back too.
        if place != Place::ReadOnly && foresight::may_define_names(&statement.text, dialect, kind) {
            *schema = Schema::Uncertain;
        }
        Ok(answer)
    }
}

/// What the plugin says that a statement does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Intent {
    Read,
    Write,
}

fn admit(statement: &mut Statement, dialect: Dialect, place: Place) -> Result<Kind, Error> {
    value::normalize(&mut statement.parameters, dialect)?;
    rules::admit(&statement.text, dialect, place)
}

/// Runs a query read-only, and only prepares anything else.
async fn dry_run(
    link: &mut Link,
    statement: &Statement,
    (intent, kind, moment): (Intent, Kind, Moment),
    budget: Budget,
) -> Result<Answer, Error> {
    if intent == Intent::Read && matches!(kind, Kind::Read | Kind::Pragma) {
        let query = Operation::Run(statement, kind, Place::ReadOnly);
        match link.perform(query, budget).await {
            // In a live transaction, it may lock or write.
            Err(error) if moment != Moment::Alone && error.has_sqlstate(READ_ONLY) => {}
            reply => return reply.map(real),
        }
    }
    let prepared = link
        .perform(Operation::DryRun(statement, kind, moment), budget)
        .await;
    prepared.map(invented)
}

fn is_syntax_error(error: &Error) -> bool {
    const MYSQL_PARSE_ERROR: u32 = 1064;
    error.has_sqlstate("42601") || error.code == Some(MYSQL_PARSE_ERROR)
}

fn may_depend_on_schema(error: &Error) -> bool {
    let is_refusal = matches!(error.kind, ErrorKind::Statement | ErrorKind::Denied);
    let is_about_place = [READ_ONLY, IN_TRANSACTION, IN_XA_TRANSACTION]
        .iter()
        .any(|sqlstate| error.has_sqlstate(sqlstate));
    is_refusal && !is_syntax_error(error) && !is_about_place
}

fn real(reply: Reply) -> Answer {
    let origin = Origin::Real;
    Answer { reply, origin }
}

fn invented(reply: Reply) -> Answer {
    let origin = Origin::Invented;
    Answer { reply, origin }
}
