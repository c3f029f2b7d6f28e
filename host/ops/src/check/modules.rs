//! Checks that the store has the modules that are deployed, and that this node would trust them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use aedile_control as control;
use aedile_control::{ModuleRef, StoredModule, Versions};
use aedile_state::State;
use aedile_storage::{ModuleError, Store};
use aedile_supply::Trust;

use super::Findings;
use crate::{ErrorKind, describe};

const TOPIC: &str = "plugins";

/// Why a module cannot be loaded.
struct Fault {
    reason: String,
    /// `None` if it may pass.
    remedy: Option<(ErrorKind, &'static str)>,
}

impl From<ModuleError> for Fault {
    fn from(error: ModuleError) -> Self {
        let remedy = if error.transient() {
            None
        } else {
            Some((ErrorKind::Storage, "deploy the same module again"))
        };
        let reason = describe(&error);
        Self { reason, remedy }
    }
}

async fn load(stored: &StoredModule, store: &Store, trust: &Trust) -> Result<(), Fault> {
    let module = store.module(&stored.digest.parse()?, stored.size).await?;
    let verdict = trust.check(&module, stored.signature.as_deref());
    verdict.map(drop).map_err(|error| Fault {
        reason: describe(&error),
        remedy: Some((
            ErrorKind::Plugin,
            "deploy it with the signature of a trusted key",
        )),
    })
}

/// Reads the module of each live version and candidate, once. A node that starts needs the live ones.
pub(super) async fn check(state: &State, store: &Store, trust: &Trust, findings: &mut Findings) {
    let mut faults = BTreeMap::new();
    for name in control::names(state) {
        let Versions {
            live, candidate, ..
        } = Versions::of(state, &name, None);
        let needed = live
            .as_ref()
            .filter(|live| live.record.spec.enabled)
            .map(|live| live.number);
        for revision in live.iter().chain(&candidate) {
            let ModuleRef::Stored(stored) = &revision.record.module else {
                continue;
            };
            let fault = match faults.entry((
                stored.digest.clone(),
                stored.size,
                stored.signature.clone(),
            )) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unread) => unread.insert(load(stored, store, trust).await.err()),
            };
            let Some(Fault { reason, remedy }) = &*fault else {
                continue;
            };
            let number = revision.number;
            let text = format!("revision {number} of {name} cannot be loaded: {reason}");
            match *remedy {
                Some((kind, fix)) if needed == Some(number) => {
                    findings.fail(TOPIC, kind, text, fix)
                }
                Some((_, fix)) => findings.warn(TOPIC, text, fix),
                None => findings.warn(TOPIC, text, ""),
            }
        }
    }
}
