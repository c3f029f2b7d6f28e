//! The database: reachable, its tables, every row, the lease.

mod privileges;

use std::path::Path;

use aedile_clock::SharedClock;
use aedile_log::{LogError, LogErrorKind, MetaUrl, Reader, TableState, Verification, View};
use aedile_runtime::LeaseStatus;
use aedile_runtime::compat::LeasePolicy;

use super::Items;
use crate::commands::SHARED_LEASE;
use crate::commands::{dialect, lease};
use crate::config::Config;
use crate::output::figures;
use crate::settings;

const WHAT: &str = "database";
const LEASE: &str = "lease";
/// An offset of clocks that would confuse a reader of times, in milliseconds.
const OFFSET_MS: u64 = 1_000;

/// Look at the database; the view if it could be read.
pub(super) async fn look(config: &Config, clock: &SharedClock, items: &mut Items) -> Option<View> {
    let url = match config.meta_url() {
        Ok(url) => url,
        Err(error) => {
            items.error("configuration", error);
            return None;
        }
    };
    let reader = match Reader::open(&url, clock).await {
        // An invalid dialect was reported with the configuration.
        Ok(reader) => reader.with_dialect(dialect::options(config).unwrap_or_default()),
        Err(error) => {
            if is_new(&url) {
                items.warn(
                    WHAT,
                    format!("{url} is not there yet"),
                    "`aedile run` makes it, for a new system; if there is a cluster already, the \
                     path is another",
                );
                permissions(config, &url, &[], None, clock, items).await;
            } else {
                refused(error, items);
            }
            return None;
        }
    };
    items.ok(WHAT, format!("{url} answers"));
    let (view, verification) = content(&reader, &url, clock, items).await.unzip();
    // Without a readable log it is not known which row a node would contend for.
    let policy = view
        .as_ref()
        .map(|view| LeasePolicy::of(view.state.dialect()));
    if let Ok(tables) = reader.tables().await {
        permissions(config, &url, &tables, policy, clock, items).await;
    }
    divergences(&reader, items).await;
    lease(config, &reader, policy, clock, items).await;
    if let Some(view) = &view
        && let Err(error) =
            super::dialect::check(config, &reader, view, verification.flatten(), items).await
    {
        items.error("dialect", error);
    }
    reader.close().await;
    view
}

async fn permissions(
    config: &Config,
    url: &MetaUrl,
    tables: &[TableState],
    policy: Option<LeasePolicy>,
    clock: &SharedClock,
    items: &mut Items,
) {
    if let Some(path) = url.path() {
        return privileges::check_sqlite_files(path, items);
    }
    let contends = !config.switch(settings::NO_LEASE).unwrap_or(false);
    let take_over = config.switch(settings::TAKE_OVER).unwrap_or(false);
    let usage = privileges::Usage {
        lease_tables: match policy.filter(|_| contends) {
            None => &[],
            Some(LeasePolicy::Shared) => &["meta_lease"],
            Some(LeasePolicy::OnRequest) if take_over => &["aedile_lease", "meta_lease"],
            Some(_) => &["aedile_lease"],
        },
        writes_snapshots: config.text(settings::SNAPSHOT_EVERY).is_some(),
    };
    privileges::check(url, tables, &usage, clock, items).await;
}

/// Whether it is a file that a node would make.
fn is_new(url: &MetaUrl) -> bool {
    let folder = |path: &Path| match path.parent() {
        Some(folder) if folder != Path::new("") => folder.is_dir(),
        _ => true,
    };
    url.path()
        .is_some_and(|path| matches!(path.try_exists(), Ok(false)) && folder(path))
}

fn refused(error: LogError, items: &mut Items) {
    let todo = match error.kind() {
        LogErrorKind::Unavailable => "check host, port, user and network, or the path of the file",
        _ => "",
    };
    let class = crate::exit::class_of_log(&error);
    items.fail(WHAT, class, error.to_string(), todo);
}

async fn content(
    reader: &Reader,
    url: &MetaUrl,
    clock: &SharedClock,
    items: &mut Items,
) -> Option<(View, Option<Verification>)> {
    match aedile_log::check_writable(url, clock).await {
        Ok(()) => items.ok(WHAT, "this user may write"),
        Err(error) => items.error(WHAT, error),
    }
    // What is wrong with a table, the view says below.
    if let Ok(tables) = reader.tables().await {
        if tables.iter().all(|table| !table.present) {
            items.warn(
                WHAT,
                format!("{url} has none of the tables yet"),
                "`aedile run` makes them, for a new system; if there is a cluster already, its \
                 database is another",
            );
            return None;
        }
        let names = |present: bool| {
            let of = tables.iter().filter(|table| table.present == present);
            of.map(|table| table.name).collect::<Vec<_>>().join(", ")
        };
        items.ok(WHAT, format!("tables as expected: {}", names(true)));
        if tables.iter().any(|table| !table.present) {
            items.ok(WHAT, format!("`aedile run` will make {}", names(false)));
        }
    }
    match reader.verified_view().await {
        Ok((view, verification)) => {
            let counts = view.state.counts();
            items.ok(
                WHAT,
                format!(
                    "every row up to index {} is read: {}, {}",
                    figures::grouped(view.index),
                    figures::count(counts.live_objects() as u64, "live object"),
                    figures::count(counts.marks as u64, "mark"),
                ),
            );
            Some((view, verification))
        }
        Err(error) => {
            refused(error, items);
            None
        }
    }
}

/// Nodes that do nothing until an operator has settled who is right.
async fn divergences(reader: &Reader, items: &mut Items) {
    let found = match reader.divergences().await {
        Ok(found) => found,
        // What is wrong with the database, the view has said.
        Err(error) => return items.error(WHAT, error),
    };
    for record in found {
        items.warn(
            WHAT,
            format!(
                "node {} has diverged and does nothing: {} (index {})",
                record.node,
                record.reason,
                figures::grouped(record.index),
            ),
            format!(
                "find out which history counts, then: aedile log clear-divergence --node {}",
                record.node
            ),
        );
    }
}

async fn lease(
    config: &Config,
    reader: &Reader,
    policy: Option<LeasePolicy>,
    clock: &SharedClock,
    items: &mut Items,
) {
    let now = match reader.database_now().await {
        Ok(now) => now.0,
        Err(error) => return items.error(LEASE, error),
    };
    let offset = clock.unix().0.saturating_sub(now);
    if offset.unsigned_abs() > OFFSET_MS {
        items.warn(
            LEASE,
            format!("this machine's clock is {offset} ms off the database's"),
            "Aedile goes by the database's; PicoMQ nodes go by their own, so check the time synchronisation",
        );
    }
    let rows = match reader.lease_rows().await {
        Ok(rows) => rows,
        Err(error) => return items.error(LEASE, error),
    };
    let Some(row) = rows.into_iter().find(|row| row.name == SHARED_LEASE) else {
        return items.ok(LEASE, "there is no row yet; `aedile run` makes it");
    };
    let row = LeaseStatus::new(row, now);
    let line = lease::line(&row, now);
    let take_over = config.switch(settings::TAKE_OVER).unwrap_or(false);
    if row.frozen.is_some() {
        items.warn(
            LEASE,
            line,
            "aedile lease unfreeze, once the reason is gone",
        );
    } else if row.holder.is_some()
        && row.native
        && !take_over
        && policy == Some(LeasePolicy::Shared)
    {
        items.warn(
            LEASE,
            line,
            "a PicoMQ node renews for ever: run with --take-over, or Aedile waits until it is gone",
        );
    } else {
        items.ok(LEASE, line);
    }
}
