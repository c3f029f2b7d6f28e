//! Lookups, rotation and reloads.

use std::time::Duration;

use aedile_app_db::{Budget, Call, Dialect, ErrorKind, PoolMode, Session, Statement, Trust};
use aedile_clock::SystemClock;

use super::*;

fn access(url: &str, settings: &[(&str, &str)]) -> DatabaseAccess {
    let mut entry = DatabaseEntry::new("app", url).unwrap();
    for (key, value) in [("plugins", "job")].iter().chain(settings) {
        entry = entry.with(key, value).unwrap();
    }
    DatabaseAccess::with_metadata_in_memory([entry])
}

#[test]
fn a_plugin_finds_only_the_databases_that_list_it() {
    let access = access("sqlite:app.db", &[("plugins", "job, sql.*")]);
    assert!(access.lookup("sql.daily", "app").is_some());
    assert!(access.lookup("job", "other").is_none());
    assert!(access.lookup("job.eu", "app").is_none());
    assert_eq!(access.names_for("job"), ["app"]);
    assert!(access.names_for("sql").is_empty());
}

#[test]
fn an_alias_has_the_address_of_a_database_that_the_plugin_cannot_open() {
    let entry = |(name, url, plugins): (&str, &str, &str)| {
        let entry = DatabaseEntry::new(name, url).unwrap();
        entry.with("plugins", plugins).unwrap()
    };
    let entries = [
        ("admin", "mysql://root:secret@db/shop", "other"),
        ("own", "mysql://jobs@db:3306/shop", "job"),
        ("port", "mysql://jobs@db:3307/shop", "job"),
        ("schema", "mysql://jobs@db/blog", "job"),
    ];
    let access = DatabaseAccess::with_metadata_in_memory(entries.map(entry));
    assert_eq!(access.aliases("job", "admin"), ["own"]);
    assert!(access.aliases("job", "own").is_empty());
    assert!(access.aliases("job", "unknown").is_empty());
}

#[test]
fn each_key_sets_its_option() {
    let settings = [
        ("trusted", "yes"),
        ("max-connections", "100"),
        ("lock-timeout", "1ms"),
        ("idle-transaction-timeout", "1h"),
        ("key-retention", "2h"),
        ("pool-mode", "session"),
    ];
    let options = access("sqlite:app.db", &settings).by_name()["app"]
        .entry
        .options;
    assert_eq!(options.trust, Trust::Trusted);
    assert_eq!(options.max_connections, 100);
    assert_eq!(options.lock_timeout, Duration::from_millis(1));
    assert_eq!(options.idle_transaction_timeout, Duration::from_hours(1));
    assert_eq!(options.key_retention, Duration::from_hours(2));
    assert_eq!(options.pool_mode, PoolMode::Session);
}

#[test]
fn debug_output_has_no_password() {
    for url in [
        "postgres://u:hunter2@h/d",
        "host=h password=hunter2",
        "env:mysql://u:hunter2@h/d",
    ] {
        let access = access(url, &[]);
        let shown = format!("{:?} {access:?}", database_urls(&access));
        assert!(
            shown.contains("app") && !shown.contains("hunter2"),
            "{shown}"
        );
    }
}

#[tokio::test]
async fn a_file_is_read_for_each_use_and_outlasts_its_rewriting() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("url");
    let url = format!("file:{}", file.display());
    let running = access(&url, &[]);
    let dialect = async || running.lookup("job", "app").unwrap().dialect().await.ok();
    for (text, expected) in [
        ("", None),
        ("\u{feff}mysql://u@h/d\r\n", Some(Dialect::Mysql)),
        ("", Some(Dialect::Mysql)),
        ("postgres://u@h/d\npostgres://u@h/e", Some(Dialect::Mysql)),
        ("host=h password='pâté'\n\n", Some(Dialect::Postgres)),
    ] {
        std::fs::write(&file, text).unwrap();
        running.reload(&access(&url, &[]));
        assert_eq!(dialect().await, expected, "{text}");
    }
    std::fs::remove_file(&file).unwrap();
    assert_eq!(dialect().await, None);
}

/// A session that holds a connection.
async fn connect(access: &DatabaseAccess, plugin: &str, limit: Duration) -> Result<Session, Error> {
    let mut session = Session::live(access.lookup(plugin, "app").unwrap(), Arc::new(SystemClock));
    let query = Call::Query(Statement::new("SELECT 1", Vec::new()));
    session.call(query, Budget::new(limit, 1 << 20)).await?;
    Ok(session)
}

#[tokio::test]
async fn a_reload_of_the_url_and_plugins_keeps_the_connection_limit() {
    const AMPLE: Duration = Duration::from_secs(60);
    let directory = tempfile::tempdir().unwrap();
    let [first, second] = ["a.db", "b.db"].map(|name| {
        let file = directory.path().join(name);
        std::fs::write(&file, "").unwrap();
        format!("sqlite:{}", file.display())
    });
    let one = ("max-connections", "1");
    let handle = access(&first, &[one]);
    let running = handle.clone();
    let holder = connect(&running, "job", AMPLE).await.unwrap();

    handle.reload(&access(&second, &[one, ("plugins", "other")]));
    assert!(running.lookup("job", "app").is_none());
    assert_eq!(
        database_urls(&running)["app"].as_ref().unwrap().expose(),
        second
    );
    let refused = connect(&running, "other", Duration::from_millis(500)).await;
    assert_eq!(
        refused.err().map(|error| error.kind),
        Some(ErrorKind::Unavailable)
    );

    handle.reload(&access(&second, &[("max-connections", "2")]));
    connect(&running, "job", AMPLE).await.unwrap().close().await;
    handle.reload(&DatabaseAccess::default());
    assert!(running.lookup("job", "app").is_none());
    holder.close().await;
}
