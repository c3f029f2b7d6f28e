//! What must hold of a cluster once it has rest, judged from outside.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use aedile_state::Command;
use aedile_storage::object_key;
use aedile_tests_support::databases::Raw;
use aedile_tests_support::s3::S3Server;

use super::nodes::Nodes;
use super::registers::{FENCED, Found, UNFENCED, judge, writes};
use super::witness::Witness;
use crate::wait::{clock, until};
use crate::{cluster, outside, runs};

/// How long the cluster may take to come to rest: an object whose delete was
/// refused again and again is left alone for a while.
const REST: Duration = Duration::from_secs(300);

/// How often it is looked whether it has.
const LOOK: Duration = Duration::from_millis(100);

/// What a node says when a snapshot that it did not write is its own state, byte
/// for byte.
const SAME: &str = "another node's snapshot matches this node's state";

/// What was found.
#[derive(Debug)]
pub struct Verdict {
    /// Live objects, each with its bytes.
    pub live: usize,
    /// Objects that were destroyed, none with bytes.
    pub destroyed: usize,
    /// The register that is fenced.
    pub fenced: Found,
    /// The one that is not.
    pub unfenced: Found,
    /// Pairs of ticks of two terms that overlapped, by the run history. Its times
    /// are those of the nodes: one whose clock is off adds to this.
    pub overlaps: usize,
}

/// Wait until every node is well and nothing is left to do.
///
/// # Panics
/// That takes too long; it says what is left.
pub async fn rest(nodes: &mut Nodes, raw: &mut Raw) {
    let clock = clock();
    let end = clock.boot() + REST;
    while let Some(left) = unrest(nodes, raw).await {
        assert!(clock.boot() < end, "not at rest within {REST:?}: {left}");
        nodes.revive();
        clock.sleep(LOOK).await;
    }
}

/// What is left to do, or which nodes are not well.
async fn unrest(nodes: &Nodes, raw: &mut Raw) -> Option<String> {
    let counts = outside::state(raw).await.counts();
    if counts.marks + counts.reservations > 0 {
        let (marks, reservations) = (counts.marks, counts.reservations);
        return Some(format!("{marks} marks, {reservations} reservations"));
    }
    let last = raw.last().await.expect("the log can be read");
    // Healthy, up to date, and heard of in the last seconds.
    let well = format!(
        "SELECT node FROM aedile_node WHERE applied_idx = {last} AND status LIKE '%\"log\":null%' \
         AND seen_ms > (SELECT max(seen_ms) - 3000 FROM aedile_node)"
    );
    let well = raw.texts(&well).await.expect("the nodes' rows");
    let names = nodes.all().iter().map(|node| node.name.as_str());
    let ill: Vec<&str> = names
        .filter(|name| !well.iter().any(|well| well == name))
        .collect();
    (!ill.is_empty()).then(|| format!("{ill:?} are not well"))
}

/// Judge a cluster that has come to rest.
///
/// # Panics
/// Something does not hold.
pub async fn judge_all(
    nodes: &Nodes,
    raw: &mut Raw,
    server: &S3Server,
    mut witness: Witness,
) -> Verdict {
    same_state_everywhere(nodes, raw, &mut witness).await;
    assert!(witness.wrong.is_empty(), "{:#?}", witness.wrong);
    let (state, commands) = witness.replay();

    // Bytes.
    let live = outside::live(&state);
    let mut committed = BTreeSet::new();
    for (command, outcome) in &commands {
        if let (Command::CommitStreamSetObject { request, .. }, Ok(_)) = (command, outcome) {
            let objects = request.stream_objects.iter();
            committed.extend(objects.map(|object| object.object.0));
        }
    }
    for &id in &live {
        let key = object_key(id);
        let bytes = std::fs::read(server.folder().join(&key));
        let bytes = bytes.unwrap_or_else(|error| panic!("the live object {key}: {error}"));
        assert!(bytes == cluster::content(&key), "{key} was changed");
    }
    let destroyed: Vec<u64> = committed.difference(&live).copied().collect();
    let left = destroyed
        .iter()
        .filter(|&&id| server.holds(&object_key(id)));
    let left: Vec<&u64> = left.collect();
    assert!(
        left.is_empty(),
        "destroyed, and their bytes are there: {left:?}"
    );

    let fenced = judge(&writes(FENCED, &commands));
    assert!(fenced.writes > 0, "nobody wrote the fenced register");
    assert_eq!((fenced.stale, fenced.lost), (0, 0), "{fenced:?}");
    // Key writes are fenced without `--fenced` too.
    let unfenced = judge(&writes(UNFENCED, &commands));
    assert_eq!((unfenced.stale, unfenced.lost), (0, 0), "{unfenced:?}");
    // A panic: its words may be lost.
    let panicked = nodes.ends.iter().find(|(code, _)| *code == Some(101));
    assert_eq!(panicked, None);
    for node in nodes.all() {
        let log = node.log();
        let panicked = log.lines().find(|line| line.contains("panicked"));
        assert_eq!(panicked, None, "{} panicked", node.name);
    }
    Verdict {
        live: live.len(),
        destroyed: destroyed.len(),
        fenced,
        unfenced,
        overlaps: history(raw, &witness.holders).await,
    }
}

/// Every node compares its state with a snapshot that was made of the rows alone.
async fn same_state_everywhere(nodes: &Nodes, raw: &mut Raw, witness: &mut Witness) {
    let (index, _) = until("a snapshot of all rows", REST, async || {
        let note = Command::PutKv {
            key: "/judged".to_owned(),
            value: Vec::new(),
        };
        let index = cluster::append(raw, vec![note]).await;
        witness.look(raw).await.ok()?;
        let payload = witness.replay().0.encode_snapshot();
        // A node may have stored one there itself.
        raw.store_snapshot(index, &payload)
            .await
            .ok()?
            .then_some(index)
    })
    .await;
    for node in nodes.all() {
        let what = format!("{} finds its own state in row {index}", node.name);
        until(&what, REST, async || {
            let log = node.log();
            let said = |line: &str| line.contains(SAME) && line.contains(&format!("index={index}"));
            log.lines().any(said).then_some(())
        })
        .await;
    }
    let diverged = raw.texts("SELECT node || ': ' || reason FROM aedile_divergence");
    assert_eq!(diverged.await.expect("a look"), Vec::<String>::new());
}

/// The run history agrees with who held the lease. Returns how many ticks ran while
/// one of the same plugin in another term did.
async fn history(raw: &mut Raw, holders: &BTreeMap<i64, String>) -> usize {
    let runs = runs::after(raw, 0).await;
    assert!(!runs.is_empty(), "nothing is on record");
    let mut of_epoch: BTreeMap<i64, &str> = BTreeMap::new();
    for run in &runs {
        let (epoch, node) = (run.epoch, run.node.as_str());
        let known = *of_epoch.entry(epoch).or_insert(node);
        assert_eq!(known, node, "two nodes ran in epoch {epoch}");
        if let Some(holder) = holders.get(&epoch) {
            let lease = outside::Lease {
                holder: holder.clone(),
                epoch,
                expires: 0,
            };
            assert!(lease.names(node), "{node} ran in epoch {epoch} of {holder}");
        }
    }
    runs::overlaps(&runs).len()
}
