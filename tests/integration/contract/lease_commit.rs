//! A change of the row that is answered and then not committed.

use aedile_lease::Leadership;
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::for_each_database;
use aedile_tests_support::leases::{Node, named, row};

// MariaDB looks at every rule in the statement, and none is left for the commit.
for_each_database!(@one sqlite, Sqlite, cfg(test), uncommitted_acquisition_grants_no_lease);
for_each_database!(@one postgres, Postgres, ignore = "needs PostgreSQL", uncommitted_acquisition_grants_no_lease);

/// The lease's table, with a rule that is looked at when a change is committed:
/// what makes a commit fail in earnest is a disk that is full.
const TABLES: &str = "\
    CREATE TABLE known (name TEXT NOT NULL PRIMARY KEY); \
    INSERT INTO known VALUES (''); \
    CREATE TABLE aedile_lease (name TEXT NOT NULL PRIMARY KEY, \
      holder TEXT NOT NULL REFERENCES known (name) DEFERRABLE INITIALLY DEFERRED, \
      epoch BIGINT NOT NULL, expires_at_ms BIGINT NOT NULL)";

async fn uncommitted_acquisition_grants_no_lease(kind: Kind) {
    let database = Database::create(kind).await.expect("a database");
    let mut raw = database.raw().await.expect("a connection");
    raw.run(TABLES).await.expect("tables");
    let mut node = Node::start(named(&database.url(), "n", "job"));
    // Whichever comes first: it holds, or it is told.
    let now = node
        .until("answer", |now| match now {
            Leadership::Unreachable { error, .. } => error.to_lowercase().contains("foreign key"),
            now => now.holding().is_some(),
        })
        .await;
    assert!(now.holding().is_none(), "it holds what nobody wrote down");
    let from = "aedile_lease WHERE name = 'job'";
    let before = row(&mut raw, from).await.expect("a row");
    assert_eq!((before.holder.as_str(), before.epoch), ("", 0));

    let holder = node.keeper().holder().to_owned();
    let known = format!("INSERT INTO known VALUES ('{holder}')");
    raw.run(&known).await.expect("a name");
    let (term, _) = node.term().await;
    let now = row(&mut raw, from).await.expect("a row");
    assert_eq!((now.holder, now.epoch), (holder, 1));
    assert_eq!(term.epoch, 1);
    node.stop().await;
}
