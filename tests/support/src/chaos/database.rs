//! Injects faults into the database and the connections to it.

use std::time::Duration;

use crate::databases::{Cluster, Raw};
use crate::proxy::Proxy;

use super::{Fault, Hand};
use crate::wait::clock;

/// The targets of database faults: the server, if any, and each node's proxy to it.
#[derive(Debug)]
pub struct ChaosEnvironment {
    /// A direct database URL that bypasses the nodes' proxies.
    pub url: String,
    /// The server.
    pub server: Option<Cluster>,
    /// One proxy per node.
    pub ways: Vec<Proxy>,
}

impl ChaosEnvironment {
    /// Injects faults until the schedule is finished.
    pub async fn suffer(&mut self, hand: &mut Hand) {
        while let Some(fault) = hand.next().await {
            let fired = self.fault(fault, hand).await;
            hand.note(fault, fired.unwrap_or(false));
        }
    }

    /// Returns whether the fault took effect, or `None` if the database was unavailable.
    async fn fault(&mut self, fault: Fault, hand: &mut Hand) -> Option<bool> {
        let clock = clock();
        match fault {
            Fault::Terminate => {
                let mut raw = Raw::connect(&self.url).await.ok()?;
                let ended = raw.integers(TERMINATE).await.ok()?;
                Some(ended[0] > 0)
            }
            Fault::Crash => {
                let server = self.server.as_mut().expect("a server");
                server.crash().expect("the server runs");
                let gone = Raw::connect(&self.url).await.is_err();
                clock.sleep(hand.dice.time(100, 3000)).await;
                server.restart().await.expect("the server recovers");
                Some(gone)
            }
            Fault::BlackHole => {
                let way = &self.ways[hand.dice.below(self.ways.len())];
                let used = *way.connections().borrow() > 0;
                way.black_hole();
                clock.sleep(hand.dice.time(500, 5000)).await;
                // Deliver the withheld traffic.
                way.open();
                Some(used)
            }
            Fault::Exhaust => {
                let mut taken = Vec::new();
                let full = take_all(&self.url, &mut taken).await;
                // Disconnect the nodes and take their slots, so that they cannot reconnect.
                taken.first_mut()?.integers(TERMINATE_NODES).await.ok()?;
                let full = take_all(&self.url, &mut taken).await && full;
                clock.sleep(hand.dice.time(1000, 3000)).await;
                Some(full)
            }
            Fault::Lock => {
                let mut raw = Raw::connect(&self.url).await.ok()?;
                raw.run("BEGIN IMMEDIATE").await.ok()?;
                clock.sleep(hand.dice.time(100, 2500)).await;
                raw.run("ROLLBACK").await.ok()?;
                Some(true)
            }
            other => panic!("{other:?} is not done to a database"),
        }
    }
}

const TERMINATE: &str = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity \
     WHERE pid <> pg_backend_pid() AND datname = current_database()";

const TERMINATE_NODES: &str = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity \
     WHERE application_name LIKE 'aedile%'";

/// Opens connections until one fails. Returns whether the connection limit was the cause.
async fn take_all(url: &str, taken: &mut Vec<Raw>) -> bool {
    let clock = clock();
    let limit = clock.boot() + Duration::from_secs(20);
    while clock.boot() < limit {
        match Raw::connect(url).await {
            Ok(raw) => taken.push(raw),
            Err(sqlx::Error::Database(error)) => return error.code().as_deref() == Some("53300"),
            Err(_) => return false,
        }
    }
    false
}
