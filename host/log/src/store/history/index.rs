//! The SQL that finds the history's index, and prepares a session to build it.

use std::time::Duration;

use crate::Backend;
use crate::history::index::IndexState;
use crate::schema::RUN_INDEX;

pub(super) const BUILD_TIMEOUT: Duration = Duration::from_secs(3600);

/// The first key of the advisory lock on PostgreSQL. The second is the table.
const LOCK_CLASS: i32 = i32::from_be_bytes(*b"aedi");

/// A query for the words that [`state`] reads. In SQLite and InnoDB every index ends with the
/// primary key, so one on `plugin` alone will do.
pub(super) fn findings(backend: Backend) -> String {
    match backend {
        Backend::Sqlite => {
            "SELECT 'usable' FROM pragma_index_list('aedile_run') i WHERE NOT i.partial \
             AND 2 = (SELECT COUNT(*) FROM pragma_index_xinfo(i.name) c \
               WHERE (c.seqno = 0 AND c.name = 'plugin' AND c.coll = 'BINARY') \
               OR (c.seqno = 1 AND (c.name = 'id' OR c.cid = -1))) \
             AND i.name IN (SELECT name FROM sqlite_master)"
                .to_owned()
        }
        Backend::Mariadb => "SELECT 'usable' FROM information_schema.statistics \
             WHERE table_schema = DATABASE() AND table_name = 'aedile_run' \
             AND index_type = 'BTREE' AND seq_in_index <= 2 GROUP BY index_name \
             HAVING GROUP_CONCAT(column_name ORDER BY seq_in_index) IN ('plugin', 'plugin,id')"
            .to_owned(),
        Backend::Postgres => format!(
            "SELECT 'usable'::text FROM pg_index i \
               JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[0] \
               JOIN pg_attribute b ON b.attrelid = i.indrelid AND b.attnum = i.indkey[1] \
               JOIN pg_opclass c ON c.oid = i.indclass[0] JOIN pg_am m ON m.oid = c.opcmethod \
             WHERE i.indrelid = to_regclass('aedile_run') AND i.indisvalid AND i.indpred IS NULL \
               AND a.attname = 'plugin' AND b.attname = 'id' AND m.amname = 'btree' \
               AND c.opcdefault AND i.indcollation[0] = a.attcollation \
             UNION ALL SELECT 'building' FROM pg_stat_progress_create_index p \
               JOIN pg_locks l ON l.pid = p.pid \
             WHERE p.datname = current_database() AND l.relation = to_regclass('aedile_run') \
             UNION ALL SELECT 'invalid' FROM pg_index WHERE indrelid = to_regclass('aedile_run') \
               AND indexrelid = to_regclass('{}') AND NOT indisvalid",
            RUN_INDEX.name
        ),
    }
}

/// The best of the findings. An index is also invalid while it is being built.
pub(super) fn state(findings: &[String]) -> IndexState {
    [
        ("usable", IndexState::Usable),
        ("building", IndexState::Building),
        ("invalid", IndexState::Invalid),
    ]
    .into_iter()
    .find(|(word, _)| findings.iter().any(|found| found == word))
    .map_or(IndexState::Missing, |(_, state)| state)
}

/// Prepares a dedicated session for the build. Returns a row unless another client came first.
pub(super) fn claim(backend: Backend) -> String {
    let seconds = BUILD_TIMEOUT.as_secs();
    match backend {
        Backend::Sqlite => "SELECT 1".to_owned(),
        // Writers queue behind a build that waits for its lock, so it must give up before they do.
        Backend::Mariadb => format!(
            "SET SESSION lock_wait_timeout = 1 /*M!100300 , max_statement_time = {seconds} */; SELECT 1"
        ),
        // The build waits for older transactions without blocking anyone. Two builds deadlock.
        Backend::Postgres => format!(
            "SET lock_timeout = 0; SET statement_timeout = '{seconds}s'; \
             SELECT 1 WHERE pg_try_advisory_lock({LOCK_CLASS}, 'aedile_run'::regclass::oid::int)"
        ),
    }
}
