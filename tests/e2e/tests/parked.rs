//! Objects that cannot be deleted: parked, kept across restarts, tried again
//! when an operator asks, or forgotten.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on ends there")]

use std::collections::BTreeSet;

use aedile_state::ObjectId;
use aedile_storage::object_key;
use aedile_tests_e2e::site::{BOUND, Site};
use aedile_tests_e2e::troubles::{Left, composite, conflict, unreadable, write};
use aedile_tests_e2e::wait::until;
use aedile_tests_e2e::{binary, cluster, outside};
use aedile_tests_support::databases::Kind;

/// A site with a composite of two live objects, marked DeepDelete, whose own
/// bytes are damaged; the composite and its parts.
async fn damaged(kind: Kind, left: Left) -> (Site, u64, Vec<u64>) {
    let site = Site::new(kind, 8, 20).await;
    let (id, parts) = unreadable(&site, left).await;
    (site, id, parts)
}

fn parked(site: &Site) -> Vec<u64> {
    let list = binary::json_for(0, &["parked", "list", "--json", "--meta-url", site.url()]);
    let objects = list["parked"].as_array().unwrap();
    objects
        .iter()
        .map(|object| object["id"].as_u64().unwrap())
        .collect()
}

async fn marks(site: &Site) -> BTreeSet<u64> {
    let mut raw = site.raw().await;
    let marks = outside::marks(&outside::state(&mut raw).await);
    raw.close().await.unwrap();
    marks
}

fn has(site: &Site, id: u64) -> bool {
    site.objects().join(object_key(id)).exists()
}

/// Ask for something that must be taken.
fn ask(site: &Site, what: &[&str]) {
    binary::run_for(
        0,
        &[&["parked"], what, &["--meta-url", site.url()]].concat(),
    );
}

async fn a_parked_object_outlives_its_holder_and_goes_once_it_is_mended(kind: Kind, left: Left) {
    let (site, id, parts) = damaged(kind, left).await;
    let name = id.to_string();
    {
        let mut first = site.node("first", &[]);
        until("a parked object", BOUND, async || {
            (parked(&site) == [id]).then_some(())
        })
        .await;
        assert_eq!(first.stop(), Some(0));
    }
    // Nothing else waited for it, and nothing of it is gone.
    assert_eq!(marks(&site).await, BTreeSet::from([id]));
    assert!(has(&site, id) && parts.iter().all(|&part| has(&site, part)));
    let list = binary::json_for(0, &["parked", "list", "--json", "--meta-url", site.url()]);
    let entry = &list["parked"][0];
    assert_eq!(
        (&entry["operation"], &entry["tries"]),
        (&"deep-delete".into(), &3.into())
    );
    assert!(entry["since"].as_i64().unwrap() > 1_600_000_000_000);
    assert!(
        entry["reason"].as_str().unwrap().contains("cannot be read"),
        "{entry}"
    );

    // A successor leaves it alone, also with its bytes mended.
    write(&site, id, &composite(&parts));
    let mut raw = site.raw().await;
    let mut second = site.node("second", &[]);
    let other = site.made.live[4];
    cluster::destroyed(&mut raw, &[other]).await;
    until("another object's end", BOUND, async || {
        (!has(&site, other)).then_some(())
    })
    .await;
    assert!(has(&site, id), "a successor tried it by itself");
    assert_eq!(parked(&site), [id]);

    // A slip is refused; a retry that nobody leads for is done by the next.
    binary::run_for(2, &["parked", "retry", "999", "--meta-url", site.url()]);
    binary::run_for(2, &["parked", "retry", "--meta-url", site.url()]);
    assert_eq!(second.stop(), Some(0));
    ask(&site, &["retry", &name]);
    assert_eq!(parked(&site), [id]);
    let mut third = site.node("third", &[]);
    until("an empty queue", BOUND, async || {
        marks(&site).await.is_empty().then_some(())
    })
    .await;
    assert!(!has(&site, id) && parts.iter().all(|&part| !has(&site, part)));
    let empty = async || parked(&site).is_empty().then_some(());
    until("an empty list", BOUND, empty).await;
    assert_eq!(third.stop(), Some(0));
    let state = outside::state(&mut raw).await;
    assert_eq!(
        state.kv_scan("aedile/parked/", None).count(),
        0,
        "something is left in the map"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_parked_object_outlives_its_holder_on_sqlite() {
    a_parked_object_outlives_its_holder_and_goes_once_it_is_mended(Kind::Sqlite, |bytes| {
        &bytes[1..]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_parked_object_outlives_its_holder_on_postgres() {
    a_parked_object_outlives_its_holder_and_goes_once_it_is_mended(Kind::Postgres, |bytes| {
        &bytes[..bytes.len() - 1]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_forgotten_leaves_its_bytes_and_only_by_an_express_word() {
    let (site, id, parts) = damaged(Kind::Sqlite, |bytes| &bytes[..9]).await;
    let name = id.to_string();
    let mut node = site.node("one", &[]);
    until("a parked object", BOUND, async || {
        (parked(&site) == [id]).then_some(())
    })
    .await;
    // A passing look, and a single pass, show it and leave it.
    let storage = site.storage();
    let place = ["--meta-url", site.url(), "--storage", &storage];
    let plan = binary::json_for(0, &[&["plan", "--json"], &place[..]].concat());
    assert_eq!(plan["parked"][0]["id"], id, "{plan}");

    let refused = binary::run(&["parked", "forget", &name, "--meta-url", site.url()]);
    assert_eq!(refused.status.code(), Some(2));
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        said.contains(&object_key(id)) && said.contains("--leave-bytes"),
        "{said}"
    );
    assert_eq!(marks(&site).await, BTreeSet::from([id]));

    ask(&site, &["forget", &name, "--leave-bytes"]);
    until("an empty queue", BOUND, async || {
        marks(&site).await.is_empty().then_some(())
    })
    .await;
    assert!(has(&site, id) && parts.iter().all(|&part| has(&site, part)));
    assert_eq!(node.stop(), Some(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mark_on_a_live_object_goes_by_an_operators_word_and_the_object_stays() {
    let site = Site::new(Kind::Sqlite, 4, 0).await;
    let id = site.made.live[1];
    conflict(&site, id).await;
    let name = id.to_string();
    let refused = binary::run(&["parked", "forget", &name, "--meta-url", site.url()]);
    assert_eq!(refused.status.code(), Some(2));
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(
        said.contains("would remain in use") && said.contains("--leave-bytes"),
        "{said}"
    );
    // What is live and not marked is a slip.
    let other = site.made.live[2].to_string();
    let slip = ["parked", "forget", &other, "--leave-bytes"];
    binary::run_for(2, &[&slip[..], &["--meta-url", site.url()]].concat());

    ask(&site, &["forget", &name, "--leave-bytes"]);
    let mut node = site.node("one", &[]);
    until("an empty queue", BOUND, async || {
        marks(&site).await.is_empty().then_some(())
    })
    .await;
    assert_eq!(node.stop(), Some(0));
    let state = outside::state(&mut site.raw().await).await;
    assert!(state.is_live(ObjectId(id)) && has(&site, id));
}
