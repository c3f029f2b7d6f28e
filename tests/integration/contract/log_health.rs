//! The table of the jobs' health keeps each job's newest row.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use aedile_log::{HealthRow, HealthRows, HealthTable, health_rows};
use aedile_log::{LogOptions, Reader};
use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::for_each_database;
use aedile_tests_support::logs::{clock, meta_url, open};

for_each_database!(a_late_write_or_delete_spares_a_newer_row,);

fn row(job: u32, serial: i64) -> HealthRow {
    HealthRow::new(
        format!("job.n{job}"),
        serial,
        format!(r#"{{"text": "it's \\ $1 ✓ {serial}"}}"#),
    )
}

async fn a_late_write_or_delete_spares_a_newer_row(kind: Kind) {
    let database = Database::create(kind).await.unwrap();
    let log = open(&database.url(), LogOptions::default()).await.unwrap();
    let reader = Reader::open(&meta_url(&database.url()), &clock())
        .await
        .unwrap();
    let mut table = HealthTable::new(log.clone());
    assert_eq!(table.read(HealthRows::ChangedFrom(0)).await.unwrap(), []);
    assert_eq!(health_rows(&reader).await.unwrap(), None);

    table
        .write(&(0..150).map(|job| row(job, 5)).collect::<Vec<_>>())
        .await
        .unwrap();
    table.write(&[row(1, 4), row(2, 6)]).await.unwrap();
    assert_eq!(
        table.read(HealthRows::Of("job.n1")).await.unwrap(),
        [row(1, 5)]
    );
    table.delete("job.n1", 5).await.unwrap();
    table.delete("job.n2", 5).await.unwrap();
    assert_eq!(health_rows(&reader).await.unwrap().unwrap().len(), 149);

    let mut polled = table.read(HealthRows::ChangedFrom(6)).await.unwrap();
    assert_eq!(polled.len(), 149);
    polled.retain(|row| !row.facts.is_empty());
    assert_eq!(polled, [row(2, 6)]);
    reader.close().await;
    log.close().await;
}
