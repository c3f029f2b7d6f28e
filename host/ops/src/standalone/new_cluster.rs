//! Makes a rehearsal a standalone cluster of its own, such as a staging copy.
//!
//! Only a declared rehearsal qualifies: a dump cannot be told from the original with its nodes stopped.

use std::collections::BTreeSet;

use aedile_backup::admission::assign_new_id;
use aedile_backup::archive::Lineage;
use aedile_control as control;
use aedile_control::{ModuleRef, Versions, cancel_run, suspend_runs};
use aedile_log::Log;
use aedile_state::{Command, Mode, State};
use aedile_storage::source::storage_error;
use aedile_storage::{CLUSTER_ID_KEY, FileKey, PRESENCE_KEY, Store};
use serde::Serialize;

use crate::change::local;
use crate::connection::with_log;
use crate::recovery::BACKUP_PLUGIN;
use crate::recovery::online::propose;
use crate::standalone::StoreUse;
use crate::{Author, Cluster, Edit, Editor, Error, describe};

/// The location of the new store. It is written first, so that an interrupted command can be repeated.
const TARGET_KEY: &str = "aedile/new-cluster";

/// What [`new_cluster`] has done.
#[derive(Clone, Debug, Serialize)]
pub struct NewCluster {
    /// The address of its store.
    pub location: String,
    /// The plugins that were enabled until now.
    pub disabled: Vec<String>,
    /// The ids of the requested runs that were unfinished.
    pub cancelled_runs: Vec<String>,
}

/// Disables a rehearsal's jobs, cancels its requested runs, and gives it and the store a new id.
///
/// # Errors
/// The database is no rehearsal of a standalone cluster or has a running node; a cluster has used the
/// store, or it lacks a module; or either fails. Repeating the call finishes the job.
pub async fn new_cluster(cluster: &Cluster, author: &Author) -> Result<NewCluster, Error> {
    let store = cluster.store()?;
    store.check().await?;
    with_log(cluster, async |log| separate(log, &store, author).await).await
}

async fn separate(log: &Log, store: &Store, author: &Author) -> Result<NewCluster, Error> {
    let location = store.identity().await?;
    check(log, store, &location).await?;
    let target = Command::PutKv {
        key: TARGET_KEY.to_owned(),
        value: location.clone().into(),
    };
    propose(log, vec![target]).await?;
    let disabled = enabled_jobs(&log.view().state);
    for name in &disabled {
        let editor = Editor::new(log, name, author, None)?;
        Box::pin(editor.apply(&Edit::Disable)).await?;
    }
    let unfinished = suspend_runs(&log.view().state).into_iter();
    let cancelled_runs: Vec<_> = unfinished.map(|(id, _)| id).collect();
    for id in &cancelled_runs {
        cancel_run(log, id, "it was requested in another cluster").await?;
    }
    // This ends the rehearsal, so nothing may be left to run.
    assign_new_id(log, store).await?;
    Ok(NewCluster {
        location,
        disabled,
        cancelled_runs,
    })
}

fn refusal(reason: &str) -> String {
    format!("--new-cluster is refused, and nothing was changed: {reason}")
}

async fn check(log: &Log, store: &Store, location: &str) -> Result<(), Error> {
    let view = log.view();
    let state = &view.state;
    let is_repeat = state.kv_get(TARGET_KEY) == Some(location.as_bytes());
    let is_copy = is_repeat || Lineage::of(state).rehearsal;
    if !Mode::of(state).pairs_with_store() || !is_copy {
        return Err(Error::Precondition(refusal(
            "this database is not a rehearsal of a standalone cluster, so it may be the original. \
             Copy it with `aedile restore --yes --rehearsal` and an empty database's --meta-url",
        )));
    }
    if let Some(node) = local::live_nodes(log).await?.first() {
        return Err(Error::Precondition(refusal(&format!(
            "the node {} is running on this database. Check --meta-url; a copy's nodes must be stopped",
            node.node.escape_debug()
        ))));
    }
    let marks: &[_] = if is_repeat {
        &[PRESENCE_KEY]
    } else {
        &[PRESENCE_KEY, CLUSTER_ID_KEY]
    };
    if let Some(key) = sign_of_use(store, marks).await? {
        return Err(Error::Unsafe(refusal(&format!(
            "the store has {key}, so it may be the original's. Leave it as it is, and pass a new \
             store to which you have copied only aedile/modules/ and aedile/data/"
        ))));
    }
    check_modules(state, store).await
}

/// A key that shows that a cluster has used the store: a backup, PicoMQ's data, or one of `marks`.
async fn sign_of_use(store: &Store, marks: &[&str]) -> Result<Option<String>, Error> {
    let failed = |error| storage_error(store, error);
    for &mark in marks {
        let key = FileKey::own(mark).map_err(failed)?;
        if store.file_size(&key).await.map_err(failed)?.is_some() {
            return Ok(Some(mark.to_owned()));
        }
    }
    Ok(match StoreUse::of(store).await? {
        StoreUse::Backups(key) | StoreUse::Picomq(key) => Some(key),
        StoreUse::Unused | StoreUse::Plugins(_) | StoreUse::Id(_) => None,
    })
}

async fn check_modules(state: &State, store: &Store) -> Result<(), Error> {
    let mut checked = BTreeSet::new();
    for name in control::names(state) {
        let versions = Versions::of(state, &name, None);
        for revision in versions.live.into_iter().chain(versions.candidate) {
            if let ModuleRef::Stored(module) = revision.record.module
                && checked.insert(module.digest.clone())
                && let Err(error) = store.module(&module.digest.parse()?, module.size).await
            {
                return Err(Error::Unsafe(refusal(&format!(
                    "copy aedile/modules/ to this store first, because `{name}` cannot be loaded: {}",
                    describe(&error)
                ))));
            }
        }
    }
    Ok(())
}

/// The plugins that a revision may let run, except for the built-in backup.
fn enabled_jobs(state: &State) -> Vec<String> {
    let mut names = control::names(state);
    names.retain(|name| match control::latest(state, name) {
        Some(Ok(latest)) => {
            let record = latest.record;
            let is_backup = name == BACKUP_PLUGIN && record.module == ModuleRef::Embedded;
            record.spec.enabled && !record.removed && !is_backup
        }
        _ => true,
    });
    names
}
