//! Two leaders that work on one backlog, and a leader that dies with deletes in flight.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::{HashMap, HashSet};

use aedile_state::{Changes, Command};
use aedile_storage::object_key;
use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment, drained, leader, logged};
use aedile_tests_support::s3::S3Server;
use aedile_tests_support::wait::until;
use aedile_tests_support::{catalog, inspect};

struct Pair {
    env: Environment,
    server: S3Server,
}

impl Pair {
    async fn new(live: usize, marked: usize) -> Self {
        let server = S3Server::start("records").await.unwrap();
        let env = Environment::without_bytes(Kind::Postgres, live, marked).await;
        for key in env.catalog.keys() {
            server.put(&key, &catalog::content(&key)).unwrap();
        }
        Self { env, server }
    }

    fn node(&self, name: &str, ttl: &str) -> Node {
        let uri = self.server.uri();
        let args = [
            "--meta-url",
            self.env.url(),
            "--storage",
            &uri,
            "--ttl",
            ttl,
            "--heartbeat",
            "1s",
        ];
        Node::start_with(name, self.env.dir(), &args, &self.server.environment())
    }

    /// How often the delete of each destroyed object was asked for. A node that
    /// starts also asks for a key that nobody has, to see what the store does.
    fn asked(&self) -> HashMap<String, usize> {
        let mut asked = self.server.faults().asked();
        let marked: HashSet<String> = self
            .env
            .catalog
            .marked
            .iter()
            .map(|&id| object_key(id))
            .collect();
        asked.retain(|key, _| marked.contains(key));
        asked
    }

    /// Nothing live is gone, nothing destroyed is left.
    fn bytes_are_right(&self) {
        let made = &self.env.catalog;
        assert!(
            made.live
                .iter()
                .all(|&id| self.server.holds(&object_key(id))),
            "a live byte is gone"
        );
        assert!(
            made.marked
                .iter()
                .all(|&id| !self.server.holds(&object_key(id))),
            "bytes are left"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_forced_holders_apply_each_command_once() {
    let mut pair = Pair::new(150, 0).await;
    let mut raw = pair.env.raw().await;
    // With so long a lease its holder next looks at the row after 75 s.
    let a = pair.node("a", "5m");
    let (_, first, _) = leader(&mut raw, &[&a], BOUND).await;
    let b = pair.node("b", "5m");
    until("b is up", BOUND, async || {
        let nodes = raw.texts("SELECT node FROM aedile_node").await.ok()?;
        nodes.iter().any(|node| node == "b").then_some(())
    })
    .await;
    // The row is taken from under the holder, and whoever waits is woken.
    raw.run(
        "UPDATE meta_lease SET holder = '', expires_at_ms = 0 WHERE id = 0; NOTIFY aedile_lease, 'meta_lease'",
    )
    .await
    .unwrap();
    let (_, second, _) = leader(&mut raw, &[&b], BOUND).await;
    assert!(
        second.epoch > first.epoch,
        "{} follows {}",
        second.epoch,
        first.epoch
    );
    logged(&b, "leading epoch").await;
    // Now there is work, for both: the store answers neither before each of
    // them has asked.
    pair.server.faults().hold_deletes();
    pair.env.catalog.marked = pair.env.catalog.live.split_off(50);
    catalog::destroyed(&mut raw, &pair.env.catalog.marked).await;
    until("both wait for the store", BOUND, async || {
        (pair.server.faults().bulk_in_flight() == 2).then_some(())
    })
    .await;
    pair.server.faults().let_deletes_go();
    let took = drained(&mut raw, BOUND * 2).await;
    let asked = pair.asked();
    assert_eq!(asked.len(), 100);
    // More often if the store held one back for longer than a request may take.
    assert!(
        asked.values().all(|&times| times >= 2),
        "each asks for every delete: {asked:?}"
    );
    assert!(
        !a.log().contains("term is ending"),
        "one of them was not leading any more"
    );

    // Each takes all of it for done: to one of them, its clean was redundant.
    until("each has cleaned", BOUND, async || {
        let rows = raw.texts("SELECT status FROM aedile_node").await.ok()?;
        let cleaned = rows.iter().filter(|row| row.contains("\"cleaned\":100.0"));
        (cleaned.count() == 2).then_some(())
    })
    .await;
    let commands = inspect::after(&mut raw, pair.env.catalog.index).await;
    let (mut cleaned, mut twins) = (0, 0);
    for (command, outcome) in &commands {
        let Command::CleanDestroyedObjects { objects } = command else {
            continue;
        };
        let applied = outcome.as_ref().expect("a clean is never rejected");
        let count = match &applied.changes {
            Changes::None => 0,
            Changes::All => objects.len(),
            Changes::Items(changed) => changed.iter().filter(|&&changed| changed).count(),
        };
        cleaned += count;
        twins += objects.len() - count;
    }
    println!(
        "two holders, 100 marks: drained in {took:?} by {} commands; {twins} twins in the log were redundant",
        commands.len()
    );
    assert_eq!(cleaned, 100, "each mark is cleaned once");
    pair.bytes_are_right();
    // Both read the same log to the same end, and neither stumbled.
    let last = raw.last().await.unwrap();
    until("both have applied it all", BOUND, async || {
        let all = raw
            .integers("SELECT count(*) FROM aedile_node WHERE applied_idx = (SELECT max(idx) FROM meta_log)")
            .await
            .ok()?;
        (all == [2]).then_some(())
    })
    .await;
    assert_eq!(raw.last().await.unwrap(), last, "one of them still appends");
    for node in [&a, &b] {
        assert!(!node.log().contains("poison"), "{}", node.log());
    }
}
