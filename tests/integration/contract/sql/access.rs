//! Plugins cannot reach the cluster's metadata.

use aedile_app_db::Trust;
use aedile_tests_support::for_each_server;

use super::*;

for_each_server!(a_login_that_can_write_the_metadata_needs_trust);

async fn connect(metadata: &App, url: &str, trust: Trust) -> Result<Rows, Error> {
    let metadata = Metadata::at(metadata.database.url().parse().unwrap());
    Tick::on(entry_beside(metadata, url, |options| options.trust = trust))
        .query("SELECT 1")
        .await
}

async fn a_login_that_can_write_the_metadata_needs_trust(kind: Kind) {
    let (mut shared, other) = (App::new(kind).await, App::new(kind).await);
    shared
        .run("CREATE TABLE meta_log (payload INT); CREATE TABLE meta_snapshot (payload INT)")
        .await;
    shared.tick().add_once("key").await.unwrap();
    let mut administrators = vec![shared.database.url(), other.database.url()];
    let truncate = if kind == Kind::Postgres {
        "TRUNCATE ON meta_log"
    } else {
        "DROP ON meta_log"
    };
    for grant in [
        "INSERT ON meta_log",
        "DELETE ON meta_snapshot",
        "UPDATE (payload) ON meta_log",
        truncate,
    ] {
        administrators.push(shared.database.role(&[grant]).await.unwrap());
    }
    for url in administrators {
        let refusal = fails(
            connect(&shared, &url, Trust::Restricted).await,
            ErrorKind::Denied,
        );
        assert!(refusal.message.contains("GRANT"), "{refusal}");
        connect(&shared, &url, Trust::Trusted).await.unwrap();
    }
    let narrow = [
        "ALL ON account",
        "ALL ON aedile_transaction_key",
        "SELECT ON meta_log",
    ];
    for url in [
        shared.database.role(&narrow).await,
        other.database.role(&narrow[..1]).await,
    ] {
        connect(&shared, &url.unwrap(), Trust::Restricted)
            .await
            .unwrap();
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn another_servers_superuser_is_accepted() {
    let shared = databases::Server::shared(Kind::Postgres).await.unwrap();
    let metadata = Metadata::at(shared.url("postgres").parse().unwrap());
    let other = databases::Cluster::start().await.unwrap();
    let database = entry_beside(metadata, &other.url("postgres"), |_| {});
    assert_eq!(database.check(&clock()).await.unwrap().keys, Ok(()));
}

#[tokio::test]
async fn the_metadata_file_is_refused_under_any_name() {
    let app = App::new(Kind::Sqlite).await;
    let own = app.database.path().unwrap();
    let [symbolic, hard, copy, index] =
        ["a", "b", "c", "db-shm"].map(|name| own.with_extension(name));
    std::os::unix::fs::symlink(&own, &symbolic).unwrap();
    std::fs::hard_link(&own, &hard).unwrap();
    aedile_app_db::copy_sqlite(&own, &copy).await.unwrap();
    for path in [own, symbolic, hard, index] {
        fails(
            connect(&app, &format!("sqlite:{}", path.display()), Trust::Trusted).await,
            ErrorKind::Denied,
        );
    }
    connect(
        &app,
        &format!("sqlite:{}", copy.display()),
        Trust::Restricted,
    )
    .await
    .unwrap();
}
