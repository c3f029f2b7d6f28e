use std::time::Duration;

use aedile_plugin::testing::Host;
use aedile_plugin::{State as _, Version};

use super::{CallError, Config, ErrorKind, Failure, Report, sweep};

const ONE_PAGE: Config = Config {
    page_size: 2,
    pages_per_tick: 1,
};

/// A host with five versions, of which it keeps the first two.
fn host() -> Host {
    let mut host = Host::new("versions");
    host.external()
        .versions
        .extend((0..5).map(|number| Version {
            key: format!("key{number}"),
            id: "id".to_owned(),
            size: 10,
            noncurrent_since: 0,
            delete_marker: false,
            retained: (number < 2).then(|| "held".to_owned()),
        }));
    host
}

fn tick(host: &mut Host, config: &Config) -> Result<Report, Failure> {
    let report = sweep::<Version>(host, config);
    host.pin();
    report
}

#[test]
fn a_scan_of_one_tick_reports_its_totals_and_writes_nothing() {
    let mut host = host();
    let report = tick(&mut host, &Config::default()).expect("a report");
    assert_eq!(
        report.summary,
        "versions purged: 3; bytes freed: 30; kept: 2 (such as key0: held)"
    );
    assert_eq!(host.kv_get("aedile/kv/versions/progress"), None);
}

#[test]
fn a_scan_resumes_across_ticks_and_outages_then_pauses() {
    let mut host = host();
    for expected in [(0, true), (2, true), (1, false)] {
        host.external()
            .errors
            .push_back(CallError::new(ErrorKind::Unavailable, "down"));
        assert!(matches!(tick(&mut host, &ONE_PAGE), Err(Failure::Retry(_))));
        let report = tick(&mut host, &ONE_PAGE).expect("a report");
        assert_eq!((report.done, report.more), expected);
    }
    host.external().versions[0].retained = None;
    assert_eq!(tick(&mut host, &ONE_PAGE), Ok(Report::idle()));
    host.advance(Duration::from_secs(60));
    assert_eq!(tick(&mut host, &ONE_PAGE).expect("a report").done, 1);
}

#[test]
fn an_invalid_cursor_restarts_the_scan() {
    let mut host = host();
    tick(&mut host, &ONE_PAGE).expect("a report");
    host.external().versions[0].retained = None;
    host.external()
        .errors
        .push_back(CallError::new(ErrorKind::InvalidArgument, "cursor"));
    assert_eq!(
        tick(&mut host, &Config::default()).expect("a report").done,
        4
    );
}

#[test]
fn budgets_must_be_in_range() {
    assert_eq!(Config::default().validate(), Ok(()));
    assert!(
        Config {
            page_size: 0,
            ..ONE_PAGE
        }
        .validate()
        .is_err()
    );
    assert!(
        Config {
            pages_per_tick: 51,
            ..ONE_PAGE
        }
        .validate()
        .is_err()
    );
}
