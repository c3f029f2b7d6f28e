//! Rebuilds a stopped cluster's database from the archive and the stored objects.
//!
//! `survey` lists the store, `base` chooses the starting state, `wal` and `select` find the
//! records, and `rebuild` turns them into a catalog. The only change to the database is one
//! snapshot, so an interrupted restore has either happened or not.

mod base;
mod rebuild;
mod report;
mod running;
mod select;
mod survey;
mod wal;

use std::time::Duration;

use aedile_clock::SharedClock;
use aedile_log::internal::replace_log;
use aedile_log::{LogError, View};
use aedile_runtime::internal::{self as archive, Chain, Header};
use aedile_state::Dialect;
use aedile_state::internal::Repair;
use aedile_storage::{Store, StoreOptions, internal as storage};

pub use self::rebuild::RESTORE_HOLDER;
use self::rebuild::{Evidence, rebuild};
pub use self::report::{Base, LeftOut, RestoreOutcome, RestoreReport, RestoredStream};
use self::survey::Survey;
use self::wal::Wal;
use super::Progress;
use crate::{Cluster, Error};

impl Cluster {
    /// Restores the database of a stopped cluster, or without `write` only reports the result.
    /// No stored object is deleted or replaced, and the replaced state is saved in the archive.
    ///
    /// # Errors
    /// The cluster is running; the archive, the database and the store do not belong together; the
    /// dialect is unknown; or the database or the store fails.
    pub async fn restore(&self, write: bool, progress: &Progress) -> Result<RestoreReport, Error> {
        let store = self.store()?;
        let open = |uri| Store::open(uri, StoreOptions::default(), self.clock.clone());
        let wal_store = self.wal.as_ref().map(open).transpose()?;
        let mut offset_ms = 0;
        for store in [&store].into_iter().chain(&wal_store) {
            offset_ms = store.check().await?.clock_offset_ms.unwrap_or(0);
        }
        let database = self.stopped_database(progress).await?;
        let (survey, repair, mut report) = plan(
            (&store, wal_store.as_ref()),
            database.as_ref(),
            self.dialect.dialect,
            &self.clock,
            progress,
        )
        .await?;
        progress.set("checking that no node is writing");
        running::check_wal(
            wal_store.as_ref().unwrap_or(&store),
            &survey,
            offset_ms,
            &self.clock,
        )
        .await?;
        if !write || report.outcome == RestoreOutcome::Unchanged {
            return Ok(report);
        }

        progress.set("writing the database");
        let last = database.as_ref().map_or(0, |view| view.index);
        if let Some(view) = database.filter(|view| view.index > 0) {
            report.saved = Some(self.save(&store, &survey, &view).await?);
        }
        let archived = survey
            .chains
            .iter()
            .flat_map(|chain| &chain.files)
            .map(|file| file.last);
        let snapshot = (
            archived.fold(last, u64::max).saturating_add(1),
            repair.state().encode_snapshot(),
        );
        if !replace_log(&self.url, last, snapshot, &self.clock).await? {
            return Err(running::refusal("the log has grown meanwhile"));
        }
        report.outcome = RestoreOutcome::Restored;
        Ok(report)
    }

    /// The database's state once its leases have expired; `None` if it has no log.
    async fn stopped_database(&self, progress: &Progress) -> Result<Option<View>, Error> {
        if self.url.path().is_some_and(|path| !path.exists()) {
            return Ok(None);
        }
        let reader = self.reader().await?;
        let read = async {
            progress.set("reading the database");
            let view = match reader.view().await {
                Err(LogError::MissingTable { .. }) => return Ok(None),
                view => view?,
            };
            progress.set("waiting for the leases to expire");
            running::await_leases(&reader, &self.clock).await?;
            match reader.tip().await? == view.index {
                true => Ok(Some(view)),
                false => Err(running::refusal("the log is growing")),
            }
        };
        let read = read.await;
        reader.close().await;
        read
    }

    /// Saves a state as a chain that no restore chooses until it is moved up one folder.
    async fn save(&self, store: &Store, survey: &Survey, view: &View) -> Result<String, Error> {
        let header = Header::new(&view.state, 0, view.index, self.clock.unix().0);
        let file = archive::encode_snapshot(&header, &view.state)
            .map_err(|error| Error::Backend(error.into()))?;
        let (number, nonce) = (
            survey.chains.last().map_or(0, |chain| chain.number),
            archive::nonce(&self.clock),
        );
        let name =
            Chain::new(number.saturating_add(1), header.generation, nonce).name_for(&header, nonce);
        let save = async {
            let key = storage::archive_key(&format!("replaced/{name}"))?;
            store
                .put_file(&key, file.into(), &|| Some(Duration::MAX))
                .await?;
            Ok(key.as_str().to_owned())
        };
        Ok(save
            .await
            .map_err(|error| storage::storage_error(store, error))?)
    }
}

async fn plan(
    (store, wal_store): (&Store, Option<&Store>),
    database: Option<&View>,
    dialect: Option<Dialect>,
    clock: &SharedClock,
    progress: &Progress,
) -> Result<(Survey, Repair, RestoreReport), Error> {
    let mut survey = Survey::read(store, progress).await?;
    if let Some(wal_store) = wal_store {
        survey.wal = Survey::read(wal_store, progress).await?.wal;
    }
    let (base, source) = base::choose(store, &mut survey, database, dialect, progress).await?;
    let differences = survey.compare(store, &base, progress).await?;
    progress.set("reading the write-ahead log");
    let mut wal = Wal::read(wal_store.unwrap_or(store), &survey.wal).await?;
    if survey.wal.is_empty() {
        wal.warnings.push("no write-ahead log was found. If PicoMQ has --wal, pass the same value, or its newest records can be lost".to_owned());
    }
    let generations = survey.chains.iter().map(|chain| chain.generation);
    let (repair, report) = rebuild(Evidence {
        base: &base,
        source,
        survey: &survey,
        differences: &differences,
        wal: &wal,
        generation: generations
            .fold(archive::generation(&base), u64::max)
            .saturating_add(1),
        bucket: store.uri().bucket(),
        now: clock.unix().0,
        nonce: archive::nonce(clock),
    });
    Ok((survey, repair, report))
}

/// The snapshot that a restore into an empty database would write.
///
/// # Errors
/// As [`Cluster::restore`].
pub async fn rebuild_snapshot(
    store: &Store,
    dialect: Option<Dialect>,
    clock: &SharedClock,
) -> Result<(Vec<u8>, RestoreReport), Error> {
    let (_, repair, report) =
        plan((store, None), None, dialect, clock, &Progress::default()).await?;
    Ok((repair.state().encode_snapshot(), report))
}
