//! Checks that PicoMQ would recover its write-ahead logs with this database.

use aedile_control::confirmed_at;
use aedile_log::Reader;
use aedile_state::{Mode, State};
use aedile_storage::{StorageError, StorageUri, Store, StoreOptions};

use super::recovery::RESTORE_FIRST;
use super::{Findings, Severity};
use crate::connection::with_reader;
use crate::recovery::{WalComparison, compare_wal};
use crate::{Cluster, Error, ErrorKind, describe, format};

const TOPIC: &str = "wal";
const AFTER_FAILOVER: &str = "if the database may have lost commits, stop every node and run \
    `aedile restore` before you start PicoMQ";
const AFTER_DAMAGE: &str = "before you start PicoMQ, put back an intact copy. Without one, run \
    `aedile restore`, with the same --wal if PicoMQ has one, and do what its last line says";
const UNLESS_EXPLAINED: &str = "do not start PicoMQ until you know why it is missing";
const SAME_VALUE: &str = "if PicoMQ has --wal, pass the same value";

/// `uri` is the log's own store, if it has one.
pub(super) async fn check(
    uri: Option<&StorageUri>,
    reader: &Reader,
    state: &State,
    store: &Store,
    findings: &mut Findings,
) {
    let wal = match open(uri, store).await {
        Ok(wal) => wal,
        Err(error) => {
            return findings.fail(TOPIC, ErrorKind::Storage, describe(&error), SAME_VALUE);
        }
    };
    match Box::pin(compare_wal(store, &wal, reader, state)).await {
        Ok(comparison) if comparison.has_logs() => report(&comparison, state, findings),
        Ok(_) if uri.is_some() => {
            findings.warn(TOPIC, "--wal has no write-ahead log to compare", SAME_VALUE)
        }
        Ok(_) => findings.ok(
            TOPIC,
            format!("no write-ahead log to compare; {SAME_VALUE}"),
        ),
        Err(error) => report_not_compared(&error, findings),
    }
}

/// Logs what the check finds, unless it has read a log and passes.
pub(crate) async fn log_problems(cluster: &Cluster, state: &State, data: &Store, wal: &Store) {
    if !Mode::of(state).has_streams() {
        return;
    }
    let comparing = with_reader(cluster.reader(), async |reader| {
        compare_wal(data, wal, reader, state).await
    });
    let mut findings = Findings::default();
    match comparing.await {
        Ok(comparison) if comparison.has_logs() => report(&comparison, state, &mut findings),
        Ok(_) => findings.warn(TOPIC, "no write-ahead log to compare", SAME_VALUE),
        Err(error) => report_not_compared(&error, &mut findings),
    }
    for finding in findings
        .0
        .iter()
        .filter(|finding| finding.severity != Severity::Ok)
    {
        tracing::warn!("{}; {}", finding.text, finding.fix);
    }
}

/// Opens the log's store, which is `data` unless it has its own.
pub(crate) async fn open(uri: Option<&StorageUri>, data: &Store) -> Result<Store, StorageError> {
    let Some(uri) = uri else {
        return Ok(data.clone());
    };
    let store = Store::open(uri, StoreOptions::default(), data.clock().clone())?;
    store.check().await?;
    Ok(store)
}

fn report_not_compared(error: &Error, findings: &mut Findings) {
    let text = format!("the write-ahead log was not compared: {}", describe(error));
    findings.warn(TOPIC, text, AFTER_FAILOVER);
}

fn report(comparison: &WalComparison, state: &State, findings: &mut Findings) {
    let WalComparison {
        nodes,
        unread,
        skipped,
        defects,
        at_risk,
    } = comparison;
    for text in unread {
        findings.warn(
            TOPIC,
            text,
            "this matters only for a restore, or after a failover of the database",
        );
    }
    for defect in defects {
        if defect.may_be_harmless() {
            findings.warn(TOPIC, defect.to_string(), UNLESS_EXPLAINED);
        } else {
            findings.fail(TOPIC, ErrorKind::Storage, defect.to_string(), AFTER_DAMAGE);
        }
    }
    if let Some((stream, &written)) = at_risk.iter().max_by_key(|(_, written)| **written) {
        let text = format!(
            "the database is outdated: it does not account for records of {}; the last were written to stream {stream} at {}",
            format::count(at_risk.len() as u64, "stream"),
            format::time(written)
        );
        if confirmed_at(state) >= Some(written) {
            let fix = "`aedile store confirm` has given them up. To keep them, run `aedile restore` before you start PicoMQ";
            findings.warn(TOPIC, text, fix);
        } else {
            let fix = format!("{RESTORE_FIRST}; {SAME_VALUE}");
            findings.fail(TOPIC, ErrorKind::Storage, text, &fix);
        }
    } else if *skipped > 0 {
        let text = format!(
            "skipped {} of the write-ahead log, because a node holds a lease",
            format::count(*skipped, "older object")
        );
        findings.warn(TOPIC, text, AFTER_FAILOVER);
    } else if defects.is_empty() && !nodes.is_empty() {
        let nodes: Vec<_> = nodes.iter().map(|node| format!("node {node}")).collect();
        let text = format!(
            "no sign of lost rows in the write-ahead log of {}",
            nodes.join(", ")
        );
        findings.ok(TOPIC, text);
    }
}
