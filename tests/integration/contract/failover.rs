//! Another server takes over while the old one goes on, as one that takes no writes. The
//! address leads to it from then on, as a name does that DNS gives to another: whoever is
//! connected stays where he is.
#![allow(clippy::unwrap_used, reason = "a test ends with what went wrong")]

use aedile_lease::Leadership;
use aedile_log::{Answer, LogOptions};
use aedile_tests_support::databases::{Cluster, Kind, Raw};
use aedile_tests_support::for_each_server;
use aedile_tests_support::leases::{Node, options, shared_row};
use aedile_tests_support::logs::{open, propose, put, register, until};
use aedile_tests_support::proxy::Proxy;

for_each_server!(
    switchover_without_disconnects_is_followed,
    reconnecting_client_finds_the_new_primary,
);

const HOST: &str = "127.0.0.1";

/// A server of our own with a database, and a plain connection to it.
async fn server(kind: Kind) -> (Cluster, Raw) {
    let cluster = match kind {
        Kind::Mariadb => Cluster::mariadb().await,
        Kind::Postgres | Kind::Sqlite => Cluster::start().await,
    };
    let cluster = cluster.unwrap();
    let mut raw = Raw::connect(&cluster.maintenance_url()).await.unwrap();
    raw.run("CREATE DATABASE meta").await.unwrap();
    if kind == Kind::Mariadb {
        // The server's own user writes whatever it is set to.
        raw.run("CREATE USER app IDENTIFIED BY 'app'; GRANT ALL ON meta.* TO app")
            .await
            .unwrap();
    }
    let raw = Raw::connect(&cluster.url("meta")).await.unwrap();
    (cluster, raw)
}

async fn take_no_writes(kind: Kind, server: &Cluster, raw: &mut Raw) {
    let statements: &[&str] = match kind {
        Kind::Mariadb => &["SET GLOBAL read_only = ON"],
        Kind::Postgres | Kind::Sqlite => &[
            "ALTER SYSTEM SET default_transaction_read_only = on",
            "SELECT pg_reload_conf()",
        ],
    };
    for statement in statements {
        raw.run(statement).await.unwrap();
    }
    if kind == Kind::Postgres {
        // The reload is asynchronous. The server signals its existing sessions before it starts
        // one with the new setting.
        until("the server reloads its settings", async || {
            let mut session = Raw::connect(&server.url("meta")).await.unwrap();
            let setting = "SELECT current_setting('default_transaction_read_only')";
            (session.texts(setting).await.unwrap() == ["on"]).then_some(())
        })
        .await;
    }
}

/// Copy log and lease, as replication does.
async fn copy(from: &mut Raw, to: &mut Raw) {
    for (index, payload) in from.rows_after(0).await.unwrap() {
        assert!(to.append(index, &payload).await.unwrap());
    }
    let row = shared_row(from).await.unwrap();
    to.run(&format!(
        "UPDATE meta_lease SET holder = '{}', epoch = {}, expires_at_ms = {}",
        row.holder, row.epoch, row.expires_at_ms
    ))
    .await
    .unwrap();
}

async fn taken_over(kind: Kind, cut: bool) {
    let (old, mut old_raw) = server(kind).await;
    let (new, mut new_raw) = server(kind).await;
    let proxy = Proxy::start(HOST.to_owned(), old.port()).await.unwrap();
    let through = |server: &Cluster, port: u16| {
        let url = server.url("meta").replace("root@", "app:app@");
        url.replace(&server.port().to_string(), &port.to_string())
    };
    // What a replica has besides the rows.
    let successor = through(&new, new.port());
    let tables = open(&successor, LogOptions::default()).await.unwrap();
    tables.close().await;

    let url = through(&old, proxy.port());
    let log = open(&url, LogOptions::default()).await.unwrap();
    propose(&log, register()).await;
    let mut node = Node::start(options(&url, "a"));
    node.term().await;

    take_no_writes(kind, &old, &mut old_raw).await;
    copy(&mut old_raw, &mut new_raw).await;
    let last = old_raw.last().await.unwrap();
    if cut {
        proxy.shut();
        proxy.open();
        let wrong = |now: &Leadership| matches!(now, Leadership::WrongRole { .. });
        node.until("wrong role", wrong).await;
        assert!(log.propose(vec![put("/early", "x")]).await.is_err());
    }
    proxy.lead_to(HOST, new.port());

    until("an append lands on the new server", async || {
        let answers = log.propose(vec![put("/late", "x")]).await.ok()?;
        (answers != [Answer::Unknown]).then_some(())
    })
    .await;
    assert!(new_raw.last().await.unwrap() > last);
    assert_eq!(old_raw.last().await.unwrap(), last);
    // In the same term, if that was in time.
    let copied = shared_row(&mut old_raw).await.unwrap();
    until("the lease is held on the new server", async || {
        let row = shared_row(&mut new_raw).await.unwrap();
        (row.expires_at_ms > copied.expires_at_ms).then_some(())
    })
    .await;
    node.term().await;
    node.stop().await;
    log.close().await;
}

async fn switchover_without_disconnects_is_followed(kind: Kind) {
    taken_over(kind, false).await;
}

async fn reconnecting_client_finds_the_new_primary(kind: Kind) {
    taken_over(kind, true).await;
}
