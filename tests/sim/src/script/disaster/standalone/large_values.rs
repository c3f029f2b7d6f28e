//! A job rewrites a large key, while the store, the links and the nodes fail.
//!
//! The checks see only the tables and the names in the store, and take their limits from the manual.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aedile_ops::recovery::Restore;
use aedile_state::Command;

use super::{BACKUP_DELAY, Jobs, NODES, ROW_LIMIT};
use crate::database::Tables;
use crate::plan::Fault;
use crate::script::disaster::Scenario;
use crate::world::Server;

const KEY: &str = "aedile/kv/job/large";
/// What the log may hold above and below the snapshot of a small state.
const MAX_BYTES: usize = 2 * (8 << 20);
const STEP: Duration = Duration::from_millis(200);
const OUTAGE: Duration = Duration::from_secs(40);

/// Compares each state of the tables with the one before it.
struct Witness {
    before: Tables,
    /// The index of every row that has a nonce.
    appended: BTreeMap<Arc<[u8]>, u64>,
}

/// The last row that has been deleted.
fn truncated(tables: &Tables) -> u64 {
    (tables.rows.get_min()).map_or(tables.last(), |(index, _)| index - 1)
}

impl Witness {
    fn check(&mut self, scenario: &Scenario) {
        let tables = scenario.tables();
        let files = scenario
            .picomq
            .bucket(|bucket| bucket.keys("aedile/backup/0"));
        let last_row = |key: &String| key.rsplit('/').next()?.split('-').nth(1)?.parse().ok();
        let archived: u64 = files.iter().filter_map(last_row).max().unwrap_or(0);
        let [previous, snapshot] =
            [&self.before, &tables].map(|tables| tables.snapshot_index().unwrap_or(0));
        assert!(
            snapshot <= previous.max(archived) || snapshot >= previous + ROW_LIMIT,
            "an early snapshot at row {snapshot} hides unarchived rows after {archived}"
        );
        let allowed = archived.max(snapshot.saturating_sub(ROW_LIMIT));
        assert!(
            truncated(&tables) <= truncated(&self.before).max(allowed),
            "a truncation has deleted unarchived rows after {allowed}"
        );
        for (index, row) in tables.rows.range(self.before.last() + 1..) {
            const NONCE: &[u8] = b"aedile/nonce/";
            if (row.windows(NONCE.len()).rev().take(512)).any(|bytes| bytes == NONCE) {
                let earlier = self.appended.insert(row.clone(), *index);
                assert_eq!(earlier, None, "row {index} was appended twice");
            }
        }
        self.before = tables;
    }
}

impl Jobs<'_> {
    pub(super) fn rewrite_large_value(&mut self) {
        let restore_point = self.scenario.random.in_thousand(300).then(|| {
            self.advance(BACKUP_DELAY);
            (self.scenario.picomq.sim.now().0, self.kept())
        });
        let mut witness = Witness {
            before: self.scenario.tables(),
            appended: BTreeMap::new(),
        };
        let is_store_down = self.scenario.random.in_thousand(400);
        if is_store_down {
            self.scenario.picomq.sim.inject(Fault::Down(OUTAGE));
            self.scenario
                .fired("the store failed while the log exceeded its size");
        }
        for _ in 0..25 + self.scenario.random.below(15) {
            self.watch(&mut witness, STEP);
            let size = 700_000 + self.scenario.random.below(300_000) as usize;
            let value = self.scenario.random.draw().to_be_bytes().repeat(size / 8);
            self.insert(Command::PutKv {
                key: KEY.to_owned(),
                value,
            });
            if self.scenario.random.in_thousand(60) {
                self.hinder_a_node();
            }
        }
        // The other actions expect the limits of a small state.
        self.insert(Command::DeleteKv {
            key: KEY.to_owned(),
        });
        self.watch(
            &mut witness,
            if is_store_down {
                OUTAGE + BACKUP_DELAY
            } else {
                OUTAGE
            },
        );
        self.until("the log is within its size", |scenario| {
            scenario.tables().log_bytes() <= MAX_BYTES
        });
        witness.check(self.scenario);
        self.scenario.fired("the log was truncated by its size");

        if let Some((time, earlier)) = restore_point {
            self.stop();
            let back = Restore {
                at: Some(time),
                ..Restore::default()
            };
            self.restore(&back, &earlier);
            self.scenario
                .fired("a time before a truncation was restored");
        }
    }

    fn watch(&mut self, witness: &mut Witness, time: Duration) {
        for _ in 0..time.as_millis() / STEP.as_millis() {
            self.advance(STEP);
            witness.check(self.scenario);
        }
    }

    fn hinder_a_node(&mut self) {
        let (sim, random) = (&mut self.scenario.picomq.sim, &mut self.scenario.random);
        let node = random.below(NODES as u64) as usize;
        let time = random.between(Duration::from_secs(1), Duration::from_secs(6));
        match random.below(4) {
            0 => sim.inject(Fault::Freeze(node, time)),
            1 => sim.inject(Fault::Lossy(node, Server::Database, time)),
            2 => sim.inject(Fault::Lossy(node, Server::Bucket, time)),
            _ => self.boot(node),
        }
    }
}
