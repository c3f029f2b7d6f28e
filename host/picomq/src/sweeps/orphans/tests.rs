//! Tests the sweep on a real directory and a scratch state, with interleaved commands.

mod inspection;

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock, UnixMillis};
use aedile_control::model::entropy::Entropy;
use aedile_control::{GcOptions, OrphanOptions};
use aedile_guard::backend::{Backend as _, BackendError, Dry};
use aedile_guard::{Guards, StoreTrust};
use aedile_log::View;
use aedile_state::{Command, CommitRequest, CommitStreamObject, NOOP, ObjectId, Operation, State};
use aedile_storage::{DeleteOutcome, StorageUri, Store, StoreOptions, object_key};
use aedile_tests_support::catalog::world::{EPOCH, NODE, NOW, World, composite_bytes as composite};
use tempfile::TempDir;

use super::ages::noted;
use super::{Bounds, OrphanSweeper, SweepStep};
use crate::{Deletion, Gc, Refusal};

const DAY: Duration = Duration::from_secs(86_400);
const HOUR_MS: i64 = 3_600_000;

/// A catalog and a directory.
/// What a leader has for its sweeps.
struct Term {
    gc: Gc<Dry>,
    orphans: OrphanSweeper,
}

struct TestEnvironment {
    dir: TempDir,
    world: World,
    live: Vec<ObjectId>,
}

impl TestEnvironment {
    /// Starts with three live objects in the store.
    fn new() -> Self {
        let mut world = World::new();
        let live = world.objects(3);
        let env = Self {
            dir: TempDir::new().expect("a directory"),
            world,
            live,
        };
        env.put_all(&env.live);
        env
    }

    fn put(&self, key: &str, bytes: &[u8]) {
        let path = self.dir.path().join(key);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(path, bytes).expect("written");
    }

    fn put_all(&self, ids: &[ObjectId]) {
        for id in ids {
            self.put(&object_key(id.0), b"data");
        }
    }

    /// Uploads that were never committed and whose reservations are gone.
    fn abandoned(&mut self, count: u32) -> Vec<ObjectId> {
        let ids = self.world.reserve(count, 0);
        self.world
            .apply(Command::ExpirePreparedObjects { now_ms: NOW });
        self.put_all(&ids);
        ids
    }

    fn term(&self, options: OrphanOptions) -> Term {
        self.term_of(self.world.state.clone(), NOW, options, false)
    }

    /// A holder on this state at this time.
    fn term_of(&self, state: State, now: i64, options: OrphanOptions, confirmed: bool) -> Term {
        let clock: SharedClock = Arc::new(SystemClock);
        let uri: StorageUri = format!("-2@file://{}", self.dir.path().display())
            .parse()
            .expect("a URI");
        let store = Store::open(&uri, StoreOptions::default(), clock.clone()).expect("a store");
        let backend = Dry::new(View { index: 1, state }, UnixMillis(now), store, clock);
        let guards = Guards::new(
            backend,
            StoreTrust::new(confirmed),
            Arc::new(Entropy::new(Some(1))),
        );
        Term {
            gc: Gc::new(guards, GcOptions::default()),
            orphans: OrphanSweeper::new(options),
        }
    }
}

fn at_once() -> OrphanOptions {
    OrphanOptions {
        grace: Duration::ZERO,
        ..OrphanOptions::default()
    }
}

async fn step(term: &Term) -> Result<SweepStep, BackendError> {
    term.orphans.step(&term.gc, "orphans", 0).await
}

/// Sweep until it is complete.
async fn sweep(term: &Term) -> SweepStep {
    for _ in 0..100 {
        let portion = step(term).await.expect("a portion");
        if portion.complete {
            return portion;
        }
        assert!(portion.eligible.is_empty(), "given before it is complete");
    }
    panic!("the sweep never ends");
}

async fn refused(term: &Term) -> String {
    match step(term).await {
        Err(BackendError::Unavailable(text)) => text,
        other => panic!("a refusal, not {other:?}"),
    }
}

/// Deletes the orphans and returns the results.
async fn delete(term: &Term, ids: &[ObjectId]) -> Vec<Deletion> {
    term.orphans
        .delete(&term.gc, "orphans", ids)
        .await
        .expect("answers")
}

fn conflict(deletion: &Deletion) -> &str {
    match deletion {
        Deletion::Refused(Refusal::Conflict(text)) => text,
        other => panic!("a conflict, not {other:?}"),
    }
}

fn commit(state: &State, world: &World, id: ObjectId) -> Command {
    let start = state.stream(world.stream).expect("the stream").end_offset;
    Command::CommitStreamSetObject {
        node: NODE,
        node_epoch: EPOCH,
        now_ms: NOW,
        request: CommitRequest {
            object: NOOP,
            object_size: 0,
            attributes: 0,
            ranges: Vec::new(),
            stream_objects: vec![CommitStreamObject {
                object: id,
                object_size: 4,
                stream: world.stream,
                start_offset: start,
                end_offset: start + 10,
                attributes: 0,
            }],
            compacted: Vec::new(),
        },
    }
}

/// Applies commands while the sweep is in progress.
async fn meanwhile(term: &Term, commands: Vec<Command>) {
    term.gc
        .guards
        .backend
        .propose("node", commands)
        .await
        .expect("proposed");
}

// infino#549, slatedb#604, slatedb#1044: deleted by a view that was not the
// newest, or while its commit was under way.
#[tokio::test]
async fn infino_549_a_commit_after_the_sweep_saves_its_object() {
    let mut env = TestEnvironment::new();
    let ids = env.abandoned(3);
    let term = env.term(at_once());
    assert_eq!(sweep(&term).await.eligible, [ids[2], ids[1], ids[0]]);
    let late = commit(&term.gc.guards.backend.latest().state, &env.world, ids[1]);
    meanwhile(&term, vec![late]).await;
    let answers = delete(&term, &ids).await;
    assert_eq!(answers[0], Deletion::Outcome(DeleteOutcome::Deleted));
    assert!(conflict(&answers[1]).contains("live"));
    assert_eq!(answers[2], Deletion::Outcome(DeleteOutcome::Deleted));
    let planned = term.gc.guards.backend.take_effects().deletes;
    let planned: Vec<u64> = planned.iter().map(|delete| delete.id).collect();
    assert_eq!(planned, [ids[0].0, ids[2].0]);
}

#[tokio::test]
async fn what_is_committed_or_uploaded_while_keys_are_listed_is_no_orphan() {
    let mut env = TestEnvironment::new();
    let ids = env.abandoned(12);
    let mut term = env.term(at_once());
    term.orphans.bounds = Bounds {
        page: 2,
        pages: 1,
        ..Bounds::default()
    };
    // One commits late; another is reserved and uploaded and its reservation is
    // lost, all behind the view that the sweep began with.
    let new = term.gc.guards.backend.latest().state.next_object_id();
    env.put_all(&[new]);
    let first = step(&term).await.expect("a portion");
    assert!(!first.complete && first.advanced);
    let late = commit(&term.gc.guards.backend.latest().state, &env.world, ids[3]);
    let prepare = Command::PrepareObject {
        node: NODE,
        node_epoch: EPOCH,
        count: 1,
        ttl_ms: 0,
        now_ms: NOW,
    };
    let expire = Command::ExpirePreparedObjects { now_ms: NOW };
    meanwhile(&term, vec![late, prepare, expire]).await;
    let found = sweep(&term).await;
    let expected: Vec<ObjectId> = ids
        .iter()
        .copied()
        .filter(|id| *id != ids[3])
        .rev()
        .collect();
    assert_eq!(found.eligible, expected);
    assert_eq!((found.found.listed, found.found.candidates), (16, 11));
}

#[tokio::test]
async fn only_the_very_keys_of_data_objects_are_looked_at() {
    let mut env = TestEnvironment::new();
    let id = env.abandoned(1)[0];
    let wal = "C4CA4238A0B923820DCC509A6F75849B/_kafka_picomq/1/1796191747112/wal/0-1";
    let others = [
        wal,
        "52674dec/DEFAULT/node-1",
        "__pico/readiness_check/4711",
        "aedile/modules/00ff",
        &aedile_storage::ModuleDigest::of(b"a module").key(),
        "10000000/DEFAULT/01",
        "20000000/DEFAULT/1",
        "10000000/DEFAULT/1#0",
        "backup/10000000/DEFAULT/1",
        "backup/lost+found/x",
    ];
    for key in others {
        env.put(key, b"not ours");
    }
    let term = env.term(at_once());
    let portion = sweep(&term).await;
    assert_eq!(portion.eligible, [id]);
    assert_eq!(
        (portion.found.listed, portion.found.objects),
        (4 + others.len() as u64, 4)
    );
}

#[tokio::test]
async fn parts_stay_for_as_long_as_a_composite_links_them() {
    let mut env = TestEnvironment::new();
    let (id, parts) = env.world.composite();
    env.put_all(&parts);
    env.put(&object_key(id.0), &composite(&parts));
    env.world.clean(&parts);
    let none: [ObjectId; 0] = [];
    assert_eq!(sweep(&env.term(at_once())).await.eligible, none);
    // A marked composite protects its parts, whatever the operation.
    env.world.compact(&[id], &[Operation::Delete]);
    assert_eq!(sweep(&env.term(at_once())).await.eligible, none);
    // Once its mark is cleaned, the composite and its parts are orphans.
    env.world.clean(&[id]);
    let mut given = sweep(&env.term(at_once())).await.eligible;
    given.sort_unstable();
    let mut expected = parts.clone();
    expected.push(id);
    expected.sort_unstable();
    assert_eq!(given, expected);
}

#[tokio::test]
async fn a_composite_that_ends_while_keys_are_listed_still_protects_its_parts() {
    let mut env = TestEnvironment::new();
    let (id, parts) = env.world.composite();
    env.put_all(&parts);
    env.put(&object_key(id.0), &composite(&parts));
    env.world.clean(&parts);
    let mut term = env.term(at_once());
    term.orphans.bounds = Bounds {
        page: 1,
        pages: 1,
        ..Bounds::default()
    };
    let first = step(&term).await.expect("a portion");
    assert!(!first.complete);
    let mut after = env.world.clone();
    after.compact(&[id], &[Operation::Delete]);
    after.clean(&[id]);
    let commands = after.commands[env.world.commands.len()..].to_vec();
    meanwhile(&term, commands).await;
    assert_eq!(sweep(&term).await.eligible, []);
}

/// As when a replica lagged, or what was deleted by mistake is restored.
#[tokio::test]
async fn a_marked_composite_that_comes_back_protects_its_parts_again() {
    let mut env = TestEnvironment::new();
    let (id, parts) = env.world.composite();
    env.put_all(&parts);
    env.world.clean(&parts);
    env.world.compact(&[id], &[Operation::Delete]);
    let mut term = env.term(at_once());
    term.orphans.bounds.pages = 1;
    term.orphans.bounds.page = 1;
    let first = step(&term).await.expect("a portion");
    assert!(!first.complete);
    env.put(&object_key(id.0), &composite(&parts));
    assert_eq!(sweep(&term).await.eligible, []);
}

#[tokio::test]
async fn a_composite_that_cannot_be_read_stops_the_sweep_live_or_marked() {
    let mut env = TestEnvironment::new();
    env.abandoned(1);
    let (id, parts) = env.world.composite();
    env.put_all(&parts);
    let whole = composite(&parts);
    let mut torn = whole.clone();
    torn.remove(20);
    env.put(&object_key(id.0), &torn);
    let text = refused(&env.term(at_once())).await;
    assert!(text.contains(&format!("composite {id}")), "{text}");
    env.world.compact(&[id], &[Operation::Delete]);
    let text = refused(&env.term(at_once())).await;
    assert!(text.contains(&format!("marked object {id}")), "{text}");
    env.put(&object_key(id.0), &whole);
    assert_eq!(sweep(&env.term(at_once())).await.eligible.len(), 1);
}

#[tokio::test]
async fn a_store_that_lacks_a_live_object_or_cannot_be_known_stops_the_sweep() {
    let mut env = TestEnvironment::new();
    env.abandoned(1);
    let gone = object_key(env.live[1].0);
    std::fs::remove_file(env.dir.path().join(&gone)).expect("it was there");
    let text = refused(&env.term(at_once())).await;
    assert!(text.contains(&gone), "{text}");
    // Without a live object, the operator must confirm the store.
    let live = env.live.clone();
    env.world.compact(&live, &[Operation::Delete; 3]);
    env.world.clean(&live);
    let text = refused(&env.term(at_once())).await;
    assert!(text.contains("--confirm-empty-store"), "{text}");
    let state = env.world.state.clone();
    let confirmed = env.term_of(state, NOW, at_once(), true);
    assert_eq!(
        sweep(&confirmed).await.eligible.len(),
        3,
        "two were left over"
    );
}

// ravel#1734, ravel#1880: an incomplete listing must delete nothing and must not be
// reported as an empty result.
#[tokio::test]
async fn ravel_1880_a_listing_that_fails_takes_nothing_and_changes_no_figure() {
    let mut env = TestEnvironment::new();
    env.abandoned(8);
    let mut term = env.term(OrphanOptions::default());
    term.orphans.bounds = Bounds {
        page: 2,
        pages: 1,
        ..Bounds::default()
    };
    let portion = sweep(&term).await;
    assert_eq!((portion.found.candidates, portion.eligible.len()), (8, 0));
    let before = term.orphans.found();
    assert!(before.is_some());
    let first = step(&term).await.expect("it starts again");
    assert!(!first.complete);
    let away = env.dir.path().with_extension("away");
    std::fs::rename(env.dir.path(), &away).expect("moved");
    let text = refused(&term).await;
    assert!(text.contains("cannot be listed"), "{text}");
    assert_eq!(term.orphans.found(), before);
    std::fs::rename(&away, env.dir.path()).expect("moved back");
}

#[tokio::test]
async fn nothing_is_deleted_that_no_complete_sweep_of_the_term_gave() {
    let mut env = TestEnvironment::new();
    let ids = env.abandoned(2);
    let term = env.term(at_once());
    assert!(conflict(&delete(&term, &ids[..1]).await[0]).contains("no sweep"));
    sweep(&term).await;
    let asked = [env.live[0], ids[0], ids[0], ObjectId(9999)];
    let answers = delete(&term, &asked).await;
    assert!(conflict(&answers[0]).contains("did not find it"));
    assert_eq!(answers[1], Deletion::Outcome(DeleteOutcome::Deleted));
    assert_eq!(answers[2], answers[1]);
    assert!(conflict(&answers[3]).contains("did not find it"));
    // A deleted orphan is not sent again.
    assert!(conflict(&delete(&term, &ids[..1]).await[0]).contains("did not find it"));
}

// thanos#1577, iceberg#4194, slatedb#204: the age counts from when it became an
// orphan, whatever its bytes' age is.
#[tokio::test]
async fn slatedb_204_an_orphan_waits_for_the_grace_and_a_new_holder_goes_on_counting() {
    let mut env = TestEnvironment::new();
    let ids = env.abandoned(2);
    let options = OrphanOptions::default();
    let mut state = env.world.state.clone();
    let mut given = 0;
    for hour in 0..=24 {
        // Each sweep is that of a new holder.
        let term = env.term_of(state.clone(), NOW + hour * HOUR_MS, options, false);
        let portion = sweep(&term).await;
        assert_eq!(portion.found.candidates, 2, "hour {hour}");
        given = portion.eligible.len();
        assert_eq!(given, if hour < 24 { 0 } else { 2 }, "hour {hour}");
        if given == 0 {
            let left = term.orphans.left();
            assert_eq!(left[0].age.first_seen, NOW);
            assert_eq!(left[0].age.counted.as_secs(), hour as u64 * 3600);
        } else {
            let answers = delete(&term, &ids).await;
            let gone = Deletion::Outcome(DeleteOutcome::Deleted);
            assert!(answers.iter().all(|answer| *answer == gone));
            // The sweep's final call removes their age records.
            assert!(!noted(&term.gc.guards.backend.latest().state).is_empty());
            sweep(&term).await;
        }
        state = term.gc.guards.backend.latest().state.clone();
    }
    assert_eq!(given, 2);
    assert!(noted(&state).is_empty());
    assert_eq!(options.grace, DAY);
}

// juicefs#2989, juicefs#5451: a crash after a delete left a stale record.
#[tokio::test]
async fn juicefs_2989_a_crash_after_the_bytes_leaves_no_note_for_ever() {
    let mut env = TestEnvironment::new();
    let ids = env.abandoned(2);
    let term = env.term(OrphanOptions::default());
    sweep(&term).await;
    let state = term.gc.guards.backend.latest().state.clone();
    assert!(!noted(&state).is_empty());
    for id in ids {
        std::fs::remove_file(env.dir.path().join(object_key(id.0))).expect("it was there");
    }
    let successor = env.term_of(state, NOW, OrphanOptions::default(), false);
    sweep(&successor).await;
    assert!(noted(&successor.gc.guards.backend.latest().state).is_empty());
}

// ravel#528, ravel#1777: a catalog that has lost records condemns everything.
#[tokio::test]
async fn ravel_528_too_many_at_once_are_held_until_the_operator_raises_the_breaker() {
    let mut env = TestEnvironment::new();
    env.abandoned(20);
    let tight = OrphanOptions {
        breaker_count: 19,
        ..at_once()
    };
    let term = env.term(tight);
    let portion = sweep(&term).await;
    let held = portion.found.held.expect("held");
    assert!(held.contains("20 of the 23"), "{held}");
    assert_eq!((portion.eligible.len(), portion.found.past_grace), (0, 20));
    let raised = OrphanOptions {
        breaker_count: 20,
        ..tight
    };
    assert_eq!(sweep(&env.term(raised)).await.eligible.len(), 20);
    let share = OrphanOptions {
        breaker_percent: 87,
        ..tight
    };
    assert_eq!(sweep(&env.term(share)).await.eligible.len(), 20);
}

// iceberg#3703, iceberg#4152, paimon#9409: the list of candidates outgrew memory.
#[tokio::test]
async fn iceberg_3703_a_sweep_keeps_a_bounded_number_and_the_next_takes_the_rest() {
    let mut env = TestEnvironment::new();
    let ids = env.abandoned(25);
    let mut term = env.term(at_once());
    term.orphans.bounds.kept = 10;
    let mut gone = Vec::new();
    for expected in [(25, 10), (15, 10), (5, 5)] {
        let portion = sweep(&term).await;
        assert_eq!(
            (portion.found.candidates, portion.eligible.len()),
            (expected.0, expected.1)
        );
        delete(&term, &portion.eligible).await;
        gone.extend(portion.eligible);
        assert_eq!(sweep(&term).await.eligible, [], "that sweep has no more");
    }
    gone.sort_unstable();
    assert_eq!(gone, ids);
}

#[tokio::test]
async fn a_long_destroyed_queue_is_looked_at_in_parts_and_then_a_sweep_begins() {
    let mut env = TestEnvironment::new();
    let ids = env.abandoned(1);
    let marked = env.world.marked(217, Operation::Delete);
    env.put_all(&marked);
    let mut term = env.term(at_once());
    term.orphans.bounds.marks = 200;
    let text = refused(&term).await;
    assert!(text.contains("17 objects of the destroyed queue"), "{text}");
    // With holds or a long undelete window, the queue may never be short.
    assert_eq!(sweep(&term).await.eligible, ids);
}

/// Its plugin was disabled, or fails each time.
#[tokio::test]
async fn an_idle_sweep_is_abandoned() {
    let mut env = TestEnvironment::new();
    env.abandoned(1);
    let term = env.term(at_once());
    assert_eq!(sweep(&term).await.eligible.len(), 1);
    let now = term.gc.guards.boot();
    for (hours, is_pinned) in [(0, true), (5, true), (7, false)] {
        term.orphans
            .abandon_if_idle(now + Duration::from_hours(hours));
        assert_eq!(term.gc.links.is_pinned(), is_pinned);
    }
}

fn hold(world: &mut World, target: &str) {
    world.apply(Command::PutKv {
        key: format!("{}{target}/1", aedile_control::hold::PREFIX),
        value: Vec::new(),
    });
}

#[tokio::test]
async fn a_held_composite_without_a_mark_protects_its_parts() {
    let mut env = TestEnvironment::new();
    let [unlinked, part, held, newer] = env.abandoned(4)[..] else {
        panic!("four ids");
    };
    let bytes = aedile_tests_support::catalog::world::composite_bytes(&[part]);
    env.put(&object_key(held.0), &bytes);
    hold(&mut env.world, &format!("object/{held}"));
    let mut eligible = sweep(&env.term(at_once())).await.eligible;
    eligible.sort_unstable();
    assert_eq!(eligible, [unlinked, newer]);

    // If it cannot be read, any older object may be a part.
    let term = env.term(at_once());
    let damaged = aedile_storage::Composite::Unreadable("damaged".to_owned());
    let now = term.gc.guards.boot();
    term.gc
        .links
        .lock()
        .record(&env.world.state, held, damaged, now);
    assert_eq!(sweep(&term).await.eligible, [newer]);
}

#[test]
fn a_stream_hold_added_during_the_check_invalidates_it() {
    let check = crate::guard::holds::check_no_new_stream_hold;
    let mut world = World::new();
    let before = world.state.clone();
    hold(&mut world, "stream/0");
    assert!(check(&before, &world.state).is_err());
    assert!(check(&world.state, &world.state).is_ok());
    assert!(check(&world.state, &before).is_ok());
}

#[tokio::test]
async fn an_approval_covers_one_sweep_of_at_most_that_many_orphans() {
    let mut env = TestEnvironment::new();
    env.abandoned(20);
    let term = env.term(OrphanOptions {
        breaker_count: 5,
        ..at_once()
    });
    let eligible = async |approved| {
        let step = term.orphans.step(&term.gc, "orphans", approved).await;
        step.expect("a step").eligible.len()
    };
    assert_eq!(
        [eligible(0).await, eligible(19).await, eligible(20).await],
        [0, 0, 20]
    );
    // The first call ends that sweep, and the second makes another.
    assert_eq!([eligible(0).await, eligible(0).await], [0, 0]);
    assert!(term.orphans.found().expect("a sweep").held.is_some());
}
