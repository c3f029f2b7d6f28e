//! An application's PostgreSQL server, with a table of keys and a table of charges.
//!
//! It knows the host's statements on keys, [`CHARGE`], `pg_sleep` and those of `effects`. A transaction
//! locks its key until it ends. That of a dead client ends only after its statement and the idle timeout.

use std::collections::BTreeMap;
use std::mem;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use aedile_app_db::simulation::{Connector, Failure, Request, Transport};
use aedile_app_db::{KEY_TABLE, Rows, Statement, Value};
use aedile_clock::SharedClock;
use async_trait::async_trait;

use crate::effects::{Fate, INSERT, SLOW};
use crate::world::{Nanos, Port, Server, Shared, World, nanos};

/// The statement that a job must apply once for each run.
pub(crate) const CHARGE: &str = "UPDATE account SET charges = charges + 1";

/// The defaults in the manual.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the reply to a stalled commit takes.
const STALL: Duration = Duration::from_secs(60);

/// A run that has claimed its key.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    key: String,
    result: Value,
    pub(crate) job: String,
    pub(crate) run_id: String,
    pub(crate) at: Nanos,
}

/// What has been committed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Data {
    keys: BTreeMap<String, Claim>,
    pub(crate) charges: Vec<Claim>,
}

/// When the server goes down during the next commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    BeforeCommit,
    BeforeReply,
}

#[derive(Debug)]
struct Session {
    /// Its client's machine, and the number of the process there.
    process: (usize, u64),
    claim: Option<Claim>,
    has_charged: bool,
    /// A statement of `effects` that has not committed.
    pending: Option<Statement>,
    busy_until: Nanos,
}

#[derive(Debug, Default)]
pub(crate) struct Application {
    pub(crate) data: Data,
    /// Every claim, committed or not, oldest first.
    pub(crate) claims: Vec<Claim>,
    /// The most connections that one process has had at once.
    pub(crate) most_connections: usize,
    /// How many claims have found their key locked.
    pub(crate) conflicts: u64,
    pub(crate) next_outage: Option<Outage>,
    pub(crate) stalls_next_commit: bool,
    /// The charges without a key. `None` while every job must have one.
    pub(crate) keyless_charges: Option<u64>,
    pub(crate) is_down: bool,
    /// Whether [`CHARGE`] fails.
    pub(crate) lacks_table: bool,
    sessions: BTreeMap<u64, Session>,
    connections: u64,
}

/// What a connection does before it returns.
enum Reply {
    Rows(Rows),
    Sleep(Duration),
    Locked,
}

impl Reply {
    fn changed(changed: u64) -> Self {
        let rows = Rows {
            changed,
            ..Rows::default()
        };
        Self::Rows(rows)
    }
}

impl Application {
    fn connect(&mut self, process: (usize, u64), now: Nanos) -> u64 {
        self.connections += 1;
        let session = Session {
            process,
            claim: None,
            has_charged: false,
            pending: None,
            busy_until: now,
        };
        self.sessions.insert(self.connections, session);
        let own = self.sessions.values();
        let own = own.filter(|session| session.process == process).count();
        self.most_connections = self.most_connections.max(own);
        self.connections
    }

    fn serve(&mut self, id: u64, request: &Request, now: Nanos) -> Result<Reply, Failure> {
        self.sessions
            .retain(|_, session| !self.is_down && now < session.busy_until + nanos(IDLE_TIMEOUT));
        let mut session = self.sessions.remove(&id).ok_or(Failure::Disconnected)?;
        session.busy_until = now;
        let reply = match request {
            Request::Close => return Ok(Reply::changed(0)),
            Request::Run(statement) => self.run(&mut session, statement, now),
            Request::Commit => Ok(self.commit(&mut session)?),
            Request::Rollback => {
                (session.claim, session.has_charged, session.pending) = (None, false, None);
                Ok(Reply::changed(0))
            }
        };
        self.sessions.insert(id, session);
        reply
    }

    fn take_pending(&mut self, id: u64) -> Option<Statement> {
        self.sessions.get_mut(&id)?.pending.take()
    }

    /// The reply to the commit of such a statement.
    fn answer(&mut self, id: u64, fate: Fate, now: Nanos) -> Result<Reply, Failure> {
        if let Some(session) = self.sessions.get_mut(&id) {
            session.busy_until = now + nanos(SLOW);
        }
        match fate {
            Fate::Succeeds => Ok(Reply::changed(1)),
            Fate::IsSlow => Ok(Reply::Sleep(SLOW)),
            Fate::IsDeclined => Err(Failure::Sqlstate("55P03")),
            Fate::IsLost | Fate::LosesReply | Fate::TimesOut => Err(Failure::Disconnected),
        }
    }

    fn commit(&mut self, session: &mut Session) -> Result<Reply, Failure> {
        let Some(claim) = session.claim.take() else {
            if mem::take(&mut session.has_charged) {
                let charges = self.keyless_charges.as_mut();
                *charges.expect("W4: a run has committed without its key") += 1;
            }
            return Ok(Reply::changed(0));
        };
        let outage = self.next_outage.take();
        if outage != Some(Outage::BeforeCommit) {
            self.data.keys.insert(claim.key.clone(), claim.clone());
            self.data
                .charges
                .extend(session.has_charged.then_some(claim));
        }
        session.has_charged = false;
        self.is_down = outage.is_some();
        match outage {
            Some(_) => Err(Failure::Disconnected),
            None if mem::take(&mut self.stalls_next_commit) => Ok(Reply::Sleep(STALL)),
            None => Ok(Reply::changed(0)),
        }
    }

    fn run(
        &mut self,
        session: &mut Session,
        statement: &Statement,
        now: Nanos,
    ) -> Result<Reply, Failure> {
        let text = statement.text.as_str();
        if let Some(seconds) = text.strip_prefix("SELECT pg_sleep(") {
            let seconds = seconds.trim_end_matches(')').parse().expect("a number");
            let length = Duration::from_secs(seconds);
            session.busy_until = now + nanos(length);
            return Ok(Reply::Sleep(length));
        }
        // The job `sql` connects with the first, and looks for a write in progress with the second.
        if text == "SELECT 1" || text.contains("pg_stat_activity") {
            return Ok(Reply::changed(0));
        }
        // `check` asks which other roles can use the keys.
        if text.contains("pg_roles") {
            return Ok(Reply::changed(0));
        }
        if text.starts_with(INSERT) {
            session.pending = Some(statement.clone());
            return Ok(Reply::changed(1));
        }
        if text == CHARGE {
            if self.lacks_table {
                return Err(Failure::Sqlstate("42P01"));
            }
            session.has_charged = true;
            return Ok(Reply::changed(1));
        }
        assert!(text.contains(KEY_TABLE), "an unknown statement: {text}");
        Ok(match text.split(' ').next() {
            Some("INSERT") => self.claim(session, statement, now),
            Some("SELECT") => {
                let rows = Rows {
                    rows: match &statement.parameters[..] {
                        [Value::Text(key)] => vec![vec![self.data.keys[key].result.clone()]],
                        [Value::Text(_), Value::Text(run_id)] => (self.data.keys.values())
                            .filter(|claim| claim.run_id == *run_id)
                            .map(|claim| vec![Value::Text(claim.key.clone())])
                            .collect(),
                        _ => panic!("neither a key nor an owner and a run: {statement:?}"),
                    },
                    ..Rows::default()
                };
                Reply::Rows(rows)
            }
            Some("UPDATE") => {
                let claim = session.claim.as_mut().expect("a keyed transaction");
                claim.result = statement.parameters[0].clone();
                Reply::changed(1)
            }
            // No key expires.
            _ => Reply::changed(0),
        })
    }

    fn claim(&mut self, session: &mut Session, insert: &Statement, now: Nanos) -> Reply {
        let [Value::Text(key), Value::Text(owner), Value::Text(run_id)] = &insert.parameters[..]
        else {
            panic!("not a key, an owner and a run: {insert:?}");
        };
        let mut held = self.sessions.values().flat_map(|other| &other.claim);
        if held.any(|claim| claim.key == *key) {
            self.conflicts += 1;
            return Reply::Locked;
        }
        if self.data.keys.contains_key(key) {
            return Reply::changed(0);
        }
        let (_, job) = owner.rsplit_once('/').expect("a cluster and a job");
        let claim = Claim {
            key: key.clone(),
            result: Value::Null,
            job: job.to_owned(),
            run_id: run_id.clone(),
            at: now,
        };
        self.claims.push(claim.clone());
        session.claim = Some(claim);
        Reply::changed(1)
    }
}

struct Client {
    port: Port,
    clock: SharedClock,
    session: Option<u64>,
}

impl Client {
    async fn ask(&mut self, request: Request) -> Result<Reply, Failure> {
        let (machine, session) = (self.port.machine, self.session);
        let serve = move |world: &mut World| {
            let (process, now) = ((machine, world.machines[machine].starts), world.now);
            let id = session.unwrap_or_else(|| world.application.connect(process, now));
            let reply = world.application.serve(id, &request, now);
            if matches!(request, Request::Commit)
                && let Some(statement) = world.application.take_pending(id)
            {
                let fate = world.execute(&statement);
                return (id, world.application.answer(id, fate, now));
            }
            (id, reply)
        };
        let answer = self.port.ask(Server::Database, serve).await;
        let (id, reply) = answer.map_err(|_| Failure::Disconnected)?;
        self.session = Some(id);
        reply
    }
}

#[async_trait]
impl Transport for Client {
    async fn send(&mut self, request: Request) -> Result<Rows, Failure> {
        // A claim that finds a lock is repeated once, at the end of the timeout.
        for pause in [LOCK_TIMEOUT, Duration::ZERO] {
            match self.ask(request.clone()).await? {
                Reply::Rows(rows) => return Ok(rows),
                Reply::Sleep(length) => {
                    self.clock.sleep(length).await;
                    return Ok(Rows::default());
                }
                Reply::Locked => self.clock.sleep(pause).await,
            }
        }
        Err(Failure::Sqlstate("55P03"))
    }
}

/// Connects every process to the world's application.
pub(crate) fn connector(shared: Arc<Shared>) -> Connector {
    Rc::new(move |clock| {
        Box::new(Client {
            port: shared.caller(),
            clock: clock.clone(),
            session: None,
        })
    })
}
