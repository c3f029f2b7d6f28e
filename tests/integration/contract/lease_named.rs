//! Many named leases on one node, and what freezes them all, on every database.

use std::time::Duration;

use aedile_lease::{Freezer, Leadership, LeaseGroup};
use aedile_tests_support::cut::at_every_await;
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::for_each_database;
use aedile_tests_support::leases::expire;
use aedile_tests_support::leases::{
    LIMIT, Native, Node, TTL, clock, options, row, shared_row, wall_ms,
};

for_each_database!(
    leases_of_one_node_are_renewed_together_and_released_apart,
    takeover_affects_only_one_lease_of_a_group,
    leases_that_expire_together_are_all_taken_over,
    nobody_holds_a_lease_while_they_are_frozen,
    a_freeze_ends_by_itself_at_its_time,
    freezing_and_unfreezing_can_be_dropped,
);

struct TestEnvironment {
    _database: Database,
    url: String,
    raw: Raw,
}

impl TestEnvironment {
    async fn new(kind: Kind) -> Self {
        let database = Database::create(kind).await.expect("a database");
        let url = database.url();
        let mut raw = database.raw().await.expect("a connection");
        raw.make_tables().await.expect("tables");
        Self {
            _database: database,
            url,
            raw,
        }
    }

    fn group(&self, node: &str) -> LeaseGroup {
        LeaseGroup::start(options(&self.url, node), clock()).expect("a group")
    }

    /// Waits until the lease expires later than `before`.
    async fn renewal(&mut self, lease: &str, before: i64) {
        let renewed = async || (self.row(lease).await.expires_at_ms > before).then_some(());
        aedile_tests_support::wait::until("a renewal", LIMIT, renewed).await;
    }

    async fn row(&mut self, lease: &str) -> aedile_tests_support::leases::LeaseRow {
        let from = format!("aedile_lease WHERE name = '{lease}'");
        row(&mut self.raw, &from).await.expect("a row")
    }
}

/// A contender for one lease of a group.
fn contend(group: &LeaseGroup, lease: &str) -> Node {
    let node = Node::of(group.keeper(lease).expect("a keeper"), clock());
    node.fit();
    node
}

async fn leases_of_one_node_are_renewed_together_and_released_apart(kind: Kind) {
    let mut env = TestEnvironment::new(kind).await;
    let group = env.group("a");
    let names = ["one", "two", "three", "it''s"];
    let mut nodes: Vec<Node> = names
        .iter()
        .map(|name| contend(&group, &name.replace("''", "'")))
        .collect();
    let mut terms = Vec::new();
    for node in &mut nodes {
        terms.push(node.term().await);
    }
    let mut before = Vec::new();
    for (name, (term, _)) in names.iter().zip(&terms) {
        let row = env.row(name).await;
        assert_eq!((&row.holder, row.epoch), (&term.holder, 1), "{name}");
        before.push(row.expires_at_ms);
    }

    for ((name, before), (_, authority)) in names.iter().zip(before).zip(&terms) {
        env.renewal(name, before).await;
        assert!(authority.holds(), "{name}");
    }
    // One is handed over, and the others never notice.
    let other = env.group("b");
    let mut successor = contend(&other, "two");
    successor.following().await;
    nodes[1].hand_over(&terms[1].0).await;
    let (next, _) = successor.term().await;
    assert_eq!(next.epoch, 2);
    assert!(terms[0].1.holds() && !terms[1].1.holds() && terms[2].1.holds());
    for node in nodes {
        node.stop().await;
    }
    assert_eq!(env.row("one").await.expires_at_ms, 0, "released");
    assert!(env.row("two").await.expires_at_ms > 0, "another's");
    // The name is free again for the group that gave it up.
    let mut again = contend(&group, "one");
    assert_eq!(again.term().await.0.epoch, 2);
    again.stop().await;
    successor.stop().await;
    group.stop().await;
    other.stop().await;
}

async fn takeover_affects_only_one_lease_of_a_group(kind: Kind) {
    let mut env = TestEnvironment::new(kind).await;
    let group = env.group("a");
    let mut one = contend(&group, "one");
    let mut two = contend(&group, "two");
    let (lost, kept) = (one.term().await, two.term().await);
    let later = wall_ms() + 60_000;
    let sql = format!(
        "UPDATE aedile_lease SET holder = 'x', epoch = 9, expires_at_ms = {later} \
         WHERE name = 'one'"
    );
    env.raw.run(&sql).await.expect("an update");
    one.lost().await;
    assert!(!lost.1.holds());
    let before = env.row("two").await.expires_at_ms;
    env.renewal("two", before).await;
    assert!(kept.1.holds(), "the answer is read for each of them");
    let taken = env.row("one").await;
    assert_eq!((taken.holder.as_str(), taken.expires_at_ms), ("x", later));
    for node in [one, two] {
        node.stop().await;
    }
    group.stop().await;
}

async fn leases_that_expire_together_are_all_taken_over(kind: Kind) {
    const LEASES: usize = 12;
    let mut env = TestEnvironment::new(kind).await;
    let all = |group: &LeaseGroup| -> Vec<Node> {
        let names = (0..LEASES).map(|number| format!("l{number}"));
        names.map(|name| contend(group, &name)).collect()
    };
    let crashing = env.group("c");
    let mut held = all(&crashing);
    for node in &mut held {
        node.term().await;
    }
    let (a, b) = (env.group("a"), env.group("b"));
    let (mut ours, mut others) = (all(&a), all(&b));
    for node in ours.iter_mut().chain(&mut others) {
        node.following().await;
    }
    let clock = clock();
    drop(held);
    let abandoned = env.row("l0").await;
    abandoned.assert_expires_within_ttl();
    expire(
        &mut env.raw,
        &format!("aedile_lease WHERE holder = '{}'", abandoned.holder),
    )
    .await;
    for (one, other) in ours.iter_mut().zip(&mut others) {
        let taken = clock.timeout(LIMIT, async {
            tokio::select! {
                biased;
                _ = one.term() => {}
                _ = other.term() => {}
            }
        });
        taken.await.expect("it is taken");
    }

    for node in ours.into_iter().chain(others) {
        node.stop().await;
    }
    for group in [a, b, crashing] {
        group.stop().await;
    }
}

async fn nobody_holds_a_lease_while_they_are_frozen(kind: Kind) {
    let mut env = TestEnvironment::new(kind).await;
    let (mut one, mut two) = (
        Node::start(options(&env.url, "a")),
        Node::idle(options(&env.url, "b")),
    );
    let (term, authority) = one.term().await;
    two.fit();
    two.following().await;
    let group = env.group("a");
    let mut named = contend(&group, "one");
    let (_, of_named) = named.term().await;

    let freezer = Freezer::new(env.url.clone(), clock());
    let frozen = freezer.freeze("ann (it's \\ OPS-7)", None).await;
    let frozen = frozen.expect("it is frozen");
    assert_eq!((frozen.epoch, frozen.until_ms), (term.epoch + 1, None));
    let by = |now: &Leadership| match now {
        Leadership::Follower { seen: Some(seen) } => seen.frozen().map(str::to_owned),
        _ => None,
    };
    for node in [&mut one, &mut two, &mut named] {
        let now = node.until("frozen", |now| by(now).is_some()).await;
        assert_eq!(by(&now).as_deref(), Some("ann (it's \\ OPS-7)"));
    }
    assert!(!authority.holds() && !of_named.holds());
    // Neither a node that starts later, nor one with a name of its own, nor PicoMQ's.
    let mut late = contend(&group, "two");
    late.until("frozen", |now| by(now).is_some()).await;
    let mut native = Native::new(
        Database::raw(&env._database).await.expect("a connection"),
        "node-1-1",
    );
    assert!(!native.acquire(TTL).await);
    clock().sleep(2 * TTL).await;
    for node in [&one, &two, &named, &late] {
        assert!(by(&node.now()).is_some(), "{:?}", node.now());
    }
    // Frozen anew, it says who and until when.
    let again = freezer.freeze("bob", Some(Duration::from_secs(3600))).await;
    let again = again.expect("it is frozen");
    assert!(
        again.by == "bob" && again.until_ms > Some(wall_ms()),
        "{again:?}"
    );

    let thawed = freezer
        .unfreeze()
        .await
        .expect("an answer")
        .expect("it was");
    assert_eq!((thawed.by.as_str(), thawed.epoch), ("bob", again.epoch));
    assert_eq!(freezer.unfreeze().await.expect("an answer"), None);
    named.term().await;
    late.term().await;
    let (next, _) = tokio::select! {
        biased;
        next = one.term() => next,
        next = two.term() => next,
    };
    assert_eq!(next.epoch, again.epoch + 1);
    for node in [one, two, named, late] {
        node.stop().await;
    }
    group.stop().await;
    assert_eq!(
        shared_row(&mut env.raw).await.expect("a row").expires_at_ms,
        0
    );
}

async fn a_freeze_ends_by_itself_at_its_time(kind: Kind) {
    let env = TestEnvironment::new(kind).await;
    let freezer = Freezer::new(env.url.clone(), clock());
    let length = Duration::from_secs(3);
    let began = clock().boot();
    let frozen = freezer.freeze("ann", Some(length)).await.expect("frozen");
    let left = frozen.until_ms.expect("an end") - wall_ms();
    assert!(left <= 3_000, "frozen for another {left} ms");
    let mut node = Node::start(options(&env.url, "a"));
    let group = env.group("a");
    let mut named = contend(&group, "one");
    node.term().await;
    named.term().await;
    let took = clock().boot().since(began);
    assert!(took >= length, "{took:?}");
    node.stop().await;
    named.stop().await;
    group.stop().await;
}

async fn freezing_and_unfreezing_can_be_dropped(kind: Kind) {
    let env = TestEnvironment::new(kind).await;
    let freezer = Freezer::new(&env.url, clock());
    let mut cuts = at_every_await(async |cut| {
        let through = cut.off(freezer.freeze("ann", None)).await.is_some();
        // Whatever became of that, the next word holds.
        let frozen = freezer.freeze("bob", None).await.expect("frozen");
        assert_eq!(frozen.by, "bob", "{cut:?}");
        through
    })
    .await;
    cuts += at_every_await(async |cut| {
        freezer.freeze("ann", None).await.expect("frozen");
        let through = cut.off(freezer.unfreeze()).await.is_some();
        freezer.unfreeze().await.expect("an answer");
        let mut node = Node::of(
            aedile_lease::Keeper::start(options(&env.url, "a"), clock()).expect("a keeper"),
            clock(),
        );
        node.fit();
        let (term, _) = node.term().await;
        node.hand_over(&term).await;
        node.stop().await;
        through
    })
    .await;
    assert!(cuts >= 2, "{cuts}");
}
