//! Removes Aedile from a PicoMQ cluster.

use aedile_backup::admission::{Admission, CheckDepth, check_admission};
use aedile_backup::archive::{Excluded, Lineage, is_pending};
use aedile_control::parked::ParkedList;
use aedile_control::{LeaseStatus, hold};
use aedile_guard::PLUGIN_KEYS;
use aedile_lease::{Freezer, RESERVED};
use aedile_log::{Reader, View};
use aedile_state::Mode;
use aedile_storage::{CLUSTER_ID_KEY, FileKey, OWN_PREFIX, PRESENCE_KEY, Store};
use serde::Serialize;

use super::{REQUEST_TIMEOUT, Removed, Selection};
use crate::change::rollout;
use crate::connection::{with_log, with_reader};
use crate::standalone::admission::check_deletion;
use crate::standalone::admission::report::responsive_store;
use crate::{Cluster, Error, format};

const CLUSTER_FILES: [&str; 2] = [PRESENCE_KEY, CLUSTER_ID_KEY];

/// How to uninstall. The default is a preview that keeps the files.
#[derive(Clone, Copy, Debug, Default)]
pub struct Uninstall {
    /// Remove. Otherwise only report.
    pub write: bool,
    /// Also remove the backups, modules and plugins' files in the store.
    pub files: bool,
}

/// What an uninstall has removed, or would remove.
#[derive(Clone, Debug, Serialize)]
pub struct Uninstalled {
    /// Whether this is more than a preview.
    pub written: bool,
    /// The keys and files.
    #[serde(flatten)]
    pub removed: Removed,
    /// The tables.
    pub tables: Vec<&'static str>,
    /// Whether a freeze or a reservation of a lease ends.
    pub releases_lease: bool,
    /// Whether the database ran without PicoMQ.
    pub standalone: bool,
    /// What stops being protected.
    pub warnings: Vec<String>,
}

impl Cluster {
    /// Removes Aedile's keys and tables, and hands the lease back to PicoMQ.
    ///
    /// # Errors
    /// A node is running, a hold exists, the store is not this cluster's, or the database or the
    /// store fails. Uninstalling again finishes the job.
    pub async fn uninstall(&self, request: Uninstall) -> Result<Uninstalled, Error> {
        let report = with_reader(self.reader(), async |reader| {
            self.uninstall_with(reader, request).await
        })
        .await?;
        if request.write {
            // Last, so that PicoMQ does not start cleaning unless everything else has worked.
            let freezer = Freezer::new(self.url.expose(), self.clock.clone());
            freezer.unfreeze().await?;
            freezer.end_reservation().await?;
            aedile_log::drop_own_tables(&self.url, &self.clock).await?;
        }
        Ok(report)
    }

    async fn uninstall_with(
        &self,
        reader: &Reader,
        request: Uninstall,
    ) -> Result<Uninstalled, Error> {
        let view = reader.view().await?;
        let leases = require_unused(reader, &view).await?;
        let mut selection = Selection::default();
        // Without it, a later restore would take another history's objects for this one's, or a
        // rehearsal would pass for production.
        let keeps_lineage = !request.files
            && (is_pending(&view.state)
                || Lineage::of(&view.state).excluded != Excluded::default());
        for (key, value) in view.state.kv_scan(OWN_PREFIX, None) {
            if !(keeps_lineage && key == Lineage::KEY) {
                selection.add_key(key, value);
            }
        }
        let store = request.files.then(|| self.store()).transpose()?;
        if let Some(store) = &store {
            selection.add_files(store, OWN_PREFIX).await?;
            // An interrupted uninstall can have removed every file, including the id.
            if selection.totals.files > 0 {
                check_deletion(reader, &view.state, store).await?;
            }
            selection.verify(reader, &view, store).await?;
        }
        let blocks = |row: &LeaseStatus| {
            row.frozen.is_some() || (row.last_holder == RESERVED && row.left_ms > 0)
        };
        let mut report = Uninstalled {
            written: request.write,
            removed: selection.totals,
            tables: reader.own_tables().await?,
            releases_lease: leases.iter().any(blocks),
            standalone: Mode::of(&view.state).is_reported_as_standalone(),
            warnings: warnings(&view),
        };
        if let Some(store) = &store
            && store.may_have_versions().await == Some(true)
        {
            report.warnings.push(format!(
                "the bucket keeps deleted files as noncurrent versions; a lifecycle rule that is \
                 limited to the prefix `{OWN_PREFIX}` removes those"
            ));
        }
        if keeps_lineage {
            report.warnings.push(format!(
                "the key `{}` stays with the backups: it records what a restore has decided",
                Lineage::KEY
            ));
        }
        if request.write && selection.totals != Removed::default() {
            let vacant = if request.files {
                None
            } else {
                Box::pin(self.vacant_store(reader, &view)).await
            };
            with_log(self, async |log| {
                let check = async || require_unused(reader, &log.view()).await.map(drop);
                selection.remove(log, store.as_ref(), check).await
            })
            .await?;
            if let Some(store) = vacant {
                report.warnings.extend(release(&store).await);
            }
        }
        Ok(report)
    }

    /// A standalone cluster's store, if its id is all that would keep another cluster from using it.
    async fn vacant_store(&self, reader: &Reader, view: &View) -> Option<Store> {
        if !Mode::of(&view.state).pairs_with_store() {
            return None;
        }
        let store = responsive_store(self).await?;
        let files = store
            .list(OWN_PREFIX, None, CLUSTER_FILES.len() + 1)
            .await
            .ok()?;
        if !files
            .iter()
            .all(|file| CLUSTER_FILES.contains(&file.key.as_str()))
        {
            return None;
        }
        let admission = check_admission(reader, &store, CheckDepth::Conclusive)
            .await
            .ok()?;
        (admission == Admission::Active).then_some(store)
    }
}

/// Deletes the files that tie a store to its cluster. Returns a warning if that fails.
async fn release(store: &Store) -> Option<String> {
    for key in CLUSTER_FILES {
        let deleting = async {
            store
                .delete_file(&FileKey::own(key)?, &|| Some(REQUEST_TIMEOUT))
                .await
        };
        if let Err(error) = deleting.await {
            return Some(format!(
                "delete {CLUSTER_ID_KEY} before another cluster uses the store: {error}"
            ));
        }
    }
    None
}

/// Fails if a node runs or a hold is in force. Returns the leases.
async fn require_unused(reader: &Reader, view: &View) -> Result<Vec<LeaseStatus>, Error> {
    let refuse = |reason| Err(Error::Precondition(format!("cannot uninstall: {reason}")));
    let now = reader.database_now().await?.0;
    let nodes = reader.nodes().await?;
    let rows = reader.lease_rows().await?.into_iter();
    let leases: Vec<_> = rows.map(|row| LeaseStatus::new(row, now)).collect();
    let running: Vec<_> = rollout::live(&nodes, now)
        .map(|node| node.node.as_str())
        .collect();
    if !running.is_empty() {
        return refuse(format!(
            "stop these Aedile nodes first: {}; a node that was killed counts as running until it \
             has missed three heartbeats",
            running.join(", ")
        ));
    }
    if let Some(held) = leases
        .iter()
        .find(|row| row.holder.is_some() && !row.native)
    {
        return refuse(format!(
            "{} holds the lease `{}`; stop that node, or wait {} s for its lease to expire",
            held.last_holder,
            held.name,
            held.left_ms.div_ceil(1000)
        ));
    }
    let mut holds = hold::holds(&view.state);
    holds.retain(|hold| hold.until.is_none_or(|until| until > now));
    if !holds.is_empty() {
        return refuse(format!(
            "PicoMQ would ignore {}; see `aedile hold list`, and release with `aedile hold rm`",
            format::count(holds.len() as u64, "hold")
        ));
    }
    Ok(leases)
}

fn warnings(view: &View) -> Vec<String> {
    let parked = ParkedList::of(&view.state).parked.len() as u64;
    let plugin_keys = view.state.kv_scan(PLUGIN_KEYS, None).count() as u64;
    [
        (
            parked,
            "parked object",
            "left to PicoMQ's cleaner; see `aedile parked list`",
        ),
        (plugin_keys, "key", "written by jobs and lost with the rest"),
    ]
    .into_iter()
    .filter(|(count, ..)| *count > 0)
    .map(|(count, noun, fate)| format!("{}: {fate}", format::count(count, noun)))
    .collect()
}
