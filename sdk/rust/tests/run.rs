//! The run of the in-memory host.

use aedile_plugin::{Job, RunInfo, RunTrigger, testing};

#[test]
fn a_test_chooses_the_run() {
    let mut host = testing::Host::new("job");
    let scheduled = RunInfo {
        id: "dry-run".to_owned(),
        trigger: RunTrigger::Schedule,
        scheduled_at: Some(host.now()),
    };
    assert_eq!(host.current_run(), Ok(scheduled));

    let requested = RunInfo {
        id: "second".to_owned(),
        trigger: RunTrigger::Request,
        scheduled_at: None,
    };
    host.current_run = requested.clone();
    assert_eq!(host.current_run(), Ok(requested));
}
