//! Tests of the orphans that a sweep keeps because of their index.

use aedile_control::Uncommitted;
use aedile_state::StreamId;

use super::*;

/// A data object with one block of `stream`, appended at `epoch`, that ends at offset `end`.
fn upload(stream: StreamId, epoch: i64, end: u64) -> Vec<u8> {
    let stream = stream.0.to_be_bytes();
    let block = [&[0x5A][..], &[0; 9], &[0x22], &stream, &epoch.to_be_bytes()].concat();
    let index = [
        &stream[..],
        &(end - 1).to_be_bytes(),
        &[0, 0, 0, 1],
        &[0; 16],
    ]
    .concat();
    let footer = [&27_u64.to_be_bytes()[..], &[0, 0, 0, 36], &[0; 28]].concat();
    [
        block,
        index,
        footer,
        0x88E2_41B7_85F4_CFF7_u64.to_be_bytes().to_vec(),
    ]
    .concat()
}

impl TestEnvironment {
    fn orphan(&mut self, bytes: &[u8]) -> ObjectId {
        let id = self.abandoned(1)[0];
        self.put(&object_key(id.0), bytes);
        id
    }

    /// Sweeps as a new leader, keeps what it recorded, and returns the eligible orphans.
    async fn sweep_once(&mut self) -> Vec<ObjectId> {
        let term = self.term(at_once());
        let mut eligible = sweep(&term).await.eligible;
        self.world.state = term.gc.guards.backend.latest().state.clone();
        eligible.sort();
        eligible
    }

    fn close(&mut self) {
        self.world.apply(Command::CloseStream {
            node: NODE,
            node_epoch: EPOCH,
            stream: self.world.stream,
            epoch: 0,
        });
    }

    fn reopen(&mut self) {
        self.world.apply(Command::OpenStream {
            node: NODE,
            node_epoch: EPOCH,
            stream: self.world.stream,
            epoch: 1,
        });
    }

    /// Commits ten more offsets.
    fn append(&mut self) {
        let ids = self.world.objects(1);
        self.put_all(&ids);
    }
}

#[tokio::test]
async fn only_orphans_whose_records_the_catalog_has_are_eligible() {
    let mut env = TestEnvironment::new();
    let stream = env.world.stream;
    let unissued = env.world.state.next_stream_id();
    let duplicate = env.orphan(&upload(stream, 0, 30));
    let truncated = env.orphan(&upload(stream, 0, 31)[..70]);
    let kept = [
        env.orphan(&upload(stream, 0, 31)),
        env.orphan(&upload(unissued, 0, 1)),
        env.orphan(&upload(stream, 0, 30)[1..]),
    ];
    assert_eq!(env.sweep_once().await, [duplicate, truncated]);
    assert_eq!(Uncommitted::read(&env.world.state).count(), 3);

    let mut term = env.term(at_once());
    term.orphans.bounds.indexes = 2;
    assert_eq!(sweep(&term).await.eligible.len(), 2);
    for deletion in delete(&term, &kept).await {
        conflict(&deletion);
    }
}

#[tokio::test]
async fn a_new_leader_reads_an_orphan_again_only_if_it_was_replaced() {
    let mut env = TestEnvironment::new();
    let orphan = env.orphan(&upload(env.world.stream, 0, 30));
    let first = env.term(OrphanOptions::default());
    sweep(&first).await;
    env.world.state = first.gc.guards.backend.latest().state.clone();

    // A sweep that may read one index per call needs a call for each that it reads.
    let others = env.abandoned(1);
    let mut second = env.term(at_once());
    second.orphans.bounds.indexes = 1;
    let portion = step(&second).await.expect("a step");
    assert_eq!(portion.eligible, [others[0], orphan]);

    let ahead = [
        &upload(env.world.stream, 0, 31)[..27],
        &upload(env.world.stream, 0, 31),
    ]
    .concat();
    env.put(&object_key(orphan.0), &ahead);
    assert_eq!(env.sweep_once().await, others);
}

#[tokio::test]
async fn an_orphan_whose_records_are_recovered_becomes_eligible() {
    let mut env = TestEnvironment::new();
    let orphan = env.orphan(&upload(env.world.stream, 0, 40));
    assert_eq!(env.sweep_once().await, []);
    env.append();
    assert_eq!(env.sweep_once().await, [orphan]);
    assert_eq!(Uncommitted::read(&env.world.state).count(), 0);
}

#[tokio::test]
async fn orphan_whose_offsets_are_reused_is_retained() {
    for reopened_first in [false, true] {
        let mut env = TestEnvironment::new();
        env.orphan(&upload(env.world.stream, 0, 40));
        env.close();
        if reopened_first {
            env.reopen();
        }
        assert_eq!(env.sweep_once().await, []);
        env.reopen();
        env.append();
        assert_eq!(env.sweep_once().await, [], "{reopened_first}");
    }
}

#[tokio::test]
async fn a_failed_read_keeps_an_orphan() {
    let mut env = TestEnvironment::new();
    let orphan = env.orphan(&upload(env.world.stream, 0, 30));
    let mut term = env.term(at_once());
    term.orphans.bounds.indexes = 0;
    assert!(!step(&term).await.expect("a step").complete);
    // The listing is complete. Opening a link to itself fails, even for root.
    let path = env.dir.path().join(object_key(orphan.0));
    let folder = path.parent().expect("a folder");
    std::fs::remove_dir_all(folder).expect("removed");
    std::os::unix::fs::symlink(folder, folder).expect("a link");
    term.orphans.bounds.indexes = 1;
    let eligible = sweep(&term).await.eligible;
    let deletions = delete(&term, &[orphan]).await;
    let [Deletion::Outcome(DeleteOutcome::Retry(reason))] = &deletions[..] else {
        panic!("{eligible:?}: {deletions:?}");
    };
    assert!(reason.contains("its index cannot be read"), "{reason}");
}

#[tokio::test]
async fn an_orphan_of_a_deleted_stream_stays_for_a_day_despite_a_short_grace() {
    let mut env = TestEnvironment::new();
    let stream = env.world.stream;
    let part = env.orphan(&upload(stream, 0, 30));
    env.close();
    env.world.apply(Command::DeleteStream {
        node: NODE,
        node_epoch: EPOCH,
        stream,
        epoch: 0,
    });
    let options = OrphanOptions {
        grace: OrphanOptions::SHORTEST_GRACE,
        ..OrphanOptions::default()
    };
    let mut state = env.world.state.clone();
    for hour in [0, 1, 23, 24] {
        let term = env.term_of(state, NOW + hour * HOUR_MS, options, true);
        sweep(&term).await;
        let deletion = delete(&term, &[part]).await.remove(0);
        let is_deleted = matches!(deletion, Deletion::Outcome(DeleteOutcome::Deleted));
        assert_eq!(is_deleted, hour == 24, "hour {hour}: {deletion:?}");
        state = term.gc.guards.backend.latest().state.clone();
    }
}
