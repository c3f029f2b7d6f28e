//! Checks a cluster's invariants from outside, once it has settled.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::databases::Raw;
use crate::s3::S3Server;
use aedile_state::Command;
use aedile_storage::object_key;

use super::nodes::Nodes;
use super::registers::{FENCED, Found, UNFENCED, judge, writes};
use super::witness::Witness;
use crate::wait::{clock, until};
use crate::{catalog, inspect, runs};

/// How long the cluster may take to settle. This allows for the backoff after repeatedly
/// rejected deletes.
const REST: Duration = Duration::from_secs(300);

/// The poll interval while the cluster settles.
const LOOK: Duration = Duration::from_millis(100);

/// The message that a node logs when another writer's snapshot matches its state byte for byte.
const SAME: &str = "another node's snapshot matches this node's state";

/// The results of the checks.
#[derive(Debug)]
pub struct Verdict {
    /// The number of live objects, all intact in storage.
    pub live: usize,
    /// The number of destroyed objects, all absent from storage.
    pub destroyed: usize,
    /// The results for the register deployed with `--fenced`.
    pub fenced: Found,
    /// The results for the register deployed without `--fenced`.
    pub unfenced: Found,
    /// Pairs of ticks from different terms that overlap in the run history. The times come from
    /// the nodes, so clock skew can inflate this count.
    pub overlaps: usize,
}

/// Waits until every node is healthy and no work remains.
///
/// # Panics
/// The wait times out. The message describes what remains.
pub async fn rest(nodes: &mut Nodes, raw: &mut Raw) {
    let clock = clock();
    let end = clock.boot() + REST;
    while let Some(left) = unrest(nodes, raw).await {
        assert!(clock.boot() < end, "not at rest within {REST:?}: {left}");
        nodes.revive();
        clock.sleep(LOOK).await;
    }
}

/// Describes the remaining work or the unhealthy nodes, if any.
async fn unrest(nodes: &Nodes, raw: &mut Raw) -> Option<String> {
    let counts = inspect::state(raw).await.counts();
    if counts.marks + counts.reservations > 0 {
        let (marks, reservations) = (counts.marks, counts.reservations);
        return Some(format!("{marks} marks, {reservations} reservations"));
    }
    let last = raw.last().await.expect("the log can be read");
    // Select nodes that are healthy, caught up and have a recent heartbeat.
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

/// Checks all invariants of a settled cluster.
///
/// # Panics
/// An invariant is violated.
pub async fn judge_all(
    nodes: &Nodes,
    raw: &mut Raw,
    server: &S3Server,
    mut witness: Witness,
) -> Verdict {
    same_state_everywhere(nodes, raw, &mut witness).await;
    assert!(witness.wrong.is_empty(), "{:#?}", witness.wrong);
    let (state, commands) = witness.replay();

    // Check the stored objects.
    let live = inspect::live(&state);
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
        assert!(bytes == catalog::content(&key), "{key} was changed");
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
    // Detect panics by exit code too, because the message may have been lost.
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

/// Makes every node compare its state with a snapshot built only from the recorded rows.
async fn same_state_everywhere(nodes: &Nodes, raw: &mut Raw, witness: &mut Witness) {
    let (index, _) = until("a snapshot of all rows", REST, async || {
        let note = Command::PutKv {
            key: "/judged".to_owned(),
            value: Vec::new(),
        };
        let index = catalog::append(raw, vec![note]).await;
        witness.look(raw).await.ok()?;
        let payload = witness.replay().0.encode_snapshot();
        // A node may already have stored a snapshot at this index.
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
            let logged =
                |line: &str| line.contains(SAME) && line.contains(&format!("index={index}"));
            log.lines().any(logged).then_some(())
        })
        .await;
    }
    let diverged = raw.texts("SELECT node || ': ' || reason FROM aedile_divergence");
    assert_eq!(diverged.await.expect("a look"), Vec::<String>::new());
}

/// Asserts that the run history matches the lease holders. Returns the number of overlaps
/// between ticks of the same plugin in different terms.
async fn history(raw: &mut Raw, holders: &BTreeMap<i64, String>) -> usize {
    let runs = runs::after(raw, 0).await;
    assert!(!runs.is_empty(), "nothing is on record");
    let mut of_epoch: BTreeMap<i64, &str> = BTreeMap::new();
    for run in &runs {
        let (epoch, node) = (run.epoch, run.node.as_str());
        let known = *of_epoch.entry(epoch).or_insert(node);
        assert_eq!(known, node, "two nodes ran in epoch {epoch}");
        if let Some(holder) = holders.get(&epoch) {
            let lease = inspect::Lease {
                holder: holder.clone(),
                epoch,
                expires: 0,
            };
            assert!(lease.names(node), "{node} ran in epoch {epoch} of {holder}");
        }
    }
    runs::overlaps(&runs).len()
}
