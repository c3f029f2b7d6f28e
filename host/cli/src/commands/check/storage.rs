//! The storage: reachable, and the right one.

use aedile_clock::SharedClock;
use aedile_log::{Reader, View};
use aedile_runtime::guard::{StoreVerdict, check_clock, verify_store_with_reader};
use aedile_storage::{Location, Store};

use super::Items;
use crate::commands;
use crate::commands::store_facts::{of_clock, preflight};
use crate::config::Config;
use crate::exit::Exit;

const WHAT: &str = "storage";

/// Look at the storage.
pub(super) async fn look(
    config: &Config,
    clock: &SharedClock,
    view: Option<&View>,
    items: &mut Items,
) {
    // A mistake in the URI was told as one of the configuration.
    let Ok(uri) = config.storage() else {
        return;
    };
    let store = match Store::open(&uri, config.store(), clock.clone()) {
        Ok(store) => store,
        Err(error) => return items.error(WHAT, error),
    };
    let report = match store.check().await {
        Ok(report) => report,
        Err(error) => return items.error(WHAT, error),
    };
    match &report.location {
        Location::Directory(path) => items.ok(WHAT, format!("directory {}", path.display())),
        Location::Bucket { bucket, endpoint } => {
            items.ok(WHAT, format!("bucket {bucket} at {endpoint}"))
        }
        other => items.ok(WHAT, format!("{other:?}")),
    }
    let facts = preflight(&store, items).await;
    for fact in facts.into_iter().flatten().chain(of_clock(&report)) {
        if fact.todo.is_empty() {
            items.ok(WHAT, fact.text);
        } else {
            items.warn(WHAT, fact.text, fact.todo);
        }
    }
    let Some(view) = view else {
        return;
    };
    match commands::reader(config, clock).await {
        Ok(reader) => {
            ownership(config, &reader, view, &store, items).await;
            match check_clock(&reader, &view.state, clock).await {
                Ok(None) => {}
                Ok(Some(jump)) => items.fail("database", Exit::Database, jump.to_string(), ""),
                Err(error) => items.error("database", error),
            }
            reader.close().await;
        }
        Err(error) => items.error("database", error),
    }
}

/// Report the verdict that a node would reach before it deletes.
async fn ownership(
    config: &Config,
    reader: &Reader,
    view: &View,
    store: &Store,
    items: &mut Items,
) {
    // Invalid settings were reported with the configuration.
    let options = commands::run::runtime_options(config).unwrap_or_default();
    match verify_store_with_reader(reader, view, store, &options).await {
        Ok(StoreVerdict::Verified(text)) => items.ok(WHAT, text),
        Ok(StoreVerdict::Damaged(text)) => items.warn(
            WHAT,
            text,
            "`aedile run --until-idle --enable scrub` names the objects that PicoMQ cannot serve",
        ),
        Ok(StoreVerdict::Undetermined(text)) => items.warn(
            WHAT,
            format!("unverified: {text}"),
            "nothing on a new cluster: nodes verify the store before they delete",
        ),
        Ok(verdict) => items.fail(
            WHAT,
            Exit::Storage,
            verdict.refusal().unwrap_or_default(),
            "nothing is deleted from this store until that is resolved",
        ),
        Err(error) => items.error(WHAT, error),
    }
}
