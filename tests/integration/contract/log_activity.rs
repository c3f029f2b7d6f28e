//! Activity rows amend only the heartbeat that they were written for.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_clock::UnixMillis;
use aedile_log::{ActivityLink, LogOptions, NodeRecord, Reader, activity_table};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::for_each_database;
use aedile_tests_support::logs::{clock, meta_url, open};
use serde_json::json;

for_each_database!(activity_amends_only_its_own_heartbeat,);

async fn activity_amends_only_its_own_heartbeat(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let log = open(&database.url(), LogOptions::default()).await.unwrap();
    let reader = Reader::open(&meta_url(&database.url()), &clock())
        .await
        .unwrap();
    let activity = async || reader.nodes().await.unwrap()[0].status["activity"].clone();
    assert_eq!(activity_table(&reader).await.unwrap(), None);
    for (started, serial) in [(1, 1), (1, 2), (2, 2)] {
        let mut heartbeat = NodeRecord {
            node: "a".to_owned(),
            started: UnixMillis(started),
            seen: UnixMillis(0),
            version: "0".to_owned(),
            applied_index: 0,
            status: json!({"activity": "own"}),
        };
        let link = ActivityLink::new(&mut heartbeat, serial);
        log.records().heartbeat(&heartbeat).await.unwrap();
        assert_eq!(activity().await, "own");
        assert_eq!(
            activity_table(&reader).await.unwrap().unwrap().present,
            serial > 1
        );
        ActivityLink::prepare_table(&log).await.unwrap();
        link.write(&log, json!("later")).await.unwrap();
        assert_eq!(activity().await, "later");
    }
    reader.close().await;
    log.close().await;
}
