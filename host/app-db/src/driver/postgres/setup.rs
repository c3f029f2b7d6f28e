//! Learns what a new session's login has set, and adds the host's settings.

use std::time::Duration;

use aedile_connect::{Literal, Syntax};

use super::client::{Client, Reuse};
use crate::driver::{KEY_TABLE, OWN_RESULT_BYTES, Server};
use crate::limits::{Limits, unless_zero};
use crate::{Dialect, Error, Options, PoolMode, Rows};

const STATEMENT_TIMEOUT: &str = "statement_timeout";
const LOCK_TIMEOUT: &str = "lock_timeout";
const IDLE_TIMEOUT: &str = "idle_in_transaction_session_timeout";

/// These two stop the statement of a client that has died or no longer reads.
const CHECK_INTERVAL: &str = "client_connection_check_interval";
const SEND_TIMEOUT: &str = "tcp_user_timeout";
const CHECK_INTERVAL_MS: u128 = 250;

/// What would make a new session differ from this one, or be refused.
const LOGIN_STATE: &str = "(SELECT (rolcanlogin, rolvaliduntil < now(), datallowconn, \
      has_database_privilege(r.oid, d.oid, 'CONNECT'), pg_conf_load_time(), \
      ARRAY(SELECT s::text FROM pg_catalog.pg_db_role_setting s \
        WHERE setrole IN (0, r.oid) AND setdatabase IN (0, d.oid) ORDER BY 1))::text \
    FROM pg_catalog.pg_roles r, pg_catalog.pg_database d \
    WHERE rolname = session_user AND datname = current_database()) AS login_state";

/// What a reset may not restore. A session that has had temporary tables cannot set `temp_buffers`.
const SESSION_STATE: &str = "SELECT (current_user, pg_my_temp_schema())::text";

/// How long the server connection is this client's.
pub(super) enum Tenure {
    Session,
    /// A pooler passes it on afterwards, so each transaction starts with these `SET LOCAL`s.
    Transaction(Vec<String>, SearchPath),
}

/// Whose search path a transaction has. Outside one, a pooler's connection has the login's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchPath {
    Login,
    Url,
}

/// The limits on lock waits, in milliseconds. Zero is none.
#[derive(Clone, Copy)]
pub(super) struct LockTimeouts {
    pub(super) usual: u128,
    /// For a statement that blocks nobody while it waits.
    pub(super) concurrent: u128,
}

/// A session that is ready for a plugin.
pub(super) struct Setup {
    pub(super) server: Server,
    pub(super) tenure: Tenure,
    pub(super) lock_timeouts: LockTimeouts,
    pub(super) is_read_only: bool,
    /// A session may serve another tick while this stays the same. A pooler's has none.
    pub(super) signature: Option<String>,
}

/// Applies the settings to a session with these facts, from [`describe_fully`].
pub(super) async fn set_up(
    client: &mut Client,
    facts: &Rows,
    search_path: Option<&str>,
    options: &Options,
    statement_limit: Duration,
) -> Result<Setup, Error> {
    let fact = |name| facts.named_text(name).unwrap_or_default();
    let login = |setting| unless_zero(fact(setting).parse().unwrap_or(0));
    let mut limits = Limits::new(options, statement_limit);
    let [statement, lock, idle] = [
        limits.statement(STATEMENT_TIMEOUT, login(STATEMENT_TIMEOUT)),
        limits.lock(LOCK_TIMEOUT, login(LOCK_TIMEOUT)),
        limits.idle(IDLE_TIMEOUT, login(IDLE_TIMEOUT)),
    ]
    .map(milliseconds);
    let mut assignments = vec![
        format!("{STATEMENT_TIMEOUT} = {statement}"),
        format!("{LOCK_TIMEOUT} = {lock}"),
        format!("{IDLE_TIMEOUT} = {idle}"),
        // Unlike a startup parameter, this keeps the login's order of day and month.
        "DateStyle = ISO".to_owned(),
        // Only a warning shows that `VACUUM` has skipped a table.
        "client_min_messages = warning".to_owned(),
        "bytea_output = hex".to_owned(),
        "extra_float_digits = 3".to_owned(),
    ];
    for (name, value) in [(CHECK_INTERVAL, CHECK_INTERVAL_MS), (SEND_TIMEOUT, idle)] {
        assignments.extend(facts.named_text(name).map(|_| format!("{name} = {value}")));
    }

    let is_direct = fact("process") == client.process_id().to_string();
    let is_local = !is_direct && options.pool_mode == PoolMode::Transaction;
    let set = if is_local { "SET LOCAL" } else { "SET" };
    let mut settings: Vec<_> = (assignments.iter())
        .map(|assignment| format!("{set} {assignment}"))
        .collect();
    // `SET` would take a quoted list for a single name.
    let path = search_path.map(|path| Syntax::Postgres.encode(Literal::Text(path)));
    settings
        .extend(path.map(|path| format!("SELECT set_config('search_path', {path}, {is_local})")));
    let mut signature = None;
    let tenure = if is_local {
        let differs = search_path.is_some()
            && describe(client, None, &[]).await?.named_text("schemas") != Some(fact("schemas"));
        let owner = if differs {
            SearchPath::Url
        } else {
            SearchPath::Login
        };
        Tenure::Transaction(settings, owner)
    } else {
        for setting in &settings {
            client.queue(setting, &[], Reuse::No)?;
        }
        if let Some(login) = facts.named_text("login_state").filter(|_| is_direct) {
            let session = client.ask(SESSION_STATE, &[]).await?;
            signature = session.text(0).map(|session| format!("{login}{session}"));
        } else {
            client.send(OWN_RESULT_BYTES).await?;
        }
        Tenure::Session
    };
    let concurrent = options
        .chosen_lock_timeout()
        .filter(|_| !is_local)
        .or(login(LOCK_TIMEOUT));
    Ok(Setup {
        server: Server {
            dialect: Dialect::Postgres,
            version: fact("version").to_owned(),
            login: fact("login").to_owned(),
            key_table: format!("{}.{KEY_TABLE}", fact("key_schema")),
            replaced_limits: limits.replaced,
        },
        tenure,
        lock_timeouts: LockTimeouts {
            usual: lock,
            concurrent: concurrent.map_or(0, milliseconds),
        },
        is_read_only: fact("read_only") == "on",
        signature,
    })
}

fn milliseconds(time: Duration) -> u128 {
    time.as_millis().clamp(1, i32::MAX as u128)
}

/// Describes the session with all the facts that the server's version, operating system and
/// privileges allow. That usually takes one round trip.
pub(super) async fn describe_fully(
    client: &mut Client,
    search_path: Option<&str>,
) -> Result<Rows, Error> {
    let trial = |name: &str, value: u128| {
        format!(
            "(SELECT set_config('{name}', '{value}', true) \
              WHERE current_setting('{name}', true) IS NOT NULL) AS {name}"
        )
    };
    let mut optional = vec![
        trial(CHECK_INTERVAL, CHECK_INTERVAL_MS),
        trial(SEND_TIMEOUT, 10_000),
        LOGIN_STATE.to_owned(),
    ];
    match describe(client, search_path, &optional).await {
        Err(error) if !error.kind.is_temporary() => {}
        facts => return facts,
    }
    for column in std::mem::take(&mut optional) {
        match client.ask(&format!("SELECT {column}"), &[]).await {
            Ok(_) => optional.push(column),
            Err(error) if error.kind.is_temporary() => return Err(error),
            Err(_) => {}
        }
    }
    describe(client, search_path, &optional).await
}

/// One row of facts about the session, as text, with these further columns.
async fn describe(
    client: &mut Client,
    search_path: Option<&str>,
    further: &[String],
) -> Result<Rows, Error> {
    let limits = [STATEMENT_TIMEOUT, LOCK_TIMEOUT, IDLE_TIMEOUT].map(|name| {
        format!(
            "(date_part('epoch', current_setting('{name}')::interval) * 1000)::bigint::text {name}"
        )
    });
    let facts = format!(
        "SELECT pg_backend_pid()::text process, current_setting('server_version') AS version, \
         quote_ident(current_user) login, current_schemas(false)::text AS schemas, \
         current_setting('transaction_read_only') read_only, \
         quote_ident(coalesce((SELECT nspname FROM pg_namespace n \
           JOIN pg_class c ON relnamespace = n.oid WHERE c.oid = to_regclass($1)), \
           current_schema(), 'public')) key_schema, {}",
        [&limits, further].concat().join(", ")
    );
    if let Some(path) = search_path {
        let set = "SELECT set_config('search_path', $1, true)";
        client.queue(set, &[path.into()], Reuse::No)?;
    }
    client.ask(&facts, &[KEY_TABLE.into()]).await
}
