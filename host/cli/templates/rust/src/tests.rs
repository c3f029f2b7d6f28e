use std::time::Duration;

use aedile_plugin::testing::{Call, Host, check_manifest};
use aedile_plugin::{Answer, Failure};

use super::Reminder;

const NAME: &str = "{{name}}";
const KEY: &str = "aedile/kv/{{name}}/started";

#[test]
fn manifest_is_valid() {
    check_manifest::<Reminder>(env!("CARGO_PKG_VERSION")).expect("a valid manifest");
}

#[test]
fn counts_down_from_the_first_tick() {
    let mut host = Host::new(NAME);
    let config = r#"{"task": "Renew", "days": 7}"#;
    let report = host.tick::<Reminder>(config).expect("a report");
    assert_eq!(report.summary, "Renew: due in 7 days");
    assert_eq!(host.take_calls(), [Call::PutKv(vec![KEY.to_owned()])]);

    host.advance(Duration::from_hours(7 * 24));
    let report = host.tick::<Reminder>(config).expect("a report");
    assert_eq!(report.summary, "Renew: due now");
    assert_eq!(host.gauges["days_left"], 0.0);
    assert_eq!(host.take_calls(), [], "the start is written once");
}

#[test]
fn a_rejected_write_fails_the_tick() {
    let mut host = Host::new(NAME);
    host.answers.push_back(Answer::Rejected("no".to_owned()));
    let failure = host.tick::<Reminder>("{}").expect_err("rejected");
    assert!(matches!(failure, Failure::Reject(reason) if reason.starts_with("no (")));
}

#[test]
fn invalid_configuration_is_rejected() {
    for (config, words) in [
        (r#"{"dais": 7}"#, "dais"),
        (r#"{"days": 0}"#, "days must be"),
    ] {
        let error = Host::validate::<Reminder>(config).expect_err(words);
        assert!(error.contains(words), "{error}");
    }
}
