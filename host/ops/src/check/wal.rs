//! Checks that PicoMQ would recover its write-ahead logs with this database.

use aedile_log::Reader;
use aedile_runtime::internal::confirmed_at;
use aedile_state::State;
use aedile_storage::{Store, StoreOptions, internal as storage};

use super::recovery::RESTORE_FIRST;
use super::{Findings, NodeSettings};
use crate::recovery::{WalComparison, compare_wal};
use crate::{ErrorKind, describe, format};

const TOPIC: &str = "wal";
const PREVIEW: &str = "after a database failover, run `aedile restore` before you start PicoMQ";

pub(super) async fn check(
    node: &NodeSettings,
    reader: &Reader,
    state: &State,
    store: &Store,
    findings: &mut Findings,
) {
    let comparison = async {
        let Some(uri) = &node.wal else {
            return compare_wal(store, store, reader, state).await;
        };
        let wal = Store::open(uri, StoreOptions::default(), storage::clock(store).clone())?;
        wal.check().await?;
        compare_wal(store, &wal, reader, state).await
    };
    match comparison.await {
        Ok(comparison) => report(&comparison, state, findings),
        Err(error) => {
            let text = format!("the write-ahead log was not compared: {}", describe(&error));
            findings.warn(TOPIC, text, PREVIEW);
        }
    }
}

fn report(comparison: &WalComparison, state: &State, findings: &mut Findings) {
    let Some(discarded) = comparison.discarded else {
        let objects = format::count(comparison.listed, "object");
        let text = if comparison.listed == 0 {
            "no write-ahead log to compare; if PicoMQ has --wal, pass the same value".to_owned()
        } else if comparison.compared == comparison.listed {
            format!("the write-ahead log ({objects}) agrees with the database")
        } else {
            format!(
                "the newest {} of the write-ahead log's {objects} agree with the database; {PREVIEW}",
                format::grouped(comparison.compared)
            )
        };
        return findings.ok(TOPIC, text);
    };
    let text = format!(
        "the database is outdated: it does not account for the records of stream {} up to offset {}, written at {}",
        discarded.stream,
        format::grouped(discarded.end),
        format::time(discarded.written)
    );
    if confirmed_at(state) >= Some(discarded.written) {
        let fix = "the store has been confirmed since, so PicoMQ may start and discard them. \
                   To keep them, run `aedile restore` first";
        findings.warn(TOPIC, text, fix);
    } else {
        findings.fail(TOPIC, ErrorKind::Storage, text, RESTORE_FIRST);
    }
}
