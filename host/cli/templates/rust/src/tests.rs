use aedile_plugin::testing::{Call, Host, check_manifest};
use aedile_plugin::{Answer, Failure, Report};

use super::KeyCount;

const NAME: &str = "{{name}}";
const KEY: &str = "aedile/kv/{{name}}/keys";

fn host() -> Host {
    let mut host = Host::new(NAME);
    for key in ["/orders", "/payments", "other"] {
        host.state.put(key, b"");
    }
    host
}

#[test]
fn manifest_is_valid() {
    check_manifest::<KeyCount>(env!("CARGO_PKG_VERSION")).expect("a valid manifest");
}

#[test]
fn a_change_is_recorded_once() {
    let mut host = host();
    let report = host.tick::<KeyCount>("{}").expect("a report");
    assert_eq!(report.summary, "2 keys begin with /");
    assert_eq!(host.gauges["keys"], 2.0);
    assert_eq!(host.take_calls(), [Call::PutKv(vec![KEY.to_owned()])]);

    let report = host.tick::<KeyCount>("{}").expect("a report");
    assert_eq!(report, Report::idle());
    assert_eq!(host.take_calls(), []);

    host.state.put("/returns", b"");
    host.tick::<KeyCount>("{}").expect("a report");
    assert_eq!(host.state.kv[KEY], b"3");
}

#[test]
fn a_rejected_write_fails_the_tick() {
    let mut host = host();
    host.answers.push_back(Answer::Rejected("no".to_owned()));
    let failure = host.tick::<KeyCount>("{}").expect_err("rejected");
    assert!(matches!(failure, Failure::Reject(reason) if reason.starts_with("no (")));
}

#[test]
fn invalid_configuration_is_rejected() {
    for (config, words) in [
        (r#"{"prefx":"/"}"#, "prefx"),
        (r#"{"prefix":""}"#, "must not be empty"),
    ] {
        let error = Host::validate::<KeyCount>(config).expect_err(words);
        assert!(error.contains(words), "{error}");
    }
}
