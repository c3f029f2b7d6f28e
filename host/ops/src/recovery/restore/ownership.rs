//! Keeps a restore from mixing two standalone clusters, or two databases of one.

use aedile_backup::admission::{CheckDepth, Refusal, RefusalKind, is_store_in_use, running_rival};
use aedile_state::{Mode, STANDALONE_KEY, State};
use aedile_storage::Store;

use super::base::Origin;
use super::report::{Base, Restore, RestoreOutcome, RestoreReport};
use super::running::Database;
use crate::Error;
use crate::standalone::admission;

const IN_USE: &str = "a node is using this store, or has just crashed, and the backups may lack its \
    last changes. To move a running cluster, stop its nodes, run `aedile backup now` on its database, \
    and only then restore. For a copy, restore with --rehearsal";

/// Fails if a standalone database would get another cluster's state. Once both logs are truncated,
/// only their ids show that.
pub(super) fn check_cluster(database: &State, origin: &Origin) -> Result<(), Error> {
    let own = database.kv_get(STANDALONE_KEY);
    let is_foreign = |state: &State| state.kv_get(STANDALONE_KEY) != own;
    let is_marked = |state: &&State| Mode::of(state).is_claimed();
    let mut sources = [&origin.base, &origin.latest].into_iter().filter(is_marked);
    if Mode::of(database).pairs_with_store() && sources.any(is_foreign) {
        return Err(Error::Unsafe(
            "nothing was restored, because these backups belong to another cluster than the \
             database. Check --meta-url and --storage; to restore them, use an empty database"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Who else has a claim to a standalone cluster's store.
#[derive(Default)]
pub(super) struct Ownership {
    /// Why the database that is replaced may not use it.
    refusal: Option<Refusal>,
    /// Whether nodes that are not known to be that database's have used it just now.
    is_in_use: bool,
}

impl Ownership {
    /// What cannot be read is left unknown, because a restore must work on a damaged database.
    pub(super) async fn read(
        store: &Store,
        database: Option<&Database<'_>>,
        request: &Restore,
        report: &RestoreReport,
    ) -> Self {
        let mut ownership = Self::default();
        if !report.standalone || request.rehearsal {
            return ownership;
        }
        if let Some(Database { reader, view, .. }) = database {
            let depth = if request.write {
                CheckDepth::Conclusive
            } else {
                CheckDepth::Full
            };
            let refusal = admission::refusal(reader, &view.state, store, depth).await;
            ownership.refusal = refusal.unwrap_or_default();
            // An old dump may be restored, unless its successor is running.
            let kind = ownership.refusal.as_ref().map(|refusal| refusal.kind);
            if request.write
                && kind == Some(RefusalKind::Superseded)
                && let Ok(Some(rival)) = running_rival(reader, store).await
            {
                ownership.refusal = Some(rival);
            }
        }
        ownership.is_in_use =
            report.running.is_none() && is_store_in_use(store).await.unwrap_or_default();
        ownership
    }

    /// Whether the database's last rows may be added to the archive.
    pub(super) fn may_archive(&self) -> bool {
        self.refusal.is_none()
    }

    /// Adds a warning to the report, or fails if the restore would write to a store that is not
    /// the database's own.
    pub(super) fn check(&self, request: &Restore, report: &mut RestoreReport) -> Result<(), Error> {
        let refusal = self.refusal.as_ref();
        let Some(refusal) = refusal.filter(|refusal| refusal.kind != RefusalKind::Outdated) else {
            report
                .warnings
                .extend(self.is_in_use.then(|| IN_USE.to_owned()));
            return Ok(());
        };
        let is_forbidden = match refusal.kind {
            RefusalKind::Copy => true,
            // The cluster's own backups identify a store that has lost its id.
            RefusalKind::WrongStore => !matches!(report.base, Base::Archive { .. }),
            _ => false,
        };
        let writes = request.write && report.outcome != RestoreOutcome::Unchanged;
        if writes && is_forbidden {
            return Err(Error::Unsafe(format!("nothing was restored: {refusal}")));
        }
        if !writes {
            report.warnings.push(refusal.to_string());
        }
        Ok(())
    }
}
