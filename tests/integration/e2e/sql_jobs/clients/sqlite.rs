//! Beside `sqlite3`.

use super::Outcome::{Clean, Error};
use super::{Case, Client, Target, compare, one_by_one, together};

const SCHEMA: &str = "
    PRAGMA journal_mode = WAL;
    CREATE TABLE orders (id INTEGER PRIMARY KEY, placed TEXT);
    INSERT INTO orders VALUES (1, '2001-01-01'), (2, '2999-01-01');
    CREATE TABLE items (id INTEGER REFERENCES orders ON DELETE CASCADE, n INT CHECK (n > 0));
    INSERT INTO items VALUES (2, 1)";

const FAILURE_AS_ROWS: &str = "A failure that is reported as";

fn cases() -> Vec<Case> {
    vec![
        together(&["DELETE FROM orders WHERE placed < datetime('now', '-30 days');"]),
        together(&[
            "CREATE TABLE copy AS SELECT * FROM orders",
            "INSERT INTO copy SELECT id, changes() FROM items",
        ])
        .except("`changes()`", Clean),
        together(&[
            "DELETE FROM items WHERE n < 0",
            "INSERT INTO orders VALUES (3, changes())",
        ]),
        together(&["DELETE FROM items", "INSERT INTO items VALUES (2, 0)"]).gives(Error),
        together(&["UPDATE items SET n = floor(sqrt(n + 9))"]),
        together(&["DELETE FROM items LIMIT 1"]).except("`DELETE … LIMIT`", Error),
        together(&["PRAGMA integrity_check", "PRAGMA foreign_key_check"]),
        one_by_one(&[
            "VACUUM",
            "REINDEX",
            "PRAGMA incremental_vacuum",
            "PRAGMA wal_checkpoint(TRUNCATE)",
        ]),
        one_by_one(&["PRAGMA foreign_keys = OFF", "DELETE FROM orders"]),
        together(&["DELETE FROM orders"]).except("Foreign keys", Clean),
        together(&["DELETE FROM items WHERE \"text\" = 'text'"]).except("Double quotes", Error),
        together(&["DELETE FROM items; DELETE FROM orders"])
            .except("Several statements in one string", Error),
        one_by_one(&["PRAGMA journal_mode = DELETE"]).except("Other files", Error),
        one_by_one(&["PRAGMA integrity_check"])
            .after("PRAGMA ignore_check_constraints = ON; INSERT INTO items VALUES (2, 0)")
            .except(FAILURE_AS_ROWS, Error),
        one_by_one(&["PRAGMA foreign_key_check"])
            .after("INSERT INTO items VALUES (9, 1)")
            .except(FAILURE_AS_ROWS, Error),
        one_by_one(&["DELETE FROM items", "PRAGMA wal_checkpoint(TRUNCATE)"])
            .beside("SELECT * FROM items")
            .except(FAILURE_AS_ROWS, Error),
    ]
}

#[tokio::test]
#[ignore = "needs sqlite3"]
async fn a_job_does_what_sqlite3_does() {
    let directory = tempfile::tempdir().unwrap();
    let prepare = |(number, case): (usize, Case)| {
        let targets = ["hand", "job"].map(|user| {
            let url = format!("sqlite:{}/{user}{number}.db", directory.path().display());
            Client::Sqlite3.ask(&url, &[SCHEMA, case.setup]);
            Target {
                admin: url.clone(),
                url,
            }
        });
        (case, targets)
    };
    let pairs: Vec<_> = cases().into_iter().enumerate().map(prepare).collect();
    compare(Client::Sqlite3, &pairs).await;
}
