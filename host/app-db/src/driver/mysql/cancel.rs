//! Ends a session or its statement from a second connection.
//!
//! Behind a load balancer or after a restart, the session's id could be another client's. So the second
//! connection looks for a mark of the session first.

use aedile_connect::MysqlServer;
use sqlx::mysql::MySqlConnection;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _};

/// What distinguishes a row of the process list from those of other servers and of earlier sessions.
const FINGERPRINT: &str = "HEX(CONCAT_WS('/', @@hostname, @@port, id, user, host))";

const PROCESSES: &str = "information_schema.processlist";

/// A query for the id of one session, which yields none where that session is not.
#[derive(Clone)]
pub(super) struct Mark(String);

impl Mark {
    /// The lock of this quoted name, which the session must take.
    pub(super) fn of_lock(token: &str) -> Self {
        Self(format!("SELECT IS_USED_LOCK({token})"))
    }

    /// For a server without named locks, such as Percona XtraDB Cluster.
    pub(super) async fn of_process(connection: &mut MySqlConnection) -> Result<Self, sqlx::Error> {
        let own = format!("SELECT {FINGERPRINT} FROM {PROCESSES} WHERE id = CONNECTION_ID()");
        let own = connection.fetch_one(AssertSqlSafe(own)).await?;
        let digits = own
            .try_get_unchecked::<&str, _>(0)?
            .replace(|c: char| !c.is_ascii_hexdigit(), "");
        Ok(Self(format!(
            "SELECT id FROM {PROCESSES} WHERE {FINGERPRINT} = '{digits}'"
        )))
    }
}

#[derive(Clone)]
pub(super) struct Canceller {
    server: MysqlServer,
    /// Without one, only the server's own limits end a statement.
    mark: Option<Mark>,
}

impl Canceller {
    pub(super) fn new(server: MysqlServer, mark: Option<Mark>) -> Self {
        Self { server, mark }
    }

    /// Kills the session's `CONNECTION` or its `QUERY`.
    pub(super) async fn kill(&self, what: &str) -> Result<(), sqlx::Error> {
        let Some(Mark(query)) = &self.mark else {
            return Ok(());
        };
        let mut other = self.server.connect().await?;
        for session in other.fetch_all(AssertSqlSafe(query.as_str())).await? {
            if let Some(id) = session.try_get_unchecked::<Option<u64>, _>(0)? {
                other
                    .execute(AssertSqlSafe(format!("KILL {what} {id}")))
                    .await?;
            }
        }
        other.close().await
    }
}
