//! Keeps a cluster out of another's tables in the same PostgreSQL database.
//!
//! A URL can name one schema and lead to the log in another: through the fallback for PicoMQ's
//! driver, or a search path with several entries. Without PicoMQ, only the store shows whether that
//! log is this cluster's.

use aedile_backup::admission::{Admission, CheckDepth, RefusalKind, check_admission};
use aedile_backup::archive::named_modules;
use aedile_clock::SharedClock;
use aedile_control::records_other_store;
use aedile_log::{LogErrorKind, MetaUrl, Reader};
use aedile_state::{Mode, State};
use aedile_storage::{StorageUri, Store, StoreOptions};

use crate::Error;
use crate::connection::with_reader;

/// Checks read-only that a log outside the URL's schema belongs with this store. A URL without a
/// schema needs no connection.
///
/// # Errors
/// [`Error::Unsafe`] if it belongs with another store, or the database fails.
pub async fn check_own_schema(
    url: &MetaUrl,
    storage: &StorageUri,
    clock: &SharedClock,
) -> Result<(), Error> {
    let Some(named) = url.schema() else {
        return Ok(());
    };
    let (found, is_foreign) = with_reader(Reader::open(url, clock), async |reader| {
        let found = reader.schema().unwrap_or_default();
        let is_foreign = found != named && has_other_store(reader, storage, clock).await?;
        Ok::<_, Error>((found, is_foreign))
    })
    .await?;
    if !is_foreign {
        return Ok(());
    }
    Err(Error::Unsafe(format!(
        "nothing was changed: the schema `{named}` has no tables, so the database URL leads to the \
         cluster in `{found}`, which has another store than {storage:#}. For a separate cluster, create a \
         schema that no other cluster's URL names, and select only that with \
         `options=-csearch_path=SCHEMA`. To work on the cluster in `{found}`, use its store or name its schema"
    )))
}

async fn has_other_store(
    reader: &Reader,
    storage: &StorageUri,
    clock: &SharedClock,
) -> Result<bool, Error> {
    let state = match reader.view_before_hole().await {
        Ok(view) => view.state,
        // A missing or damaged log must remain open to a start or a restore.
        Err(error) if error.kind() == LogErrorKind::Content => return Ok(false),
        Err(error) => return Err(error.into()),
    };
    let mode = Mode::of(&state);
    if mode.has_picomq_nodes() {
        return Ok(false);
    }
    let Ok(store) = Store::open(storage, StoreOptions::default(), clock.clone()) else {
        let directory = storage
            .directory()
            .and_then(|path| std::path::absolute(path).ok());
        let location =
            directory.map(|path| format!("file://{}", path.components().as_path().display()));
        return Ok(location.is_some_and(|location| records_other_store(&state, &location)));
    };
    if !mode.pairs_with_store() {
        return Ok(lacks_all_modules(&state, &store).await);
    }
    Ok(
        match check_admission(reader, &store, CheckDepth::Quick).await {
            Ok(Admission::Active) => false,
            Ok(Admission::Refused(refusal)) => {
                matches!(
                    refusal.kind,
                    RefusalKind::WrongStore | RefusalKind::StaleStore
                )
            }
            // Without a verdict on its contents, the store's address decides.
            _ => {
                let location = store.identity().await;
                location.is_ok_and(|location| records_other_store(&state, &location))
            }
        },
    )
}

/// Before a database is standalone, only its deployed modules identify its store.
async fn lacks_all_modules(state: &State, store: &Store) -> bool {
    let modules = named_modules(state, |_| true);
    for digest in modules.iter().filter_map(|digest| digest.parse().ok()) {
        if !matches!(store.has_module(&digest).await, Ok(false)) {
            return false;
        }
    }
    !modules.is_empty()
}
