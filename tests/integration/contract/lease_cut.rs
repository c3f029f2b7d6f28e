//! Keepers that are dropped in every state, and what is asked of them dropped at
//! every await: the lease goes on to the next in time, and no term comes back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use aedile_lease::{Leadership, Term};
use aedile_tests_support::databases::{Database, Kind, Raw};
use aedile_tests_support::for_each_database;
use aedile_tests_support::leases::{Held, LIMIT, LeaseRow, Node, TTL, clock, named, row};
use aedile_tests_support::logs::until;
use tokio::task::JoinSet;

for_each_database!(
    a_keeper_can_be_dropped_in_every_state,
    keeper_calls_are_cancel_safe,
);

/// So many leases at a time, since each takes two connections.
const AT_ONCE: usize = 10;

/// A lease of its own for one case, on a database that cases share.
struct Case {
    url: String,
    lease: String,
    held: Held,
    node: Node,
}

impl Case {
    /// A keeper whose thread can be held. Its connection has a name of its own.
    fn new(url: &str, lease: String) -> Self {
        let own = if url.starts_with("postgres") {
            let separator = if url.contains('?') { '&' } else { '?' };
            format!("{url}{separator}application_name={lease}")
        } else {
            url.to_owned()
        };
        let held = Held::default();
        let node = Node::idle_by(named(&own, "dropped", &lease), Arc::new(held.clone()));
        Self {
            url: url.to_owned(),
            lease,
            held,
            node,
        }
    }

    /// Checks that another node acquires the lease at a higher epoch.
    async fn goes_on(url: &str, lease: &str, epoch: u64) {
        let mut next = Node::start(named(url, "next", lease));
        let (term, _) = next.term().await;
        assert!(term.epoch > epoch, "{lease}: {} after {epoch}", term.epoch);
        next.stop().await;
    }
}

/// The lease's epoch, or 0 without a row. Also checks that it expires within one TTL.
async fn epoch_of(raw: &mut Raw, lease: &str) -> u64 {
    let tables = raw.integers("SELECT count(*) FROM aedile_lease").await;
    if tables.is_err() {
        return 0;
    }
    let found = row(raw, &format!("aedile_lease WHERE name = '{lease}'")).await;
    found
        .inspect(LeaseRow::assert_expires_within_ttl)
        .map_or(0, |row| u64::try_from(row.epoch).expect("an epoch"))
}

/// Wait until a lease is given up, not merely lapsed.
async fn released(url: &str, lease: &str) {
    let mut raw = Raw::connect(url).await.expect("a connection");
    let from = format!("aedile_lease WHERE name = '{lease}'");
    let clock = clock();
    let end = clock.boot() + LIMIT;
    loop {
        let row = row(&mut raw, &from).await.expect("a row");
        if row.expires_at_ms == 0 {
            break;
        }
        assert!(clock.boot() < end, "it was never released: {row:?}");
        clock.sleep(Duration::from_millis(5)).await;
    }
    raw.close().await.expect("closed");
}

/// MariaDB's count of connections besides the asking one.
const OTHERS: &str = "SELECT count(*) FROM information_schema.processlist \
                      WHERE db = database() AND id <> connection_id()";

/// Wait until the keepers of these leases have no connection.
async fn gone(kind: Kind, raw: &mut Raw, prefix: &str) {
    until("every connection is closed", async || match kind {
        Kind::Postgres => {
            let left = format!(
                "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE '{prefix}%'"
            );
            (raw.integers(&left).await.ok()? == [0]).then_some(())
        }
        Kind::Mariadb => (raw.integers(OTHERS).await.ok()? == [0]).then_some(()),
        // Only the last connection may change it.
        Kind::Sqlite => raw
            .texts("PRAGMA journal_mode = DELETE")
            .await
            .ok()
            .map(drop),
    })
    .await;
}

fn state(now: &Leadership) -> &'static str {
    match now {
        Leadership::Ineligible { .. } => "ineligible",
        Leadership::Follower { .. } => "following",
        Leadership::Holder { .. } => "holding",
        Leadership::Unreachable { .. } => "unreachable",
        Leadership::WrongRole { .. } => "wrong role",
    }
}

async fn a_keeper_can_be_dropped_in_every_state(kind: Kind) {
    let database = Database::create(kind).await.expect("a database");
    let url = database.url();
    // It comes first, because connections that race to give a new SQLite file its write-ahead log fail.
    let mut raw = database.raw().await.expect("a connection");
    let mut states = BTreeSet::new();
    // Before it may contend; then it connects, makes the row, takes it, and renews
    // a few times.
    let waits: Vec<usize> = (0..40).collect();
    for waits in waits.chunks(AT_ONCE) {
        let mut cases = JoinSet::new();
        for wait in waits.iter().copied() {
            let url = url.clone();
            cases.spawn(async move {
                let Case {
                    url,
                    lease,
                    held,
                    node,
                } = Case::new(&url, format!("drop{wait}x"));
                if wait > 0 {
                    held.at(wait);
                    node.fit();
                    let stands = clock().timeout(LIMIT, held.stands()).await;
                    stands.expect("whoever contends has a timer");
                }
                let now = node.now();
                let mut shown = node.keeper().leadership();
                drop(node);
                let authority = now.holding().map(|(_, authority)| authority.clone());
                assert!(authority.is_none_or(|authority| !authority.holds()));
                assert!(shown.borrow_and_update().holding().is_none());
                held.let_go();
                let mut raw = Raw::connect(&url).await.expect("a connection");
                let epoch = epoch_of(&mut raw, &lease).await;
                Case::goes_on(&url, &lease, epoch).await;
                assert!(shown.borrow().holding().is_none(), "it came back");
                raw.close().await.expect("closed");
                state(&now)
            });
        }
        while let Some(case) = cases.join_next().await {
            states.insert(case.expect("a case"));
        }
    }
    gone(kind, &mut raw, "drop").await;
    for state in ["ineligible", "following", "holding"] {
        assert!(states.contains(state), "never dropped while {state}");
    }
}

/// What is asked of a keeper.
#[derive(Clone, Copy, Debug)]
enum Asked {
    Release,
    StepDown,
    Stop,
}

const ASKED: [Asked; 3] = [Asked::Release, Asked::StepDown, Asked::Stop];

/// Most sweeps until each of them was dropped once.
const SWEEPS: usize = 50;

/// Ask it, and drop the future while the keeper's thread stands at this wait after
/// that. Whether it had ended before.
async fn dropped(mut case: Case, asked: Asked, wait: usize) -> bool {
    case.node.fit();
    let (term, authority): (Term, _) = case.node.term().await;
    let Case {
        url,
        lease,
        held,
        node,
    } = case;
    let mut shown = node.keeper().leadership();
    // First: the keeper is not to come further before it is asked.
    held.at(wait);
    if matches!(asked, Asked::Release) {
        node.make_ineligible();
    }
    let mut kept = None;
    let through = match asked {
        Asked::Stop => tokio::select! {
            biased;
            () = node.stop() => true,
            () = held.stands() => false,
        },
        Asked::Release | Asked::StepDown => {
            let through = tokio::select! {
                biased;
                () = async {
                    match asked {
                        Asked::Release => node.keeper().release(&term).await,
                        _ => node.keeper().step_down(&term, 5 * TTL).await,
                    }
                } => true,
                () = held.stands() => false,
            };
            kept = Some(node);
            through
        }
    };
    held.let_go();
    if kept.is_some() {
        // The request was heard, whoever waits for its answer.
        released(&url, &lease).await;
    }
    Case::goes_on(&url, &lease, term.epoch).await;
    assert!(!authority.holds(), "{asked:?}: the term goes on");
    if let Some(node) = kept {
        assert!(shown.borrow_and_update().holding().is_none());
        node.stop().await;
    }
    through
}

async fn keeper_calls_are_cancel_safe(kind: Kind) {
    let database = Database::create(kind).await.expect("a database");
    let url = database.url();
    let mut cuts = [0; ASKED.len()];
    // What is answered at once has waited nowhere, and on a busy machine that happens: a
    // sweep may not meet all of them.
    for sweep in 0..SWEEPS {
        for wait in 1.. {
            let mut cases = JoinSet::new();
            for (which, asked) in ASKED.into_iter().enumerate() {
                let lease = format!("ask{asked:?}{sweep}x{wait}x").to_lowercase();
                let case = Case::new(&url, lease);
                cases.spawn(async move { (which, dropped(case, asked, wait).await) });
            }
            let ended = cases.join_all().await;
            for &(which, through) in &ended {
                cuts[which] += usize::from(!through);
            }
            if ended.iter().all(|&(_, through)| through) {
                break;
            }
        }
        if !cuts.contains(&0) {
            break;
        }
    }
    let mut raw = database.raw().await.expect("a connection");
    gone(kind, &mut raw, "ask").await;
    println!("{kind:?}: dropped {cuts:?} times of {ASKED:?}");
    assert!(!cuts.contains(&0), "{cuts:?} of {ASKED:?}");
}
