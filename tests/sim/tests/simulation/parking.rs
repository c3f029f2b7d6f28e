//! Objects that cannot be deleted.

use aedile_control::parked::{Asked, PREFIX, Parked, Request};
use aedile_state::ObjectId;
use aedile_storage::object_key;
use aedile_tests_sim::plan::Fault;
use aedile_tests_sim::script::{OPERATOR, Sim};
use aedile_tests_sim::world::Server;

use crate::{secs, sole_cleaner};

/// A cluster that has parked a composite whose last byte is wrong. The composite precedes its parts.
fn parked() -> (Sim, Vec<ObjectId>) {
    let mut sim = Sim::start(sole_cleaner());
    // Otherwise PicoMQ's cleaner deletes the composite between two leaders.
    sim.inject(Fault::Cut(sole_cleaner().nodes, Server::Bucket, secs(3600)));
    let (stream, mut ids) = sim.commit(2);
    ids.insert(0, sim.link(stream, &ids));
    toggle_damage(&mut sim, ids[0]);
    sim.commit(2);
    sim.drain();
    sim.destroy(stream, &ids[..1]);
    sim.advance(secs(120));
    assert!(Parked::read(&sim.state()).get(ids[0]).is_some());
    (sim, ids)
}

fn toggle_damage(sim: &mut Sim, id: ObjectId) {
    sim.alter(&object_key(id.0), |bytes| {
        *bytes.last_mut().expect("a footer") ^= 0x55
    });
}

fn request(sim: &mut Sim, asked: Asked) {
    let request = Request::new(asked, OPERATOR.to_owned(), sim.now().0);
    sim.propose(vec![request.command(1)]);
}

#[test]
fn parked_object_survives_its_leader_and_is_deleted_on_request() {
    let (mut sim, ids) = parked();
    let list = Parked::read(&sim.state());
    let entry = list.get(ids[0]).expect("an entry");
    assert!(
        entry.tries == 3 && entry.since > 0 && entry.reason.contains("cannot be read"),
        "{entry:?}"
    );

    // A successor does not retry by itself, and deletes other objects.
    toggle_damage(&mut sim, ids[0]);
    let leader = sim.leader();
    sim.stop(leader);
    let (stream, others) = sim.commit(2);
    sim.destroy(stream, &others[..1]);
    sim.advance(secs(120));
    assert_eq!(
        (sim.stored(&ids), sim.stored(&others).len()),
        (ids.clone(), 1)
    );

    let leader = sim.leader();
    sim.crash(leader);
    request(
        &mut sim,
        Asked::Retry {
            objects: vec![ids[0].0],
        },
    );
    sim.drain();
    sim.advance(secs(10));
    assert!(sim.stored(&ids).is_empty());
    assert_eq!(sim.state().kv_scan(PREFIX, None).count(), 0);
}
