//! The baseline: the statements of `ledger.c` and of the host's `keys.rs`, sent by a driver.

use aedile_tests_support::databases::Kind;
use aedile_tests_support::ledger::MEMO;
use rusqlite::params;
use sqlx::{Connection as _, MySqlConnection, PgConnection, query};

/// A cluster's id and a plugin's name.
const OWNER: &str = "0123456789abcdef0123456789abcdef/ledger.bench";

struct Statements {
    claim: &'static str,
    update: &'static str,
    insert: &'static str,
    store: &'static str,
}

const POSTGRES: Statements = Statements {
    claim: "INSERT INTO aedile_transaction_key (id, owner, run_id, created_at) \
            VALUES ($1, $2, $3, date_part('epoch', now())::bigint) ON CONFLICT DO NOTHING",
    update: "UPDATE account SET balance = balance + $1 WHERE id = 1",
    insert: "INSERT INTO entry VALUES ($1, $2, $3)",
    store: "UPDATE aedile_transaction_key SET result = $1 WHERE id = $2",
};

const MARIADB: Statements = Statements {
    claim: "INSERT INTO aedile_transaction_key (id, owner, run_id, created_at) \
            VALUES (?, ?, ?, UNIX_TIMESTAMP())",
    update: "UPDATE account SET balance = balance + ? WHERE id = 1",
    insert: "INSERT INTO entry VALUES (?, ?, ?)",
    store: "UPDATE aedile_transaction_key SET result = ? WHERE id = ?",
};

const SQLITE: Statements = Statements {
    claim: "INSERT INTO aedile_transaction_key (id, owner, run_id, created_at) \
            VALUES (?, ?, ?, unixepoch()) ON CONFLICT DO NOTHING",
    ..MARIADB
};

/// Connects, commits a run's transactions and disconnects. It blocks.
pub(super) fn post(kind: Kind, url: &str, run: &str, steps: i64) -> anyhow::Result<()> {
    // With one thread, no reply has to wake another.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    macro_rules! with_sqlx {
        ($connection:ty, $sql:expr) => {
            runtime.block_on(async {
                let mut connection = <$connection>::connect(url).await?;
                for step in 1..=steps {
                    let (key, result) = (format!("{OWNER}/{run}/{step}"), step.to_le_bytes());
                    let mut transaction = connection.begin().await?;
                    for statement in [
                        query($sql.claim).bind(&key).bind(OWNER).bind(run),
                        query($sql.update).bind(step),
                        query($sql.insert).bind(step).bind(run).bind(MEMO),
                        query($sql.store).bind(&result[..]).bind(&key),
                    ] {
                        statement.execute(&mut *transaction).await?;
                    }
                    transaction.commit().await?;
                }
                Ok(connection.close().await?)
            })
        };
    }
    match kind {
        Kind::Postgres => with_sqlx!(PgConnection, POSTGRES),
        Kind::Mariadb => with_sqlx!(MySqlConnection, MARIADB),
        Kind::Sqlite => with_rusqlite(url.trim_start_matches("sqlite:"), run, steps),
    }
}

fn with_rusqlite(path: &str, run: &str, steps: i64) -> anyhow::Result<()> {
    let connection = rusqlite::Connection::open(path)?;
    for step in 1..=steps {
        let (key, result) = (format!("{OWNER}/{run}/{step}"), step.to_le_bytes());
        for (statement, parameters) in [
            ("BEGIN IMMEDIATE", params![]),
            (SQLITE.claim, params![key, OWNER, run]),
            (SQLITE.update, params![step]),
            (SQLITE.insert, params![step, run, MEMO]),
            (SQLITE.store, params![result, key]),
            ("COMMIT", params![]),
        ] {
            connection.prepare_cached(statement)?.execute(parameters)?;
        }
    }
    Ok(())
}
