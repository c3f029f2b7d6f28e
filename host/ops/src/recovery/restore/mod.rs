//! Rebuilds a stopped cluster's database from the archive and the stored objects.
//!
//! `survey`, `versions` and `wal` read the store, and `base` chooses the history. `fork` detects
//! another history's writes, which `evidence` sets aside. `select` and `streams` find each stream's
//! records, and `rebuild` turns them into a catalog. `write` adds only new keys to the store, and
//! the only change to the database is one snapshot, so an interrupted restore can be repeated.

mod base;
mod defect;
mod evidence;
mod fork;
mod lost_rows;
mod rebuild;
mod report;
mod running;
mod select;
mod streams;
mod survey;
mod versions;
mod wal;
mod write;

use aedile_log::internal::replace_log;
use aedile_log::{Reader, View};
use aedile_runtime::internal::nonce;
use aedile_state::Dialect;
use aedile_storage::{Store, StoreOptions, internal as storage};
use futures_util::future::BoxFuture;

use self::base::Sources;
use self::evidence::Evidence;
pub(crate) use self::lost_rows::{WalComparison, compare_wal};
pub use self::rebuild::RESTORE_HOLDER;
use self::rebuild::{Context, Plan, check_skipped_ids, rebuild};
pub use self::report::{Base, LeftOut, Restore, RestoreOutcome, RestoreReport, RestoredStream};
use self::survey::Survey;
use self::wal::Wal;
use super::Progress;
use super::patch::Stores;
use crate::{Cluster, Error};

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
    /// deleted or replaced, and the replaced state is saved in the archive.
    ///
    /// # Errors
    /// The cluster is running; the archive, the database and the store do not belong together; the
    /// request lacks a consent that it needs; the dialect is unknown; or the database or the store fails.
    pub async fn restore_with(
        &self,
        request: &Restore,
        progress: &Progress,
    ) -> Result<RestoreReport, Error> {
        if request.until.is_some() && request.at > request.until {
            return Err(Error::setting("until")(
                "it must not be earlier than --at".to_owned(),
            ));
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
    ) -> BoxFuture<'a, Result<RestoreReport, Error>> {
        Box::pin(async move {
            let data = self.store()?;
            let open = |uri| Store::open(uri, StoreOptions::default(), self.clock.clone());
            let wal = self.wal.as_ref().map(open).transpose()?;
            let mut checked = data.check().await?;
            if let Some(wal) = &wal {
                checked = wal.check().await?;
            }
            let stores = Stores {
                data: &data,
                wal: wal.as_ref().unwrap_or(&data),
            };
            let view = match reader {
                Some(reader) => running::stopped_view(reader, &self.clock, progress).await?,
                None => None,
            };
            let database = reader.zip(view.as_ref());
            let (evidence, mut plan) =
                plan(stores, database, self.dialect.dialect, request, progress).await?;
            progress.set("checking that no node is writing");
            let offset_ms = checked.clock_offset_ms.unwrap_or(0);
            running::check_wal(stores.wal, &evidence.survey, offset_ms, &self.clock).await?;
            if request.write && plan.report.outcome != RestoreOutcome::Unchanged {
                plan.check_consent(request)?;
                write::save_wal(stores, &evidence, progress).await?;
                write::upload(stores, &evidence, &mut plan, progress).await?;
                if plan.report.needs_accept_loss {
                    running::check_wal(stores.wal, &evidence.survey, offset_ms, &self.clock)
                        .await?;
                }
                progress.set("writing the database");
                self.replace_database(&data, &evidence.survey, view, &mut plan)
                    .await?;
            }
            Ok(plan.report)
        })
    }

    async fn replace_database(
        &self,
        store: &Store,
        survey: &Survey,
        view: Option<View>,
        plan: &mut Plan,
    ) -> Result<(), Error> {
        let last = view.as_ref().map_or(0, |view| view.index);
        if let Some(view) = view.filter(|view| view.index > 0) {
            plan.report.saved = Some(write::save_state(store, &survey.chains, &view).await?);
        }
        let index = survey
            .chains
            .iter()
            .map(|chain| chain.end().row)
            .fold(last, u64::max);
        let snapshot = (
            index.saturating_add(1),
            plan.repair.state().encode_snapshot(),
        );
        if !replace_log(&self.url, last, snapshot, &self.clock).await? {
            return Err(Error::Precondition(
                "the database was not replaced, because its log has grown: another restore has \
                 just finished, or a PicoMQ or Aedile node is still running"
                    .to_owned(),
            ));
        }
        plan.report.outcome = RestoreOutcome::Restored;
        Ok(())
    }
}

async fn plan(
    stores: Stores<'_>,
    database: Option<(&Reader, &View)>,
    dialect: Option<Dialect>,
    request: &Restore,
    progress: &Progress,
) -> Result<(Evidence, Plan), Error> {
    let survey = Survey::read(stores, progress).await?;
    let wal = Wal::new(&survey.wal)?;
    // Without nodes, it has nothing of PicoMQ's.
    let database = database.filter(|(_, view)| view.state.counts().nodes > 0);
    let known = database.filter(|(_, view)| !view.state.is_ambiguous());
    let sources = Sources {
        store: stores.data,
        survey: &survey,
        wal: &wal,
        database,
        dialect: dialect.or(known.map(|(_, view)| view.state.dialect())),
        unreadable: None,
        warnings: Vec::new(),
    };
    progress.set("replaying the archive");
    let origin = Box::pin(sources.choose(request)).await?;
    let evidence = Box::pin(Evidence::read(
        stores, origin, survey, wal, request, progress,
    ))
    .await?;
    let clock = storage::clock(stores.data);
    let context = Context {
        bucket: stores.data.uri().bucket(),
        now: clock.unix().0,
        nonce: nonce(clock),
    };
    check_skipped_ids(&evidence)?;
    let plan = rebuild(&evidence, request, context);
    Ok((evidence, plan))
}

/// The snapshot that a restore into an empty database would write, without any new objects.
///
/// # Errors
/// As [`Cluster::restore`].
pub async fn rebuild_snapshot(
    store: &Store,
    dialect: Option<Dialect>,
) -> Result<(Vec<u8>, RestoreReport), Error> {
    let stores = Stores {
        data: store,
        wal: store,
    };
    let (_, plan) = plan(
        stores,
        None,
        dialect,
        &Restore::default(),
        &Progress::default(),
    )
    .await?;
    Ok((plan.repair.state().encode_snapshot(), plan.report))
}
