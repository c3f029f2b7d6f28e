//! Deletes the modules that no revision and no backup names.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use aedile_backup::archive;
use aedile_backup::archive::{Head, Lineage, archived_modules, named_modules};
use aedile_clock::SharedClock;
use aedile_control as control;
use aedile_control::Prune;
use aedile_log::{Log, Reader};
use aedile_state::State;
use aedile_storage::{FileKey, MODULE_PREFIX, ModuleDigest, Store, Stored};
use futures_util::future::try_join_all;
use serde::Serialize;

use super::{BATCH, Connections, file_error, list_files, verify_store};
use crate::change::module_use::{self, Deletion};
use crate::cluster::Mode;
use crate::standalone::admission::check_deletion;
use crate::standalone::admission::notices::{Effect, log_notice};
use crate::{Cluster, Error, check_name};

/// Releases up to 0.1.2 reserve no module, so a new one may be about to be deployed.
const GRACE_MS: i64 = 3_600_000;

/// The modules in the store, by what a prune does with them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct PrunedModules {
    /// Those that are deleted, or would be.
    pub deleted: u64,
    /// Their size.
    pub bytes: u64,
    /// Those that a revision names, or is about to.
    pub in_use: u64,
    /// Those that only a backup names.
    pub in_backups: u64,
    /// Those that were stored within the last hour.
    pub recent: u64,
}

/// A module in the store.
pub(super) struct Module(Stored);

impl Module {
    pub(super) fn digest(&self) -> &str {
        &self.0.key[MODULE_PREFIX.len()..]
    }

    pub(super) fn size(&self) -> u64 {
        self.0.size
    }

    pub(super) fn is_recent(&self, now: i64) -> bool {
        self.0.modified.0.saturating_add(GRACE_MS) >= now
    }
}

/// The modules in a store. Other files below their prefix are not Aedile's, or are being written.
pub(super) async fn list(store: &Store) -> Result<Vec<Module>, Error> {
    let files = list_files(store, MODULE_PREFIX)
        .await?
        .into_iter()
        .map(Module);
    Ok(files
        .filter(|module| module.digest().parse::<ModuleDigest>().is_ok())
        .collect())
}

/// The modules that are reserved, or named by a revision whose key `counts`.
pub(super) fn in_use(state: &State, counts: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let mut used = named_modules(state, counts);
    used.extend(module_use::reserved(state));
    used
}

/// The modules that a restore could need.
///
/// # Errors
/// They are unknown, because a backup is unreadable or this database may not be the cluster's.
pub(super) async fn in_backups(
    store: &Store,
    reader: &Reader,
    state: &State,
) -> Result<BTreeSet<String>, Error> {
    let head = Head::of_reader(store, reader).await?;
    let fork = archive::find_fork(store, &head.chains, &Lineage::of(state)).await?;
    let refusal = (archive::why_pending(state).map(str::to_owned))
        .or_else(|| head.refusal(state))
        .or_else(|| fork.map(|fork| format!("the archive has two histories: {fork}")));
    if let Some(reason) = refusal {
        return Err(Error::Unsafe(format!("nothing was removed: {reason}")));
    }
    Ok(archived_modules(store, reader, &head.chains).await?)
}

/// Deletes modules, except those that have come into use. Returns the ones that are gone.
pub(super) async fn delete<'a>(
    (log, store, clock): (&Log, &Store, &SharedClock),
    modules: &'a [Module],
    counts: impl Fn(&str) -> bool,
) -> Result<Vec<&'a Module>, Error> {
    let mut deleted = Vec::new();
    for batch in modules.chunks(BATCH) {
        let digests: Vec<_> = batch.iter().map(Module::digest).collect();
        let deletion = Deletion::write(log, clock, &digests).await?;
        let used = in_use(&log.view().state, &counts);
        let unused: Vec<_> = batch
            .iter()
            .filter(|module| !used.contains(module.digest()))
            .collect();
        let keys: Result<Vec<_>, _> = unused
            .iter()
            .map(|module| FileKey::own(&module.0.key))
            .collect();
        let keys = keys.map_err(file_error)?;
        let gate = || deletion.time_left(clock);
        try_join_all(keys.iter().map(|key| store.delete_file(key, &gate)))
            .await
            .map_err(file_error)?;
        deletion.end(log).await?;
        deleted.extend(unused);
    }
    let now = log.database_now().await?.0;
    let expired = module_use::expired_keys(&log.view().state, now);
    control::delete_keys(log, &expired).await?;
    Ok(deleted)
}

/// [`Cluster::prune`], followed by the deletion of every plugin's unused modules.
///
/// # Errors
/// The same, or the store fails, or the database is pending, forked or outdated.
pub async fn prune_with_modules(
    cluster: &Cluster,
    name: &str,
    keep: Option<NonZeroU64>,
    dry_run: bool,
) -> Result<(Prune, PrunedModules), Error> {
    check_name(name)?;
    let mode = Mode::from_dry_run(dry_run);
    let connections = Connections::open(cluster).await?;
    let result = Box::pin(prune(cluster, &connections, name, keep, mode)).await;
    connections.close().await;
    result
}

async fn prune(
    cluster: &Cluster,
    Connections { reader, log }: &Connections,
    name: &str,
    keep: Option<NonZeroU64>,
    mode: Mode,
) -> Result<(Prune, PrunedModules), Error> {
    let store = cluster.store()?;
    check_deletion(reader, &log.view().state, &store).await?;
    let view = log.view();
    let history = crate::change::prune::plan(log, name, keep).await?;
    let archived = in_backups(&store, reader, &view.state).await?;
    let used = in_use(&log.view().state, |key| !history.deletes(key));
    let now = log.database_now().await?.0;
    let mut counts = PrunedModules::default();
    let mut unused = Vec::new();
    for module in list(&store).await? {
        if used.contains(module.digest()) {
            counts.in_use += 1;
        } else if archived.contains(module.digest()) {
            counts.in_backups += 1;
        } else if module.is_recent(now) {
            counts.recent += 1;
        } else {
            unused.push(module);
        }
    }
    if !unused.is_empty() {
        verify_store(reader, &view, &store).await?;
    }
    let deleted = match mode {
        Mode::DryRun => unused.iter().collect(),
        Mode::Write => {
            history.apply(log).await?;
            delete((log, &store, &cluster.clock), &unused, |_| true).await?
        }
    };
    counts.in_use += (unused.len() - deleted.len()) as u64;
    counts.deleted = deleted.len() as u64;
    counts.bytes = deleted.iter().map(|module| module.size()).sum();
    log_notice(cluster, log, Effect::since(view.index, log)).await;
    Ok((history, counts))
}
