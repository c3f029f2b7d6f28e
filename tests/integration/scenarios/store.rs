//! A node whose store is slow, refuses requests, or is another cluster's.

use aedile_control::Role;
use aedile_state::Dialect::Base;
use aedile_storage::object_key;
use aedile_tests_sim::bucket::{self, FOREIGN};
use aedile_tests_sim::plan::Plan;
use aedile_tests_sim::world::Server;
use aedile_tests_support::picomq::assert_contains;

use crate::cluster::{Cluster, ids, plan, secs};
use crate::coexistence::picomq_leads;

/// A cluster in which PicoMQ holds the lease, and two of eight objects are marked.
fn contended() -> Cluster {
    let mut cluster = Cluster::with(
        Plan {
            stock: true,
            ..plan(Base)
        },
        8,
    );
    cluster.mark(6..8);
    assert!(picomq_leads(&cluster));
    cluster
}

fn versioned(objects: u32) -> Cluster {
    Cluster::with(
        Plan {
            jobs: true,
            ..plan(Base)
        },
        objects,
    )
}

#[test]
fn a_store_that_refuses_is_waited_for() {
    let mut cluster = Cluster::new(Base, 40);
    let node = cluster.leading("a", "");
    cluster.advance(secs(2));
    cluster.deny("", "AccessDenied");
    cluster.mark(20..40);
    let rows = cluster.rows().len();
    cluster.until("it has tried again", |cluster| {
        cluster.count("store denies") >= 3
    });
    cluster.until("the status gives the reason", |cluster| {
        let status = cluster.json(0, "status")["nodes"][0]
            .to_string()
            .to_lowercase();
        status.contains("denied") || status.contains("403")
    });
    assert_eq!(
        (cluster.rows().len(), cluster.stored_below(40).len()),
        (rows, 40)
    );
    cluster.allow();
    cluster.drain();
    assert_eq!(cluster.stored_below(40), Vec::from_iter(0..20));
    cluster.terminate(&node);
}

#[test]
fn store_that_keeps_refusing_the_keys_ends_the_node() {
    let mut cluster = Cluster::new(Base, 4);
    let node = cluster.leading("a", "");
    cluster.deny("", "InvalidAccessKeyId");
    cluster.wait_for_exit(&node, 5);
    assert_eq!(cluster.meta_lease(), None);
}

/// automq#1060: a timer started the same deletion again while it ran.
#[test]
fn automq_1060_a_delete_that_outlasts_the_interval_is_asked_for_once() {
    let mut cluster = Cluster::new(Base, 40);
    let node = cluster.leading("a", "");
    cluster.advance(secs(2));
    cluster.set_latency(node.machine, Server::Bucket, secs(4));
    cluster.mark(20..40);
    assert!(cluster.drain() >= secs(4));
    assert!(
        ids(20..40)
            .into_iter()
            .all(|id| cluster.delete_attempts(id) == 1)
    );
}

#[test]
fn deletes_repeated_after_a_crash_are_counted_once() {
    let mut cluster = Cluster::new(Base, 90);
    let sizes = (40..90).map(|id| cluster.object(&object_key(id)).unwrap().len());
    let bytes: usize = sizes.sum();
    cluster.mark(60..90);
    let first = cluster.leading("a", "");
    cluster.logged(&first, "reclaimed storage");
    // The store completes the request, but its reply reaches nobody.
    cluster.set_latency(first.machine, Server::Bucket, secs(2));
    cluster.mark(40..60);
    cluster.until("the objects are gone", |cluster| {
        cluster.stored_below(90).len() == 40
    });
    cluster.crash(first.machine);
    assert_eq!(cluster.marks().len(), 20);
    let second = cluster.leading("b", "");
    cluster.drain();
    cluster.terminate(&second);
    let reclaimed = &cluster.json(0, "status")["reclaimed"];
    assert_eq!([&reclaimed["bytes"], &reclaimed["objects"]], [bytes, 50]);
}

#[test]
fn versioned_bucket_is_reported_by_check_log_and_status() {
    let mut cluster = versioned(16);
    let check = cluster.json(0, "check");
    let mut warnings = check["items"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|item| item["state"] == "warn");
    assert!(
        warnings.any(|item| item["text"].to_string().contains("deletes free no space")),
        "{check}"
    );
    let node = cluster.leading("a", "");
    cluster.logged(&node, "deletes free no space");
    cluster.prints("status", "keeps versions");
    assert_eq!(
        cluster.delete_requests(),
        0,
        "a probe would leave a delete marker"
    );
}

#[test]
fn uploads_and_versions_are_removed_after_the_leader_is_killed() {
    let mut cluster = versioned(14);
    cluster.mark(2..14);
    ids(2..14)
        .into_iter()
        .for_each(|id| cluster.interrupt_upload(id));
    cluster.aedile(0, "run --until-idle");
    cluster.advance(secs(15));
    let before = cluster.leftovers();
    assert!(before[0] >= 12 && before[1] == 12, "{before:?}");
    let small_ticks =
        |plugin| format!("plugins.{plugin}.config = {{ page-size = 1, pages-per-tick = 2 }}\n");
    cluster.write(
        "aedile.toml",
        ["multipart", "versions"].map(small_ticks).concat(),
    );
    let both = "--config DIR/aedile.toml --enable multipart,versions --version-grace 10s --upload-grace 10s";
    let first = cluster.leading("a", &format!("{both} --delete-rate 2"));
    cluster.node("b", both);
    cluster.until("both scans are under way", |cluster| {
        let saved = ["multipart", "versions"]
            .map(|name| cluster.has_key(&format!("aedile/kv/{name}/progress")));
        saved == [true; 2]
            && cluster
                .leftovers()
                .iter()
                .zip(before)
                .all(|(left, all)| *left < all)
    });
    cluster.crash(first.machine);
    assert!(
        !cluster.leftovers().contains(&0),
        "a scan ended before the crash"
    );
    cluster.until("both scans have ended", |cluster| {
        cluster.leftovers() == [0, 0]
    });
    assert_eq!(cluster.stored_below(14), [0, 1]);
}

#[test]
fn unwritable_archive_is_a_warning() {
    let mut cluster = Cluster::new(Base, 3);
    cluster.deny("aedile/backup/", "AccessDenied");
    assert_contains(
        &cluster.aedile(0, "run --until-idle"),
        "not being backed up",
    );
    cluster.leading("anna", "");
    cluster.until("the status shows it", |cluster| {
        cluster.json(0, "status")["backup"]["failing"] == true
    });
}

#[test]
fn under_a_hold_the_lease_passes_only_between_aedile_nodes() {
    let mut cluster = contended();
    cluster.aedile(5, "hold add 7");
    let first = cluster.leading("first", "--take-over --stop-file DIR/stop");
    cluster.wait_for_marks(&[7]);
    cluster.terminate(&first);
    cluster.mark([5]);
    let taken = cluster.count("a PicoMQ node took the lease");
    let elsewhere = format!("--storage={}", bucket::uri(FOREIGN));
    let nodes = ["anna", "ben"].map(|name| {
        let node = cluster.node(name, &elsewhere);
        cluster.logged(&node, "this node cannot use the store");
        node
    });
    cluster.node("cleo", "");
    cluster.wait_for_marks(&[7]);
    assert_eq!(cluster.count("a PicoMQ node took the lease"), taken);
    assert_eq!(cluster.stored_below(8), [0, 1, 2, 3, 4, 7]);
    for node in nodes {
        assert_contains(&cluster.log(node.machine), "no longer leading");
    }
}

#[test]
fn node_takes_over_only_once_the_store_is_back() {
    let mut cluster = contended();
    let holder = cluster.meta_lease();
    cluster.replace_bucket(true);
    cluster.aedile(5, "run --until-idle --take-over");
    let node = cluster.node("anna", "--take-over");
    cluster.logged(&node, "this node cannot use the store");
    cluster.advance(secs(30));
    assert_eq!(cluster.meta_lease(), holder);
    cluster.replace_bucket(false);
    cluster.wait_for_role(&node, Role::Holder);
    cluster.drain();
}

#[test]
fn node_with_revoked_keys_yields_to_picomq_until_they_work_again() {
    let mut cluster = contended();
    let node = cluster.leading("anna", "--take-over");
    cluster.drain();
    cluster.deny("", "InvalidAccessKeyId");
    cluster.logged(&node, "the storage cannot be used");
    cluster.until("PicoMQ leads", |cluster| picomq_leads(cluster));
    cluster.logged(&node, "this node cannot use the store");
    cluster.allow();
    cluster.wait_for_role(&node, Role::Holder);
}
