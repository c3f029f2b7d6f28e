//! Writing revisions to a log.

use aedile_control as control;
use aedile_control::{Action, ModuleRef, Record};
use aedile_tests_support::catalog::world::World;

use super::cluster::Cluster;

#[tokio::test]
async fn a_revision_that_could_not_be_read_back_is_not_written() {
    let cluster = Cluster::with(&World::new().commands).await;
    let log = cluster.log().await;
    let mut record = Record::new(Action::Set, ModuleRef::Embedded, "1.0.0".to_owned());
    // The deepest configuration that parses on its own.
    let config = format!(r#"{{"a":{}{}}}"#, "[".repeat(126), "]".repeat(126));
    record.spec.config = serde_json::from_str(&config).expect("valid JSON");
    let before = log.view().index;
    let error = control::write(&log, "cleaner", 0, record)
        .await
        .expect_err("refused");
    assert!(error.to_string().contains("read back"), "{error}");
    assert_eq!(log.view().index, before);
    log.close().await;
}
