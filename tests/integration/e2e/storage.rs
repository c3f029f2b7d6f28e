//! A store that is slow, refuses, or is the wrong one.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::time::Duration;

use aedile_state::Dialect;
use aedile_storage::{Credentials, DeleteOutcome, Store, StoreOptions, object_key};
use aedile_tests_support::binary::{self};
use aedile_tests_support::captured::Captured;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::Environment;
use aedile_tests_support::picomq::{Picomq, assert_contains};
use aedile_tests_support::s3::{self, ACCESS_KEY_ID, S3Server, SECRET_ACCESS_KEY};
use aedile_tests_support::wait::clock;
use aedile_tests_support::{catalog, checksums, inspect};

/// A environment whose bytes are on a server.
pub(crate) async fn on_server(live: usize, marked: usize) -> (Environment, S3Server) {
    let server = S3Server::start("records").await.unwrap();
    let env = Environment::without_bytes(Kind::Sqlite, live, marked).await;
    for key in env.catalog.keys() {
        server.put(&key, &catalog::content(&key)).unwrap();
    }
    (env, server)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn undeletable_object_does_not_delay_others() {
    let env = Environment::without_bytes(Kind::Sqlite, 16, 10_000).await;
    let stuck = env.catalog.marked[17];
    for &id in env.catalog.live.iter().chain(&env.catalog.marked) {
        if id == stuck {
            // A folder in its place, with something in it: no unlink takes it.
            let path = env.objects().join(object_key(id));
            std::fs::create_dir_all(path.join("kept")).unwrap();
        } else {
            env.put(&object_key(id));
        }
    }
    let clock = clock();
    let start = clock.boot();
    let args = ["run", "--until-idle", "--json"];
    let storage = env.storage();
    let cluster_flags = ["--meta-url", env.url(), "--storage", &storage];
    let outcome = binary::json_for(5, &[&args[..], &cluster_flags[..]].concat());
    println!(
        "9999 of 10000 objects gone in {:?}",
        clock.boot().since(start)
    );
    assert_eq!(outcome["totals"]["deleted"], 9999, "{outcome}");
    let failed = outcome["failed"].as_array().unwrap();
    assert_eq!(failed.len(), 1, "{failed:?}");
    assert_eq!(failed[0]["id"], stuck);
    assert!(!failed[0]["reason"].as_str().unwrap().is_empty());
    let mut raw = env.raw().await;
    let state = inspect::state(&mut raw).await;
    assert_eq!(
        inspect::marks(&state).into_iter().collect::<Vec<_>>(),
        [stuck]
    );
    let left = checksums::read(&env.objects());
    let live: Vec<String> = env.catalog.live.iter().map(|&id| object_key(id)).collect();
    assert!(left.keys().all(|key| live.contains(key)), "bytes are left");
    assert_eq!(left.len(), live.len(), "a live object is gone");
}

/// How many deletes PicoMQ's cleaner takes on at a time, and how long it gives
/// them: one after another, and if any fails or the time is up, none counts.
const NATIVE_BATCH: usize = 2000;
const NATIVE_LIMIT: Duration = Duration::from_secs(30);

/// PicoMQ's cleaner: how many marks it would clean of these objects.
async fn native(store: &Store, ids: &[u64], limit: Duration) -> usize {
    let clock = clock();
    let batch = &ids[..ids.len().min(NATIVE_BATCH)];
    let one_by_one = async {
        for &id in batch {
            let outcomes = store.delete(&[id], &|| Some(NATIVE_LIMIT)).await;
            if !matches!(
                outcomes[0].1,
                DeleteOutcome::Deleted | DeleteOutcome::Absent
            ) {
                return 0;
            }
        }
        batch.len()
    };
    clock.timeout(limit, one_by_one).await.unwrap_or(0)
}

fn serial_store(server: &S3Server) -> Store {
    let options = StoreOptions {
        credentials: Some(Credentials {
            access_key_id: ACCESS_KEY_ID.to_owned(),
            secret_access_key: SECRET_ACCESS_KEY.to_owned(),
            session_token: None,
        }),
        ..StoreOptions::default()
    };
    Store::open(&server.uri().parse().unwrap(), options, clock()).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_store_does_not_keep_the_queue_from_moving() {
    let (env, server) = on_server(16, 3000).await;
    let latency = Duration::from_millis(20);
    server.faults().set_latency(latency);
    let stuck = env.catalog.marked[3];
    server.faults().deny([object_key(stuck)]);

    // PicoMQ's way, with the same object in its way: nothing is ever cleaned.
    // And without it: what a twentieth of its time does not do for a twentieth
    // of its batch, all of its time does not do for all of it.
    let store = serial_store(&server);
    assert_eq!(native(&store, &env.catalog.marked, NATIVE_LIMIT).await, 0);
    let twentieth = &env.catalog.marked[100..100 + NATIVE_BATCH / 20];
    assert_eq!(native(&store, twentieth, NATIVE_LIMIT / 20).await, 0);

    let clock = clock();
    let start = clock.boot();
    let before = server.faults().requests();
    let uri = server.uri();
    let args = [
        "run",
        "--until-idle",
        "--json",
        "--meta-url",
        env.url(),
        "--storage",
        &uri,
    ];
    let outcome = binary::json_with(5, &args, &server.environment());
    let took = clock.boot().since(start);
    let after = server.faults().requests();
    println!(
        "2999 of 3000 objects at {latency:?} a request: {took:?}, {} bulk deletes, {} reads",
        after.bulk - before.bulk,
        after.get - before.get,
    );
    assert_eq!(outcome["totals"]["cleaned"], 2999, "{outcome}");
    assert_eq!(outcome["failed"][0]["id"], stuck);
    // One after another, the deletes alone would take longer.
    assert!(took < latency * 3000, "{took:?}");
    assert!(after.bulk - before.bulk <= 10 && after.single == before.single);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_bulk_deletes_fall_back_to_single_ones() {
    let (env, server) = on_server(16, 30).await;
    server
        .faults()
        .refuse(s3::Kind::Bulk, 501, "NotImplemented", usize::MAX);
    let uri = server.uri();
    let cluster_flags = ["--meta-url", env.url(), "--storage", &uri];
    let check = [&["check"], &cluster_flags[..]].concat();
    let output = binary::run_with(&check, &server.environment());
    let text = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(0), "{text}");
    assert!(text.contains("refuses bulk deletes"), "{text}");
    // `check` tests its permission on the key of "no object".
    assert_eq!(server.faults().asked(), [(object_key(u64::MAX), 1)].into());

    let run = [&["run", "--until-idle", "--json"], &cluster_flags[..]].concat();
    let outcome = binary::json_with(0, &run, &server.environment());
    assert_eq!(outcome["totals"]["cleaned"], 30, "{outcome}");
    let requests = server.faults().requests();
    assert_eq!((requests.bulk, requests.single), (2, 31), "asked at start");
    let gone = |id: &u64| !server.holds(&object_key(*id));
    assert!(env.catalog.marked.iter().all(gone));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_rate_makes_requests_small() {
    let (env, server) = on_server(16, 200).await;
    let uri = server.uri();
    let cluster_flags = ["--meta-url", env.url(), "--storage", &uri];
    let run = ["run", "--until-idle", "--json", "--delete-rate", "500"];
    let run = [&run[..], &cluster_flags[..]].concat();
    let outcome = binary::json_with(0, &run, &server.environment());
    assert_eq!(outcome["totals"]["cleaned"], 200, "{outcome}");
    // The first asks for one key of nobody's; a tenth of a second's keys each.
    assert_eq!(server.faults().bulk_sizes(), [1, 50, 50, 50, 50]);
}

#[tokio::test]
async fn in_the_wrong_bucket_nothing_is_deleted_nor_cleaned() {
    let captured = Captured::unpack("store-b");
    let empty = captured.dir().join("elsewhere");
    std::fs::create_dir(&empty).unwrap();
    let url = captured.meta_url();
    let storage = format!("-2@file://{}", empty.display());
    let cluster_flags = ["--meta-url", url.as_str(), "--storage", storage.as_str()];
    let mut raw = inspect::connect(&url).await;
    let before = inspect::state(&mut raw).await;
    let bytes = checksums::read(&captured.objects());
    for command in [&["plan"][..], &["run", "--until-idle"], &["check"]] {
        let output = binary::run(&[command, &cluster_flags[..]].concat());
        let printed = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(5), "{command:?}: {printed}");
        assert!(printed.contains("wrong bucket"), "{command:?}: {printed}");
        assert!(
            printed.contains("--storage"),
            "{command:?} does not say what to do: {printed}"
        );
    }
    let after = inspect::state(&mut raw).await;
    assert_eq!(inspect::marks(&after), inspect::marks(&before));
    assert_eq!(inspect::live(&after), inspect::live(&before));
    assert!(checksums::read(&captured.objects()) == bytes);
}

/// One pass over 100 000 marks, of which so many are locked: what was cleaned,
/// and what was asked of the store.
async fn requests_for(locked: usize) -> (u64, usize) {
    const MARKS: usize = 100_000;
    let server = S3Server::start("records").await.unwrap();
    let env = Environment::without_bytes(Kind::Sqlite, 16, MARKS).await;
    // The bytes of what is marked are of no account here: a store confirms the
    // end of what is not there as well.
    for &id in &env.catalog.live {
        let key = object_key(id);
        server.put(&key, &catalog::content(&key)).unwrap();
    }
    let step = MARKS / locked.max(1);
    let stuck = env.catalog.marked.iter().step_by(step).take(locked);
    server.faults().deny(stuck.map(|&id| object_key(id)));
    let before = server.faults().requests();
    let uri = server.uri();
    let args = [
        "run",
        "--until-idle",
        "--json",
        "--meta-url",
        env.url(),
        "--storage",
        &uri,
    ];
    let code = if locked == 0 { 0 } else { 5 };
    let outcome = binary::json_with(code, &args, &server.environment());
    let after = server.faults().requests();
    let count = |requests: aedile_tests_support::s3::Requests| {
        requests.bulk + requests.single + requests.get
    };
    // Verification repeats with time, not with objects, and lists once each time.
    assert!(after.head <= 32 * after.list, "{after:?}");
    let cleaned = outcome["totals"]["cleaned"].as_u64().unwrap();
    println!("{locked} locked: {cleaned} cleaned, {after:?}");
    (cleaned, count(after) - count(before))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ravel_1694_one_in_a_hundred_that_is_locked_costs_the_others_nothing() {
    let (cleaned, clean) = requests_for(0).await;
    assert_eq!(cleaned, 100_000);
    let (cleaned, locked) = requests_for(1000).await;
    assert_eq!(cleaned, 99_000);
    // A request for each thousand.
    assert!(clean <= 110, "{clean} requests");
    assert!(
        locked * 10 <= clean * 11,
        "{locked} requests instead of {clean}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_database_is_refused_by_every_command_until_it_is_confirmed() {
    let (env, server) = on_server(600, 10).await;
    let newer = object_key(4096);
    server.put(&newer, &catalog::content(&newer)).unwrap();
    let uri = server.uri();
    let cluster_flags = ["--json", "--meta-url", env.url(), "--storage", &uri];
    let run = |code, command: &[&str]| {
        binary::json_with(
            code,
            &[command, &cluster_flags].concat(),
            &server.environment(),
        )
    };
    let pass = ["run", "--until-idle", "--enable", "orphans"];
    for command in [&["check"][..], &["plan"], &pass] {
        let before = server.faults().requests().head;
        let output = run(5, command).to_string();
        assert!(
            output.contains(&newer) && output.contains("aedile store confirm"),
            "{output}"
        );
        assert!(server.faults().requests().head - before <= 32);
    }
    assert!(env.catalog.keys().all(|key| server.holds(&key)));
    assert_eq!(run(0, &["store", "confirm"])["unissued"], 1);
    run(0, &["check"]);
    assert_eq!(run(0, &pass)["totals"]["deleted"], 10);
    assert!(server.holds(&newer));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn objects_that_picomq_deleted_first_do_not_count_against_the_store() {
    for (dialect, deleted) in [
        (Dialect::Kafka, 40),
        (Dialect::Retention, 40),
        (Dialect::Retention, 39),
    ] {
        let mut pico = Picomq::new(Kind::Sqlite, dialect, 40).await;
        pico.destroy(&Vec::from_iter(0..40)).await;
        for id in 0..deleted {
            std::fs::remove_file(pico.path(id)).unwrap();
        }
        pico.aedile(0, "check");
        // The plan also says what waits for the dialect to be verified.
        assert_contains(&pico.aedile(0, "plan --enable scrub"), "--trust-dialect");
        assert_contains(
            &pico.aedile(0, "run --until-idle --enable scrub"),
            "cleaned 40 marks",
        );
    }
}
