//! The `aedile parked` commands.

use aedile_state::Dialect::Base;
use aedile_state::ObjectId;
use aedile_storage::object_key;
use aedile_tests_support::picomq::assert_contains;
use serde_json::json;

use crate::cluster::{Cluster, STREAM, ids};

/// Destroys a truncated composite, object 10, that links 8 and 9. Returns its intact bytes.
pub(crate) fn destroy_damaged_composite(cluster: &mut Cluster) -> Vec<u8> {
    let (stream, parts) = cluster.commit(2);
    let composite = cluster.link(stream, &parts);
    let intact = cluster.object(&object_key(composite.0)).unwrap();
    cluster.alter(&object_key(composite.0), |bytes| bytes.truncate(9));
    cluster.destroy(stream, &[composite]);
    intact
}

/// Marks a live object of [`STREAM`], by naming it in a compaction of another stream.
pub(crate) fn mark_live_object(cluster: &mut Cluster, id: u64) {
    let (other, _) = cluster.commit(1);
    assert_ne!(other, STREAM);
    cluster.destroy(other, &ids([id]));
    assert!(cluster.state().is_live(ObjectId(id)) && cluster.marks().contains(&id));
}

fn parked(cluster: &mut Cluster) -> Vec<u64> {
    let list = cluster.json(0, "parked list");
    let objects = list["parked"].as_array().unwrap().iter();
    objects
        .map(|object| object["id"].as_u64().unwrap())
        .collect()
}

#[test]
fn forget_requires_leave_bytes() {
    let mut cluster = Cluster::new(Base, 8);
    destroy_damaged_composite(&mut cluster);
    cluster.leading("one", "");
    cluster.until("the composite is parked", |cluster| parked(cluster) == [10]);
    assert_eq!(cluster.json(0, "plan")["parked"][0]["id"], 10);
    let entry = &cluster.json(0, "parked list")["parked"][0];
    assert_eq!(
        json!([entry["operation"], entry["tries"]]),
        json!(["deep-delete", 3])
    );
    cluster.aedile(2, "parked retry 999");
    cluster.aedile(2, "parked retry");

    let refusal = cluster.aedile(2, "parked forget 10");
    assert_contains(&refusal, &object_key(10));
    assert_contains(&refusal, "--leave-bytes");
    assert_eq!(cluster.marks(), [10]);

    cluster.expect_forgotten(ObjectId(10));
    cluster.aedile(0, "parked forget 10 --leave-bytes");
    cluster.drain();
    assert_eq!(cluster.stored_below(11).len(), 11);
}

#[test]
fn forgetting_a_conflict_keeps_the_live_object() {
    let mut cluster = Cluster::new(Base, 4);
    mark_live_object(&mut cluster, 1);
    let refusal = cluster.aedile(2, "parked forget 1");
    assert_contains(&refusal, "would remain in use");
    assert_contains(&refusal, "--leave-bytes");
    // Object 2 is not marked.
    cluster.aedile(2, "parked forget 2 --leave-bytes");

    cluster.expect_forgotten(ObjectId(1));
    cluster.aedile(0, "parked forget 1 --leave-bytes");
    cluster.leading("one", "");
    cluster.drain();
    assert!(cluster.state().is_live(ObjectId(1)));
    assert_eq!(cluster.stored_below(4).len(), 4);
}

#[test]
fn retry_is_stored_for_the_next_leader() {
    let mut cluster = Cluster::new(Base, 8);
    let intact = destroy_damaged_composite(&mut cluster);
    let node = cluster.leading("one", "");
    cluster.until("the composite is parked", |cluster| parked(cluster) == [10]);
    cluster.terminate(&node);
    cluster.alter(&object_key(10), |bytes| *bytes = intact);
    cluster.aedile(0, "parked retry 10");
    assert_eq!(parked(&mut cluster), [10]);
    cluster.aedile(0, "run --until-idle");
    assert!(parked(&mut cluster).is_empty());
    assert_eq!(cluster.stored_below(11), Vec::from_iter(0..8));
}
