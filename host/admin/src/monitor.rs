//! The background tasks that sample the node and poll the database.

use std::sync::Arc;
use std::time::Duration;

use aedile_control::{LeaseStatus, ReclaimedTotals, Status};
use aedile_log::{Condition, Log, LogError, Records, RowKind, RunHistory, RunRecord};
use aedile_runtime::refresh_facts;

use crate::cluster_cache::{ClusterCache, MAX_RUNS};
use crate::history::Point;
use crate::metrics;
use crate::state::AppState;

/// The lease that PicoMQ nodes contend for too.
const SHARED: &str = "shared";
/// Time limit for one poll.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for the leader to apply a change and report it.
const REPORT_DELAY: Duration = Duration::from_secs(2);

/// Samples the backlog and the leadership state.
pub(crate) fn sample(app: &AppState) {
    let status = app.observer.status();
    let view = app.observer.log().view();
    let oldest = view.state.marks_after(None).next().map(|(place, ..)| place);
    let backlog = status.backlog;
    let leadership = app.observer.leadership().borrow().clone();
    let now = app.clock.boot();
    let mut history = app.history();
    history.observe(&leadership, now);
    history.sample_queue(now, view.state.next_mark_seq(), oldest);
    history.add(Point {
        at: app.clock.unix().0,
        destroyed: backlog.destroyed,
        reservations: backlog.reservations,
        parked: backlog.parked,
        conflicts: backlog.conflicts,
        backed_off: backlog.backed_off,
        objects: backlog.objects,
        reclaimed_bytes: ReclaimedTotals::new(&view.state).total.bytes,
    });
}

/// Samples the backlog periodically and tracks leadership changes until shutdown.
pub(crate) async fn follow_node(app: Arc<AppState>) {
    let mut leadership = app.observer.leadership();
    let mut next = app.clock.boot() + app.options.note;
    loop {
        tokio::select! {
            biased;
            () = app.stop.cancelled() => return,
            changed = leadership.changed() => {
                let now = leadership.borrow_and_update().clone();
                app.history().observe(&now, app.clock.boot());
                if changed.is_err() {
                    // The node has stopped.
                    return;
                }
            }
            () = app.clock.sleep_until(next) => {
                next = app.clock.boot() + app.options.note;
                sample(&app);
                metrics::upkeep();
            }
        }
    }
}

/// Polls the database until shutdown.
pub(crate) async fn follow_database(app: Arc<AppState>) {
    let log = app.observer.log().clone();
    let work = async {
        let mut known = epochs_and_revisions(&app.observer.status());
        loop {
            let polling = app.clock.timeout(POLL_TIMEOUT, poll(&app, &log));
            let (result, ()) = tokio::join!(polling, refresh_facts(&app.observer));
            let error = match result {
                Ok(Ok(cache)) => {
                    if let Some(row) = cache.leases.iter().find(|row| row.name == SHARED) {
                        let next = app.options.ask * 2 + POLL_TIMEOUT;
                        let own = app.observer.status().holder;
                        app.history().record_poll(row, &own, app.clock.boot(), next);
                    }
                    let cache = cache.after(&app.cache());
                    app.cache.send_replace(Arc::new(cache));
                    None
                }
                Ok(Err(error)) => Some(error.to_string()),
                Err(elapsed) => Some(elapsed.to_string()),
            };
            if let Some(error) = error {
                app.cache
                    .send_modify(|cache| Arc::make_mut(cache).failed(error));
            }
            let _ = app
                .clock
                .timeout(app.options.ask, follow_changes(&app, &log, &mut known))
                .await;
        }
    };
    tokio::select! {
        biased;
        () = app.stop.cancelled() => {}
        () = work => {}
    }
}

/// The epochs and revisions that a node knows. A change outdates the cached heartbeats.
fn epochs_and_revisions(status: &Status) -> Vec<u64> {
    let epochs = status.named_leases.iter().map(|lease| lease.epoch);
    let wanted = status
        .plugins
        .iter()
        .filter_map(|plugin| plugin.wanted.as_ref());
    let revisions = wanted.map(|wanted| wanted.number);
    epochs.chain([status.epoch]).chain(revisions).collect()
}

/// Between two polls, reads the heartbeats, leases and runs after each new leader or revision.
async fn follow_changes(app: &AppState, log: &Log, known: &mut Vec<u64>) {
    let mut changes = app.observer.changes();
    loop {
        let current = epochs_and_revisions(&changes.borrow_and_update());
        if current == *known {
            changes.another().await;
            continue;
        }
        app.clock.sleep(REPORT_DELAY).await;
        // The next poll reports a failure.
        let _ = refresh_nodes(app, log).await;
        refresh_facts(&app.observer).await;
        *known = current;
    }
}

async fn refresh_nodes(app: &AppState, log: &Log) -> Result<(), LogError> {
    let now = log.database_now().await?.0;
    let leases = log.records().leases().await?.into_iter();
    let nodes = log.records().nodes().await?;
    let runs = log.records().runs(MAX_RUNS as u32).await?;
    app.cache.send_modify(|cache| {
        let cache = Arc::make_mut(cache);
        cache.now = now;
        cache.nodes = nodes;
        cache.runs = runs.into_iter().map(Arc::new).collect();
        cache.leases = leases.map(|row| LeaseStatus::new(row, now)).collect();
    });
    Ok(())
}

/// Reads only the new records, because the newest of all leases are found by sorting them all.
async fn terms(records: &Records, before: &ClusterCache) -> Result<Vec<RunRecord>, LogError> {
    let is_new = before.settled.map(Condition::After);
    let query = RowKind::Terms.matching(is_new.as_slice());
    let mut terms = RunHistory::Records(records).newest(query, MAX_RUNS).await?;
    terms.extend(
        before
            .terms
            .iter()
            .filter(|term| Some(term.id) <= before.settled)
            .cloned(),
    );
    terms.truncate(MAX_RUNS);
    Ok(terms)
}

async fn poll(app: &AppState, log: &Log) -> Result<ClusterCache, LogError> {
    let reloads = aedile_log::reloads(log);
    let before = app.clock.unix().0;
    let now = log.database_now().await?.0;
    let after = app.clock.unix().0;
    let records = log.records();
    let leases = records.leases().await?;
    let nodes = records.nodes().await?;
    let runs = records.runs(MAX_RUNS as u32).await?;
    let terms = terms(&records, &app.cache()).await?;
    let tip = log.tip().await?;
    Ok(ClusterCache {
        at: Some(app.clock.boot()),
        error: None,
        now,
        offset_ms: Some(now - (before + (after - before) / 2)),
        nodes,
        terms,
        runs: runs.into_iter().map(Arc::new).collect(),
        leases: leases
            .into_iter()
            .map(|row| LeaseStatus::new(row, now))
            .collect(),
        tip,
        due: 0,
        settled: None,
        reloads,
    })
}
