use std::io::Seek as _;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use super::*;

const GONE: DeleteOutcome = DeleteOutcome::Deleted;

fn options(concurrency: usize, chunk: usize) -> StoreOptions {
    StoreOptions {
        concurrency,
        single_concurrency: 4,
        chunk,
        ..StoreOptions::default()
    }
}

/// Keys in each bulk delete.
fn sizes(asked: &[Received]) -> Vec<usize> {
    asked.iter().map(|asked| asked.keys.len()).collect()
}

/// Deletes `count` objects and asserts that all succeed.
async fn assert_all_deleted(fixture: &Fixture, count: u64) {
    let ids: Vec<u64> = (0..count).collect();
    assert_eq!(fixture.delete(&ids).await, vec![GONE; ids.len()]);
}

fn retried(outcome: &DeleteOutcome) -> bool {
    matches!(outcome, DeleteOutcome::Retry(_))
}

fn denied(outcome: &DeleteOutcome) -> bool {
    matches!(outcome, DeleteOutcome::Denied(_))
}

#[tokio::test]
async fn chunks_go_a_few_at_a_time_and_each_object_once() {
    let fixture = Fixture::with(options(3, 10), |asked| confirm(asked, &[]));
    let mut ids: Vec<u64> = (0..75).rev().collect();
    ids.extend([3, 3]);
    assert_eq!(fixture.delete(&ids).await, vec![GONE; 77]);
    let asked = fixture.asked();
    let sizes = sizes(&asked);
    assert_eq!(sizes, [10, 10, 10, 10, 10, 10, 10, 5]);
    let mut keys: Vec<_> = asked.iter().flat_map(|asked| asked.keys.clone()).collect();
    keys.sort();
    keys.dedup();
    assert_eq!(keys.len(), 75);
    assert!(asked.iter().all(|asked| asked.method == Method::POST));
    // Concurrency starts at one and grows to the limit.
    assert_eq!(asked[0].others, 0);
    assert_eq!(asked.iter().map(|asked| asked.others).max(), Some(2));
    assert_eq!(asked.last().unwrap().at, 30);
    assert_eq!(fixture.delete(&[]).await, []);
    assert_eq!(fixture.asked(), []);
}

#[tokio::test]
async fn each_answer_in_a_bulk_delete_is_its_own_objects() {
    let codes = [(2, "AccessDenied"), (3, "NoSuchKey"), (4, "InternalError")];
    let fixture = Fixture::new(move |asked| confirm(asked, &codes));
    let outcomes = fixture.delete(&[1, 2, 3, 4, 5]).await;
    assert!(
        denied(&outcomes[1]) && retried(&outcomes[3]),
        "{outcomes:?}"
    );
    assert_eq!(outcomes[2], DeleteOutcome::Absent);
    assert_eq!((&outcomes[0], &outcomes[4]), (&GONE, &GONE));
    assert_eq!(fixture.asked().len(), 1);
}

/// Each case gives a request-level error, the outcome for both objects, and the request
/// count.
#[tokio::test]
async fn a_refused_request_is_charged_to_no_object() {
    type Means = fn(&DeleteOutcome) -> bool;
    let (gone, throttled): (Means, Means) = (
        |outcome| *outcome == GONE,
        |outcome| *outcome == DeleteOutcome::Throttled,
    );
    let table: [(u16, &str, Means, usize); 11] = [
        // One of the keys may have caused the error.
        (403, "AccessDenied", gone, 3),
        // Individual retries cannot fix bad credentials or a missing bucket.
        (403, "InvalidAccessKeyId", denied, 1),
        (401, "", denied, 1),
        (404, "NoSuchBucket", retried, 1),
        (404, "NoSuchKey", retried, 1),
        (500, "InternalError", retried, 1),
        (503, "SlowDown", throttled, 3),
        // Bulk deletes are unsupported, so objects are deleted individually.
        (501, "NotImplemented", gone, 3),
        (405, "MethodNotAllowed", gone, 3),
        (400, "MalformedXML", gone, 3),
        (0, "", retried, 1),
    ];
    for (status, code, means, requests) in table {
        let fixture = Fixture::new(move |asked| match asked.method {
            Method::POST if status == 0 => Response::DISCONNECT,
            Method::POST => Response::error(status, code),
            _ => confirm(asked, &[]),
        });
        let outcomes = fixture.delete(&[1, 2]).await;
        assert!(outcomes.iter().all(means), "{status} {code}: {outcomes:?}");
        assert_eq!(fixture.asked().len(), requests, "{status} {code}");
        let known = !matches!(status, 501 | 405 | 400);
        assert_eq!(fixture.store.traits().bulk_delete, known, "{status} {code}");
        let noted = fixture
            .store
            .notes()
            .iter()
            .any(|note| note.contains("bulk"));
        assert_eq!(noted, !known);
        // The detected capability is remembered.
        fixture.delete(&[3]).await;
        let next = &fixture.asked()[0].method;
        assert_eq!(*next == Method::POST, known, "{status} {code}");
    }
}

#[tokio::test]
async fn a_malformed_response_falls_back_to_single_deletes() {
    for body in [
        "OK",
        "<html/>",
        "<DeleteResult><Deleted><Key>x</Key></Deleted></DeleteResult>",
    ] {
        let fixture = Fixture::new(move |asked| match asked.method {
            Method::POST => Response::ok(body),
            _ => confirm(asked, &[(2, "AccessDenied")]),
        });
        let outcomes = fixture.delete(&[1, 2, 3]).await;
        assert!(denied(&outcomes[1]), "{outcomes:?}");
        assert_eq!((&outcomes[0], &outcomes[2]), (&GONE, &GONE), "{body}");
        assert_eq!(fixture.asked().len(), 4);
        assert!(fixture.store.traits().bulk_delete);
    }
}

#[tokio::test]
async fn a_service_that_takes_fewer_keys_gets_fewer() {
    let fixture = Fixture::new(|asked| match asked.keys.len() {
        101.. => Response::error(400, "MalformedXML"),
        _ => confirm(asked, &[]),
    });
    assert_all_deleted(&fixture, 250).await;
    let sizes = sizes(&fixture.asked());
    assert_eq!(sizes, [250, 100, 100, 50]);
    assert_all_deleted(&fixture, 250).await;
    assert_eq!(fixture.asked()[0].keys.len(), 100);
    assert!(fixture.store.traits().bulk_delete);
}

#[tokio::test]
async fn a_service_that_takes_no_keys_at_all_is_not_asked_for_ever() {
    for (count, bulks) in [(100, 1), (101, 3)] {
        let fixture = Fixture::new(|asked| match asked.method {
            Method::POST => Response::error(400, "MalformedXML"),
            _ => confirm(asked, &[]),
        });
        assert_all_deleted(&fixture, count).await;
        let asked = fixture.asked();
        let bulk = asked.iter().filter(|asked| asked.method == Method::POST);
        assert_eq!(bulk.count(), bulks, "{count}");
    }
}

#[tokio::test]
async fn single_deletes_use_higher_concurrency() {
    let fixture = Fixture::with(options(1, 10), |asked| match asked.method {
        Method::POST => Response::error(501, "NotImplemented"),
        _ => confirm(asked, &[]),
    });
    assert_all_deleted(&fixture, 30).await;
    let asked = fixture.asked();
    assert_eq!(asked.len(), 31);
    assert_eq!(asked.iter().map(|asked| asked.others).max(), Some(3));
}

#[tokio::test]
async fn hung_bulk_delete_does_not_block_single_deletes() {
    // Each of the first forty is retried individually.
    let fixture = Fixture::with(options(2, 40), |asked| match asked.keys.first() {
        Some(_) if asked.keys.contains(&object_key(0)) => Response::error(403, "AccessDenied"),
        Some(_) => Response::status(NEVER, ""),
        None => confirm(asked, &[]),
    });
    let ids: Vec<u64> = (0..80).collect();
    let outcomes = fixture.delete(&ids).await;
    assert_eq!(outcomes[..40], vec![GONE; 40]);
    assert!(outcomes[40..].iter().all(retried));
    let asked = fixture.asked();
    let alone = asked.iter().filter(|asked| asked.method == Method::DELETE);
    // Three other single deletes and the hung bulk delete.
    assert_eq!(alone.map(|asked| asked.others).max(), Some(4));
}

#[tokio::test]
async fn a_throttled_object_is_sent_three_times_with_rests() {
    let fixture = Fixture::new(|asked| confirm(asked, &[(1, "SlowDown")]));
    let outcomes = fixture.delete(&[1, 2]).await;
    assert_eq!(outcomes, [DeleteOutcome::Throttled, GONE]);
    let asked = fixture.asked();
    let sizes = sizes(&asked);
    assert_eq!(sizes, [2, 1, 1]);
    assert!(
        asked[1].at >= 110 && asked[2].at >= asked[1].at + 110,
        "{asked:?}"
    );
    // The same applies to single-object deletes.
    let alone = Fixture::new(|asked| match asked.method {
        Method::POST => Response::error(501, "NotImplemented"),
        _ => Response::error(503, "SlowDown"),
    });
    assert_eq!(alone.delete(&[1]).await, [DeleteOutcome::Throttled]);
    assert_eq!(alone.asked().len(), 4);
}

#[tokio::test]
async fn a_store_that_takes_nothing_is_left_alone() {
    let fixture = Fixture::with(options(1, 10), |_| Response::error(503, "SlowDown"));
    let ids: Vec<u64> = (0..1000).collect();
    let outcomes = fixture.delete(&ids).await;
    assert!(
        outcomes
            .iter()
            .all(|outcome| *outcome == DeleteOutcome::Throttled)
    );
    assert_eq!(fixture.asked().len(), 4);
}

#[tokio::test]
async fn throttling_lowers_the_rate_and_is_reported() {
    let busy = AtomicUsize::new(0);
    let fixture = Fixture::with(options(4, 100), move |asked| {
        match busy.fetch_add(1, Ordering::Relaxed) {
            9 => Response::error(503, "SlowDown"),
            _ => confirm(asked, &[]),
        }
    });
    assert!(fixture.store.notes().is_empty());
    assert_all_deleted(&fixture, 2000).await;
    let found = fixture.store.traits().keys_per_second.unwrap();
    assert!(fixture.store.notes()[0].contains("throttling"), "{found}");
}

#[tokio::test]
async fn the_operators_cap_is_kept() {
    let capped = StoreOptions {
        keys_per_second: std::num::NonZeroU32::new(1000),
        ..options(4, 1000)
    };
    let fixture = Fixture::with(capped, |asked| confirm(asked, &[]));
    assert_all_deleted(&fixture, 3000).await;
    let took = fixture.asked().last().unwrap().at;
    assert!((2800..3100).contains(&took), "{took} ms");
    assert_eq!(fixture.store.traits().keys_per_second, Some(1000.0));
    assert!(fixture.store.notes().is_empty(), "a cap is no news");
}

#[tokio::test]
async fn nothing_is_sent_through_a_shut_gate_and_what_was_sent_ends() {
    let fixture = Fixture::with(options(1, 10), |asked| confirm(asked, &[]));
    let left = AtomicU64::new(3);
    let gate = || {
        let open = |left: u64| left.checked_sub(1);
        let left = left.try_update(Ordering::Relaxed, Ordering::Relaxed, open);
        left.ok()
            .map(|left| Duration::from_millis((left - 1) * 100))
    };
    let ids: Vec<u64> = (0..50).collect();
    let outcomes = fixture.run(fixture.store.delete(&ids, &gate)).await;
    let count = |of: &DeleteOutcome| outcomes.iter().filter(|(_, outcome)| outcome == of).count();
    // On the third call the gate returns a zero time limit.
    assert_eq!((count(&GONE), count(&DeleteOutcome::NotSent)), (20, 30));
}

#[tokio::test]
async fn a_request_ends_with_its_time_and_with_the_gates() {
    for method in [Method::POST, Method::DELETE] {
        for (gate, expected) in [(3600, 15_000), (2, 2_000)] {
            let hangs = method.clone();
            let fixture = Fixture::new(move |asked| {
                if asked.method == hangs {
                    Response::status(NEVER, "")
                } else {
                    Response::error(501, "NotImplemented")
                }
            });
            let begun = fixture.service.clock.boot();
            let gate = || Some(Duration::from_secs(gate));
            let outcomes = fixture.run(fixture.store.delete(&[1], &gate)).await;
            assert!(retried(&outcomes[0].1), "{outcomes:?}");
            let took = fixture.service.clock.boot().since(begun).as_millis();
            assert!((expected..expected + 50).contains(&took), "{took} ms");
        }
    }
}

#[tokio::test]
async fn bytes_retained_under_a_delete_marker_are_reported() {
    for by_header in [false, true] {
        let fixture = Fixture::new(move |asked| {
            let key = &asked.keys[0];
            let marker = if by_header {
                ""
            } else {
                "<DeleteMarker>true</DeleteMarker>"
            };
            let reply_text = format!("<Deleted><Key>{key}</Key>{marker}</Deleted>");
            let mut response = Response::ok(format!("<DeleteResult>{reply_text}</DeleteResult>"));
            if by_header {
                response
                    .headers
                    .push(("x-amz-delete-marker", "true".to_owned()));
            }
            response
        });
        assert!(!fixture.store.traits().versioned);
        assert_eq!(fixture.delete(&[1]).await, [GONE]);
        assert!(fixture.store.traits().versioned);
        assert!(fixture.store.notes()[0].contains("versions"));
    }
}

/// Several concurrent requests detect the same condition.
#[tokio::test]
async fn a_detected_limitation_is_logged_once() {
    // A second dispatcher keeps other tests' threads from disabling these call sites.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    for (word, status, code) in [
        ("trying 100 at a time", 400, "MalformedXML"),
        ("single-object deletes", 501, "NotImplemented"),
        ("keeps versions", 200, ""),
    ] {
        let file = Arc::new(tempfile::tempfile().unwrap());
        let log = tracing_subscriber::fmt().with_writer(file.clone()).finish();
        let _guard = tracing::subscriber::set_default(log);
        let answered = AtomicUsize::new(0);
        let fixture = Fixture::with(options(4, 200), move |asked| {
            let begins = answered.fetch_add(1, Ordering::Relaxed) < 8;
            if !begins && asked.keys.len() > 100 && status != 200 {
                return Response::error(status, code);
            }
            let mut response = confirm(asked, &[]);
            if !begins && status == 200 {
                let marker = ("x-amz-delete-marker", "true".to_owned());
                response.headers.push(marker);
            }
            response
        });
        assert_all_deleted(&fixture, 2400).await;
        (&*file).rewind().unwrap();
        let reply_text = std::io::read_to_string(&*file).unwrap();
        assert_eq!(reply_text.matches("WARN").count(), 1, "{reply_text}");
        assert!(reply_text.contains(word), "{reply_text}");
    }
}

/// Approves everything until a deadline, then withdraws odd ids or ends the call.
struct Deadline {
    clock: ManualClock,
    at: aedile_clock::BootInstant,
    ends_call: bool,
}

#[async_trait::async_trait]
impl crate::DeleteCheck for Deadline {
    async fn approve(&mut self, ids: &[u64], _: bool) -> Option<Vec<u64>> {
        let early = self.clock.boot() < self.at;
        let approved = ids.iter().copied().filter(|id| early || id % 2 == 0);
        (early || !self.ends_call).then(|| approved.collect())
    }
}

/// Deletes objects 0 to 3, with a deadline just before the limiter's first wait ends.
async fn delete_until_deadline(fixture: &Fixture, ends_call: bool) -> Vec<(u64, DeleteOutcome)> {
    let clock = fixture.service.clock.clone();
    let at = clock.boot() + Duration::from_millis(99);
    let mut check = Deadline {
        clock,
        at,
        ends_call,
    };
    let gate = || Some(Duration::from_secs(60));
    fixture
        .run(
            fixture
                .store
                .delete_checked(&[0, 1, 2, 3], &gate, &mut check),
        )
        .await
}

#[tokio::test]
async fn a_request_is_checked_after_it_has_waited_for_the_rate() {
    let capped = StoreOptions {
        keys_per_second: std::num::NonZeroU32::new(20),
        ..StoreOptions::default()
    };
    let fixture = Fixture::with(capped, |asked| confirm(asked, &[]));
    let outcomes = delete_until_deadline(&fixture, false).await;
    assert_eq!(outcomes, [(0, GONE), (1, GONE), (2, GONE)]);
    assert_eq!(sizes(&fixture.asked()), [2, 1]);
}

#[tokio::test]
async fn a_retry_is_checked_again_and_is_no_failure_if_withdrawn() {
    for ends_call in [false, true] {
        let fixture = Fixture::new(|asked| confirm(asked, &[(1, "SlowDown")]));
        let outcomes = delete_until_deadline(&fixture, ends_call).await;
        assert_eq!(outcomes, [(0, GONE), (2, GONE), (3, GONE)]);
        assert_eq!(sizes(&fixture.asked()), [4]);
    }
}
