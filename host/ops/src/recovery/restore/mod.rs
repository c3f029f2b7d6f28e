//! Rebuilds a stopped cluster's database from the archive and the stored objects.
//!
//! - **Read.** `inventory`, `versions`, `wal`, `logs` and `saved_log` read the store. `base` chooses the history
//!   with `succession` and `recorded`, and `evidence` reads the rest.
//! - **Decide.** `fork` detects another history, and `boundary` says whose each write is. `sources`,
//!   `refused`, `select` and `streams` find each stream's records. `rebuild` and `keys` turn them into
//!   a state, which `changes`, `plugins` and `consent` describe. `ownership` keeps standalone clusters apart.
//! - **Write.** `write` adds only new keys to the store, and the only change to the database is one
//!   snapshot, so an interrupted restore can be repeated.

mod base;
mod boundary;
mod changes;
mod consent;
mod defect;
mod evidence;
mod fork;
mod inventory;
mod keys;
mod logs;
mod lost_rows;
mod ownership;
mod plugins;
mod rebuild;
mod recorded;
mod refused;
mod report;
mod revived;
mod running;
mod saved_log;
mod select;
mod sources;
mod streams;
mod succession;
mod unused;
mod versions;
mod wal;
mod write;

use std::collections::BTreeMap;

use aedile_backup::archive::{Lineage, REHEARSAL};
use aedile_control::{Builtin, nonce};
use aedile_log::Reader;
use aedile_state::{Dialect, Mode, NodeId, contradiction};
use aedile_storage::{Store, StoreOptions};
use futures_util::future::BoxFuture;

use self::base::{Histories, Refusal};
pub use self::changes::{Changes, NameChange, ProducerReset, StreamRecords};
use self::evidence::Evidence;
use self::inventory::Inventory;
pub(crate) use self::lost_rows::{WalComparison, compare_wal};
use self::ownership::Ownership;
pub use self::plugins::{PluginChange, PluginChangeKind};
pub use self::rebuild::RESTORE_HOLDER;
use self::rebuild::{Context, Plan, check_skipped_ids, rebuild};
pub use self::report::{
    Base, Consent, Diagnosis, LeftOut, Restore, RestoreOutcome, RestoreReport, RestoredStream,
};
use self::running::Database;
use self::succession::Successor;
pub(super) use self::unused::check_store_is_unused;
use self::wal::Wal;
use super::Progress;
use super::patch::Stores;
use crate::{Cluster, Error};

/// How often the store is read beside a running cluster, whose writes can look like damage.
const READS_WHILE_RUNNING: usize = 3;

/// The result of [`restore_or_diagnose`].
#[derive(Debug)]
pub struct Diagnosed {
    /// The request that the report is for.
    pub request: Restore,
    /// Its report.
    pub report: RestoreReport,
    /// Why the original request was refused, if it was.
    pub refusal: Option<Error>,
}

/// [`Cluster::restore_with`]. If a preview is refused because the database is a fork, this previews
/// the archived history instead.
///
/// # Errors
/// As [`Cluster::restore_with`].
pub async fn restore_or_diagnose(
    cluster: &Cluster,
    mut request: Restore,
    progress: &Progress,
) -> Result<Diagnosed, Error> {
    let (report, refusal) = match cluster.try_restore(&request, progress).await {
        Err(fork @ Refusal::Fork { chain, .. }) if !request.write => {
            request.chain = Some(chain.to_string());
            match cluster.try_restore(&request, progress).await {
                Ok(report) => (report, Some(fork.into())),
                Err(_) => return Err(fork.into()),
            }
        }
        result => (result?, None),
    };
    Ok(Diagnosed {
        request,
        report,
        refusal,
    })
}

impl Cluster {
    /// [`Cluster::restore_with`] for the newest state, without accepting any loss.
    ///
    /// # Errors
    /// As [`Cluster::restore_with`].
    pub async fn restore(&self, write: bool, progress: &Progress) -> Result<RestoreReport, Error> {
        self.restore_with(
            &Restore {
                write,
                ..Restore::default()
            },
            progress,
        )
        .await
    }

    /// Restores the database of a stopped cluster, or only reports the result. No stored object is
    /// deleted or replaced, and the replaced state is saved in the archive. A preview and a rehearsal
    /// also work beside a running cluster.
    ///
    /// # Errors
    /// The cluster is running; the archive, the database and the store do not belong together; the
    /// request lacks a consent that it needs; the dialect is unknown; or the database or the store fails.
    pub async fn restore_with(
        &self,
        request: &Restore,
        progress: &Progress,
    ) -> Result<RestoreReport, Error> {
        Ok(self.try_restore(request, progress).await?)
    }

    async fn try_restore(
        &self,
        request: &Restore,
        progress: &Progress,
    ) -> Result<RestoreReport, Refusal> {
        if request.until.is_some() && request.at > request.until {
            let reason = "it must not be earlier than --at".to_owned();
            return Err(Error::setting("until")(reason).into());
        }
        let reader = match self.url.path() {
            Some(path) if !path.exists() => None,
            _ => Some(self.reader().await?),
        };
        let result = self.restore_over(reader.as_ref(), request, progress).await;
        if let Some(reader) = reader {
            reader.close().await;
        }
        result
    }

    #[inline(never)]
    fn restore_over<'a>(
        &'a self,
        reader: Option<&'a Reader>,
        request: &'a Restore,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<RestoreReport, Refusal>> {
        Box::pin(async move {
            let data = self.store()?;
            let open = |uri| Store::open(uri, StoreOptions::default(), self.clock.clone());
            let wal = self.wal.as_ref().map(open).transpose()?;
            let mut checked = data.check().await?;
            if let Some(wal) = &wal {
                checked = wal.check().await?;
            }
            let offset_ms = checked.clock_offset_ms.unwrap_or(0);
            let mut planner = Planner {
                data: &data,
                wal: wal.as_ref().unwrap_or(&data),
                node_wals: BTreeMap::new(),
                dialect: self.dialect.dialect,
                builtins: &self.builtins,
                request,
                progress,
            };
            let mut suspicions = Vec::new();
            let (database, mut evidence, mut plan) = loop {
                let database = match reader {
                    Some(reader) => Database::read(reader, &self.clock, progress).await?,
                    None => None,
                };
                check_target(database.as_ref(), request)?;
                let (evidence, mut plan) = planner.plan(database.as_ref()).await?;
                progress.set("checking whether a node is writing");
                let report = &mut plan.report;
                report.running = match database
                    .as_ref()
                    .and_then(|database| database.running.clone())
                {
                    None => {
                        running::in_wal(
                            planner.stores(),
                            &evidence.inventory,
                            offset_ms,
                            &self.clock,
                        )
                        .await?
                    }
                    running => running,
                };
                check_stopped(report.running.as_deref(), request)?;
                let Some(suspicion) = report.running.as_ref().and(report.suspicion()) else {
                    break (database, evidence, plan);
                };
                if suspicions.contains(&suspicion) {
                    break (database, evidence, plan);
                }
                suspicions.push(suspicion);
                if suspicions.len() == READS_WHILE_RUNNING {
                    let text = "the store kept changing while it was read, which may explain the gaps and the damage";
                    report.warnings.push(text.to_owned());
                    break (database, evidence, plan);
                }
            };
            let ownership = Ownership::read(&data, database.as_ref(), request, &plan.report).await;
            ownership.check(request, &mut plan.report)?;
            if !request.write || plan.report.outcome == RestoreOutcome::Unchanged {
                return Ok(plan.report);
            }
            let stores = planner.stores();
            if !request.rehearsal {
                plan.effects.check(request)?;
                write::save_wal(stores, &evidence, progress).await?;
                write::upload(stores, &evidence, &mut plan, progress).await?;
                if plan.report.consent.is_some() {
                    let running =
                        running::in_wal(stores, &evidence.inventory, offset_ms, &self.clock)
                            .await?;
                    check_stopped(running.as_deref(), request)?;
                }
                if let Some(database) = database.as_ref().filter(|_| ownership.may_archive()) {
                    Box::pin(write::back_up_database(
                        &data,
                        &mut evidence,
                        database,
                        &mut plan,
                    ))
                    .await?;
                }
            }
            progress.set("writing the database");
            write::replace_database(self, &data, &evidence, database.as_ref(), &mut plan).await?;
            Ok(plan.report)
        })
    }
}

/// Fails if the request would write to a database that it must leave alone.
fn check_target(database: Option<&Database<'_>>, request: &Restore) -> Result<(), Error> {
    let Some(database) = database.filter(|_| request.write) else {
        return Ok(());
    };
    match (
        Lineage::of(&database.view.state).rehearsal,
        request.rehearsal,
    ) {
        (true, false) => return Err(Error::Unsafe(REHEARSAL.to_owned())),
        (false, true) if database.last > 0 => {
            return Err(Error::Precondition(
                "a rehearsal needs an empty database, or that of an earlier rehearsal, so that it \
                 cannot replace the cluster's; pass one with --meta-url"
                    .to_owned(),
            ));
        }
        _ => {}
    }
    database.running.as_deref().map_or(Ok(()), |evidence| {
        Err(Error::Precondition(format!(
            "nothing was restored, because nodes are still running on this database: {evidence}. \
             Without --yes, the command shows whether it needs a restore"
        )))
    })
}

/// Fails if the request would replace the database of a cluster that still writes to the store.
fn check_stopped(evidence: Option<&str>, request: &Restore) -> Result<(), Error> {
    match evidence {
        Some(evidence) if request.write && !request.rehearsal => Err(Error::Precondition(format!(
            "nothing was restored, because the cluster is still running: {evidence}. To rehearse \
             beside it, add --rehearsal and an empty database's --meta-url. Only if it has lost its database, stop its nodes and try again"
        ))),
        _ => Ok(()),
    }
}

/// Reads and decides.
struct Planner<'a> {
    data: &'a Store,
    wal: &'a Store,
    node_wals: BTreeMap<NodeId, Store>,
    dialect: Option<Dialect>,
    builtins: &'a [Builtin],
    request: &'a Restore,
    progress: &'a Progress,
}

impl Planner<'_> {
    fn stores(&self) -> Stores<'_> {
        Stores {
            data: self.data,
            wal: self.wal,
            node_wals: &self.node_wals,
        }
    }

    async fn plan(&mut self, database: Option<&Database<'_>>) -> Result<(Evidence, Plan), Refusal> {
        let progress = self.progress;
        self.node_wals.clear();
        let mut inventory = Inventory::read(self.stores(), progress).await?;
        // Neither an undecided database nor a rehearsal is a history of the cluster's.
        let database = database.filter(|database| {
            Mode::of(&database.view.state).is_claimed()
                && !Lineage::of(&database.view.state).rehearsal
        });
        let state = database.map(|database| &database.view.state);
        if let Some(state) = state {
            (inventory.add_registered_logs(state, self.wal, &mut self.node_wals, progress)).await?;
        }
        progress.set("replaying the archive");
        let wal = Wal::new(&inventory.wal)?;
        let mut chains = inventory.chains.clone();
        chains.extend(recorded::in_use(self.data, &inventory, &wal).await?);
        let known = state.filter(|state| !state.is_ambiguous());
        let histories = Histories {
            store: self.data,
            inventory: &inventory,
            chains: &chains,
            wal: &wal,
            database: database.map(|database| (database.reader, &database.view)),
            dialect: self.dialect.or(known.map(|state| state.dialect())),
            unreadable: None,
            warnings: Vec::new(),
        };
        let mut origin = Box::pin(histories.choose(self.request)).await?;
        if let Some(state) = state {
            ownership::check_cluster(state, &origin)?;
        }
        let latest = &origin.latest;
        (inventory.add_registered_logs(latest, self.wal, &mut self.node_wals, progress)).await?;
        if inventory.wal.is_empty() && Mode::of(latest).has_streams() {
            origin.warnings.push(wal::NOT_FOUND.to_owned());
        }
        let wal = Wal::new(&inventory.wal)?;
        let reading = Evidence::read(self.stores(), origin, inventory, wal, progress);
        let mut evidence = Box::pin(reading).await?;
        check_skipped_ids(&evidence)?;

        // A running cluster is ahead of the view that was read before the store.
        let mut current = state.cloned();
        if let Some(database) = database.filter(|database| database.running.is_some()) {
            let state = database.reader.view_before_hole().await?.state;
            let is_rival = !evidence.origin.rivals.is_empty();
            if !is_rival && contradiction(evidence.newest().0, &state).is_none() {
                evidence.origin.successor = Some(Successor {
                    state: state.clone(),
                    chain: None,
                    is_restored: false,
                });
            }
            current = Some(state);
        }
        let clock = self.data.clock();
        let context = Context {
            bucket: self.data.uri().bucket(),
            now: clock.unix().0,
            nonce: nonce(clock),
            database: current.as_ref(),
            has_hole: database.is_some_and(Database::has_hole),
            builtins: self.builtins,
        };
        let plan = rebuild(&evidence, self.request, context);
        Ok((evidence, plan))
    }
}

/// The snapshot that a restore into an empty database would write, without any new objects.
///
/// # Errors
/// As [`Cluster::restore`].
pub async fn rebuild_snapshot(
    store: &Store,
    dialect: Option<Dialect>,
) -> Result<(Vec<u8>, RestoreReport), Error> {
    let mut planner = Planner {
        data: store,
        wal: store,
        node_wals: BTreeMap::new(),
        dialect,
        builtins: &[],
        request: &Restore::default(),
        progress: &Progress::default(),
    };
    let (_, plan) = planner.plan(None).await?;
    Ok((plan.repair.state().encode_snapshot(), plan.report))
}
