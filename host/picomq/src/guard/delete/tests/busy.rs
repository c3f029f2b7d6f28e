//! A cluster in which every fresh view has a composite that has not been read.

use super::*;
use crate::guard::delete::recheck::Recheck;

/// Merges its composite and a new object into a new composite, once it is started.
#[derive(Debug, Default)]
pub(super) struct Compactor(Mutex<Option<Chain>>);

#[derive(Debug)]
struct Chain {
    world: World,
    composite: ObjectId,
    parts: Vec<ObjectId>,
}

impl Compactor {
    pub(super) fn commit(&self, bench: &Bench) {
        let Some(chain) = &mut *lock(&self.0) else {
            return;
        };
        chain.world.state = bench.state();
        let part = chain.world.objects(1)[0];
        chain.parts.push(part);
        chain.composite = chain.world.compose(&[chain.composite, part]);
        bench.put(part, b"data");
        bench.put(chain.composite, &composite_bytes(&chain.parts));
        *lock(&bench.state) = chain.world.state.clone();
    }
}

#[tokio::test]
async fn garbage_is_deleted_and_parts_are_kept_while_composites_outpace_their_reads() {
    let mut world = World::new();
    let garbage = world.marked(3, Operation::Delete);
    let (deep, deep_parts) = world.composite();
    world.compact(&[deep], &[Operation::DeepDelete]);
    // A live composite links an object that is wrongly marked for deletion.
    let parts = world.objects(1);
    let composite = world.compose(&parts);
    world.clean(&parts);
    world.mark_elsewhere(parts[0]);
    let bench = Bench::new(world.state.clone());
    for &id in garbage.iter().chain(&deep_parts).chain(&parts) {
        bench.put(id, b"data");
    }
    bench.put(deep, &composite_bytes(&deep_parts));
    bench.put(composite, &composite_bytes(&parts));
    let gc = bench.gc();
    let linked = parts[0];
    *lock(&bench.compactor.0) = Some(Chain {
        world,
        composite,
        parts,
    });

    let ids = [&garbage[..], &[deep, linked]].concat();
    let limit = CallLimit::default();
    let results = gc.delete("cleaner", &ids, &limit).await.unwrap();
    let gone: Vec<bool> = results.iter().map(Deletion::is_gone).collect();
    assert_eq!(gone, [true, true, true, true, false], "{results:?}");
    assert!(!deep_parts.iter().any(|&id| bench.has(id)));

    // In the newest view, only an unread composite links the object.
    let mut check = Recheck::new(&gc, None, |state: &State, ids: &[ObjectId]| {
        Ok(gc.filter_deletable(state, ids, &mut Default::default()))
    });
    assert_eq!(check.approve(&[linked.0], false).await, Some(Vec::new()));
    let newest = bench.state();
    assert_eq!(
        gc.filter_deletable(&newest, &[linked], &mut Default::default()),
        [linked]
    );
}
