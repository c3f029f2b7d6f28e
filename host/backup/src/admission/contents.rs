//! How much of a cluster a store has, whatever its id says.

use std::collections::BTreeSet;

use aedile_control as control;
use aedile_control::ModuleRef;
use aedile_state::State;
use aedile_storage::{ModuleDigest, Store};

use super::id::{READ_ONLY_KEY, cluster_of};
use crate::archive::ArchiveError;
use crate::archive::chain::Chain;
use crate::archive::replay::replay;
use crate::archive::serial::{last_written, serial};

/// Whose backups a store has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Backups {
    #[default]
    None,
    Unreadable,
    Own,
    Foreign,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    pub(crate) backups: Backups,
    /// How many more backups the database has counted. That includes interrupted ones, and those
    /// that failed under release 0.1.3.
    pub missing_backups: u64,
    /// The modules of the plugins' latest revisions that the store has.
    pub(crate) modules: u64,
    pub missing_modules: u64,
}

/// The cluster and the serial number of an archive's last usable backup.
pub(super) type LastBackup = Option<(String, u64)>;

pub(super) async fn last_backup(
    store: &Store,
    chains: &[Chain],
) -> Result<LastBackup, ArchiveError> {
    for chain in chains.iter().rev() {
        if let Ok(replayed) = replay(store, chain, None, &mut |_| {}).await? {
            let state = &replayed.history.state;
            return Ok(Some((cluster_of(state), serial(state))));
        }
    }
    Ok(None)
}

impl Contents {
    /// `state` must have been read before the archive.
    pub(super) async fn of(
        store: &Store,
        state: &State,
        chains: &[Chain],
        last: &LastBackup,
    ) -> Result<Self, ArchiveError> {
        let counted = last_written(state);
        let (backups, archived) = match last {
            Some((cluster, serial)) if *cluster == cluster_of(state) => (Backups::Own, *serial),
            Some(_) => (Backups::Foreign, 0),
            None if !chains.is_empty() => (Backups::Unreadable, 0),
            None if state.kv_get(READ_ONLY_KEY).is_some() => (Backups::None, counted),
            None => (Backups::None, 0),
        };
        let mut contents = Self {
            backups,
            missing_backups: counted.saturating_sub(archived),
            ..Self::default()
        };
        for digest in deployed_modules(state) {
            match store.has_module(&digest).await {
                Ok(true) => contents.modules += 1,
                Ok(false) => contents.missing_modules += 1,
                Err(error) => return Err(ArchiveError::Refused(error.to_string())),
            }
        }
        Ok(contents)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.backups == Backups::None && self.modules == 0
    }

    /// Whether it is empty although modules were stored, which no failure of a backup explains.
    pub(super) fn lacks_everything(&self) -> bool {
        self.is_empty() && self.missing_modules > 0
    }

    /// What the store lacks, if anything.
    pub fn gap(&self) -> Option<String> {
        let backups = (self.missing_backups > 0).then(|| "the database's last backup".to_owned());
        let modules = (self.missing_modules > 0)
            .then(|| format!("{} of the deployed modules", self.missing_modules));
        let missing: Vec<_> = backups.into_iter().chain(modules).collect();
        (!missing.is_empty()).then(|| format!("it lacks {}", missing.join(" and ")))
    }
}

fn deployed_modules(state: &State) -> BTreeSet<ModuleDigest> {
    let module_of = |name: &String| {
        let record = control::latest(state, name)?.ok()?.record;
        match record.module {
            ModuleRef::Stored(module) if !record.removed => module.digest.parse().ok(),
            ModuleRef::Stored(_) | ModuleRef::Embedded => None,
        }
    };
    control::names(state).iter().filter_map(module_of).collect()
}
