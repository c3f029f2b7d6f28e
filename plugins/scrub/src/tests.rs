use std::time::Duration;

use aedile_plugin::testing::{Call, Host, check_manifest};
use aedile_plugin::{Failure, HostError, Level, ObjectId, Report};

use super::{Config, Scrub};

/// A catalog of `count` objects of ten bytes, all of which are stored.
fn world(count: u64) -> Host {
    let mut host = Host::new("scrub");
    for id in 1..=count {
        host.state.commit(id, 10, 0);
        host.store(id, &[0; 10]);
    }
    host
}

/// A catalog with only composite 1000, whose parts are the stored objects below `parts`.
fn composite(parts: u32) -> Host {
    let mut host = Host::new("scrub");
    let mut bytes = [&[0x52][..], &parts.to_be_bytes()].concat();
    for part in 0..u64::from(parts) {
        host.store(part, &[0; 10]);
        bytes.extend(part.to_be_bytes().into_iter().chain([0; 6]));
    }
    host.state.commit(1000, 1 << 40, 0);
    host.state.objects.get_mut(&1000).expect("live").composite = true;
    host.store(1000, &bytes);
    host
}

fn tick(host: &mut Host, config: &str) -> Report {
    host.tick::<Scrub>(config).expect("a report")
}

fn errors(host: &Host) -> Vec<String> {
    let lines = host.lines();
    let errors = lines.iter().filter(|line| line.level == Level::Error);
    errors.map(|line| line.message.clone()).collect()
}

#[test]
fn manifest_is_valid_and_schema_matches_config() {
    check_manifest::<Scrub>(env!("CARGO_PKG_VERSION")).expect("a valid manifest");
    for (config, key) in [
        (r#"{"objects-per-tick":0}"#, "objects-per-tick"),
        (r#"{"objects-per-tick":20001}"#, "objects-per-tick"),
        (r#"{"pass-interval":"59s"}"#, "pass-interval"),
        (r#"{"pass-interval":"often"}"#, "often"),
        (r#"{"delete":true}"#, "delete"),
    ] {
        let error = Host::validate::<Scrub>(config).expect_err(config);
        assert!(error.contains(key), "{error}");
        assert!(
            key == "delete"
                || key == "often"
                || <Scrub as aedile_plugin::Plugin>::MANIFEST.contains(key)
        );
    }
    assert_eq!(Config::default().validate(), Ok(()));
}

#[test]
fn pass_scans_in_batches_then_idles() {
    let mut host = world(25);
    let config = r#"{"objects-per-tick":10,"pass-interval":"1h"}"#;
    for done in [10, 10, 5] {
        assert_eq!(tick(&mut host, config).done, done);
    }
    assert_eq!(host.counters["checked"], 25);
    assert_eq!(host.gauges["missing"], 0.0);
    host.take_calls();
    assert_eq!(tick(&mut host, config), Report::idle());
    assert_eq!(host.calls, [], "between passes nothing is written");
    host.advance(Duration::from_secs(3600));
    assert_eq!(tick(&mut host, config).done, 10);
}

#[test]
fn new_holder_resumes_the_pass() {
    let mut host = world(25);
    let config = r#"{"objects-per-tick":10}"#;
    tick(&mut host, config);
    let mut next = world(25);
    next.state.kv = host.state.kv.clone();
    next.stored.remove(&3);
    assert_eq!(
        tick(&mut next, config).done,
        10,
        "the first ten are not looked up again"
    );
    let report = tick(&mut next, config);
    assert_eq!(
        report.summary,
        "25 objects compared: 0 missing, 0 with the wrong size"
    );
}

#[test]
fn losses_are_reported_once_confirmed() {
    let mut host = world(25);
    host.stored.remove(&7);
    host.store(9, &[0; 9]);
    let first = tick(&mut host, "{}");
    assert!(first.more && first.failed == 0, "{first:?}");
    assert_eq!(errors(&host), Vec::<String>::new());
    let second = tick(&mut host, "{}");
    assert_eq!((second.failed, second.more), (2, false));
    let line = "live objects are damaged: 7 (10 bytes) is missing, 9 has 9 bytes, not 10";
    assert_eq!(second.summary, line);
    assert_eq!(errors(&host), [line]);
    assert_eq!(
        (host.gauges["missing"], host.gauges["wrong_size"]),
        (1.0, 1.0)
    );
    host.take_calls();
    let third = tick(&mut host, "{}");
    assert_eq!((third.failed, third.summary.as_str()), (0, line));
    assert_eq!(host.calls, []);
    // The bytes come back: the next tick finds that out.
    host.store(7, &[0; 10]);
    host.store(9, &[0; 10]);
    let healed = tick(&mut host, "{}");
    assert!(
        healed.summary.starts_with("2 findings resolved"),
        "{healed:?}"
    );
    assert!(!host.state.kv.keys().any(|key| key.contains("/found/")));
}

#[test]
fn an_object_that_left_the_catalog_meanwhile_is_no_loss() {
    let mut host = world(25);
    host.stored.remove(&7);
    assert!(tick(&mut host, "{}").more);
    // The object was being deleted, so it is absent from the next view.
    host.state.objects.remove(&7);
    let report = tick(&mut host, "{}");
    assert_eq!((report.failed, report.summary.as_str()), (0, ""));
    assert_eq!(errors(&host), Vec::<String>::new());
    assert!(!host.state.kv.keys().any(|key| key.contains("/found/")));
}

#[test]
fn lost_parts_of_a_composite_are_named_until_they_are_restored() {
    let mut host = composite(600);
    host.stored.remove(&599);
    assert!(tick(&mut host, "{}").more);
    let report = tick(&mut host, "{}");
    assert_eq!(report.failed, 1);
    let named = "599 (a part of 1000) is missing";
    assert!(report.summary.contains(named), "{report:?}");
    host.store(599, &[0]);
    assert!(
        tick(&mut host, "{}")
            .summary
            .contains("1 findings resolved")
    );
}

#[test]
fn a_part_that_goes_with_its_composite_is_no_loss() {
    let mut host = composite(3);
    host.stored.remove(&1);
    assert!(tick(&mut host, "{}").more);
    host.state.objects.remove(&1000);
    assert_eq!(tick(&mut host, "{}").failed, 0);
}

#[test]
fn a_large_composite_is_checked_over_several_ticks() {
    let mut host = composite(24);
    let done = [(); 4].map(|()| tick(&mut host, r#"{"objects-per-tick":10}"#).done);
    assert_eq!(done, [10, 10, 5, 0]);
}

#[test]
fn a_composite_without_valid_links_is_damaged() {
    let link = |part: u64| [&b"\x52\0\0\0\x01"[..], &part.to_be_bytes(), &[0; 6]].concat();
    for bytes in [&[][..], b"data", &link(1)[..18], &link(1000)] {
        let mut host = composite(3);
        host.store(1000, bytes);
        assert!(tick(&mut host, "{}").more, "{bytes:?}");
        assert_eq!(tick(&mut host, "{}").failed, 1, "{bytes:?}");
    }
}

#[test]
fn any_number_of_lost_objects_is_reported() {
    for lost in [19, 20, 22, 30] {
        let mut host = world(30);
        host.stored.retain(|id, _| *id > lost);
        assert!(tick(&mut host, "{}").more);
        let report = tick(&mut host, "{}");
        assert_eq!(report.failed, lost);
        assert!(report.summary.contains(": 1 (10 bytes) is missing"));
    }
}

#[test]
fn a_catalog_that_another_cleaner_empties_meanwhile_is_no_loss() {
    let mut host = world(1500);
    let config = r#"{"objects-per-tick":20000}"#;
    host.stored.clear();
    assert!(tick(&mut host, config).more);
    host.state.objects.clear();
    assert_eq!(tick(&mut host, config).failed, 0);
    assert_eq!(errors(&host), Vec::<String>::new());
    assert_eq!(host.gauges["missing"], 0.0);
}

#[test]
fn nothing_is_written_before_the_first_object_exists() {
    let mut host = world(0);
    assert_eq!(tick(&mut host, "{}"), Report::idle());
    assert_eq!(host.calls, []);
}

#[test]
fn corrupt_records_only_restart_the_pass() {
    for damage in [&b""[..], b"{", b"\xff\xfe", b"{\"began\":1e300}", b"[]"] {
        let mut host = world(25);
        host.state.put("aedile/kv/scrub/pass", damage);
        host.state.put("aedile/kv/scrub/found/none", damage);
        host.state
            .put("aedile/kv/scrub/found/00000000000000000003", damage);
        assert_eq!(tick(&mut host, "{}").done, 25);
        assert!(!host.state.kv.keys().any(|key| key.contains("/found/")));
    }
    // A pass that claims to have ended in the far future.
    let mut host = world(25);
    let pass = br#"{"began":9000000000000000000,"after":null,"ended":true,"checked":1}"#;
    host.state.put("aedile/kv/scrub/pass", pass);
    assert_eq!(tick(&mut host, "{}").done, 25);
}

#[test]
fn findings_are_bounded() {
    let mut host = world(1500);
    for id in 2..=1500 {
        host.stored.remove(&id);
    }
    let config = r#"{"objects-per-tick":20000}"#;
    tick(&mut host, config);
    let kept = || |key: &&String| key.contains("/found/");
    assert_eq!(host.state.kv.keys().filter(kept()).count(), 1000);
    let report = tick(&mut host, config);
    assert_eq!(report.failed, 1000);
    assert!(errors(&host)[0].starts_with("499 more objects"));
    assert!(
        report.summary.contains("and 990 more"),
        "{}",
        report.summary
    );
}

#[test]
fn stops_on_request_and_resumes() {
    let mut host = world(25);
    host.stop_after = Some(0);
    let report = tick(&mut host, "{}");
    assert_eq!(report.done, 0);
    assert!(matches!(&host.take_calls()[..], [Call::PutKv(keys)] if keys.len() == 1));
    host.stop_after = None;
    assert_eq!(tick(&mut host, "{}").done, 25);
}

/// Lets the store fail for these objects.
fn damage(host: &mut Host, ids: impl IntoIterator<Item = ObjectId>) {
    let error = HostError::Unavailable("input/output error".to_owned());
    host.damaged
        .extend(ids.into_iter().map(|id| (id, error.clone())));
}

#[test]
fn failed_lookups_are_reported_and_skipped() {
    // Vary the position in the catalog and in the batch, and whether failures are adjacent.
    for damaged in [&[1][..], &[1, 2, 3], &[10, 11], &[25], &[3, 7, 8, 9, 24]] {
        for portion in [1, 5, 25] {
            let mut host = world(25);
            damage(&mut host, damaged.iter().copied());
            let config = format!(r#"{{"objects-per-tick":{portion}}}"#);
            // The one behind all of them is missing.
            host.stored.remove(&23);
            for _ in 0..100 {
                // If all probes fail, the tick is retried and probes other objects.
                let _ = host.tick::<Scrub>(&config);
                host.advance(Duration::from_millis(60_007));
            }
            let lost = errors(&host);
            assert_eq!(lost.len(), 1, "{damaged:?} by {portion}: {lost:?}");
            assert!(lost[0].contains("23 (10 bytes) is missing"), "{lost:?}");
            let count = damaged.len() as u64;
            assert_eq!(host.counters["checked"], 25 - count);
            assert_eq!(host.counters["failed"], count);
        }
    }
    let mut host = world(25);
    damage(&mut host, [7, 9]);
    let report = tick(&mut host, "{}");
    assert_eq!((report.done, report.failed), (23, 2));
    assert!(
        report
            .summary
            .starts_with("2 objects could not be looked up; "),
        "{report:?}"
    );
    assert_eq!(
        host.lines()[0].message,
        "2 objects could not be looked up; object 7: input/output error"
    );
}

#[test]
fn failed_recheck_does_not_block_other_findings() {
    let mut host = world(25);
    for id in [7, 9] {
        host.stored.remove(&id);
    }
    assert!(tick(&mut host, "{}").more);
    damage(&mut host, [7]);
    let report = tick(&mut host, "{}");
    assert!(errors(&host)[0].contains("damaged: 9 (10 bytes) is missing"));
    assert_eq!(report.failed, 2);
    host.damaged.clear();
    tick(&mut host, "{}");
    assert!(errors(&host)[1].contains("damaged: 7 (10 bytes) is missing"));
    // A failed lookup does not clear a loss, which is rewritten once per pass.
    damage(&mut host, [7]);
    host.advance(Duration::from_secs(8 * 24 * 3600));
    assert!(tick(&mut host, "{}").failed > 0);
    host.take_calls();
    assert!(
        tick(&mut host, "{}")
            .summary
            .contains("7 (10 bytes) is missing")
    );
    assert_eq!(host.calls, []);
}

#[test]
fn storage_outage_preserves_the_cursor() {
    let mut host = world(25);
    let config = r#"{"objects-per-tick":10}"#;
    tick(&mut host, config);
    damage(&mut host, 1..=25);
    let records = host.state.kv.clone();
    for _ in 0..3 {
        let failure = host.tick::<Scrub>(config).expect_err("it is away");
        assert!(matches!(failure, Failure::Retry(retry) if retry.reason == "input/output error"));
    }
    assert_eq!(host.state.kv, records);
    host.damaged.clear();
    assert_eq!(tick(&mut host, config).done, 10);
    let report = tick(&mut host, config);
    assert_eq!((report.done, report.failed), (5, 0));
    assert!(!host.counters.contains_key("failed"));
}
