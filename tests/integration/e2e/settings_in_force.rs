//! What the operator configured is what runs.

#![allow(clippy::unwrap_used, reason = "a failed step ends the test")]

use aedile_state::{Dialect, StreamId};
use aedile_tests_support::binary::unwrapped;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::mock_api::name;
use aedile_tests_support::picomq::Picomq;

/// A cluster whose stream `/logs/a` has five records from 1970.
async fn cluster() -> Picomq {
    let mut pico = Picomq::new(Kind::Sqlite, Dialect::Base, 5).await;
    pico.send(vec![name("/logs/a", 0)]).await;
    pico
}

fn configure(pico: &Picomq, age: &str) {
    let rules = format!("config.rules = [{{ streams = '/logs/', max-age = '{age}' }}]");
    let text = format!("[plugins.retention]\nenabled = true\n{rules}");
    std::fs::write(pico.dir().join("nodes.toml"), text).unwrap();
}

#[track_caller]
fn with_file(pico: &Picomq, line: &str) -> String {
    unwrapped(&pico.aedile(0, &format!("{line} --config DIR/nodes.toml")))
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_disabling_and_rolling_back_leave_the_file_in_force() {
    let mut pico = cluster().await;
    configure(&pico, "7d");
    with_file(&pico, "plugin disable retention");
    with_file(&pico, "plugin enable retention");
    with_file(&pico, "plugin set retention --every 1h");
    with_file(&pico, "plugin rollback retention");
    for (age, start) in [("100y", 0), ("7d", 5)] {
        configure(&pico, age);
        assert!(!with_file(&pico, "run --until-idle").contains("overrides"));
        let stream = pico.state().await.stream(StreamId(0)).unwrap();
        assert_eq!(stream.start_offset, start, "{age}");
    }
}
