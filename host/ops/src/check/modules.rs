//! Checks that the store has the modules that are deployed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use aedile_runtime::control::{self, ModuleRef};
use aedile_runtime::internal::Versions;
use aedile_state::State;
use aedile_storage::{ModuleError, Store};

use super::Findings;
use crate::{ErrorKind, describe};

const TOPIC: &str = "plugins";

/// Reads the module of each live version and candidate, once. A node that starts needs the live ones.
pub(super) async fn check(state: &State, store: &Store, findings: &mut Findings) {
    let mut failures: BTreeMap<_, Option<ModuleError>> = BTreeMap::new();
    for name in control::names(state) {
        let Versions {
            live, candidate, ..
        } = Versions::of(state, &name, None);
        let needed = live
            .as_ref()
            .filter(|live| live.record.enabled)
            .map(|live| live.number);
        for revision in live.iter().chain(&candidate) {
            let ModuleRef::Stored(stored) = &revision.record.module else {
                continue;
            };
            let read = async { store.module(&stored.digest.parse()?, stored.size).await };
            let failure = match failures.entry((stored.digest.clone(), stored.size)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unread) => unread.insert(read.await.err()),
            };
            let Some(error) = &*failure else {
                continue;
            };
            let number = revision.number;
            let text = format!(
                "revision {number} of {name} cannot be loaded: {}",
                describe(error)
            );
            let fix = "deploy the same module again";
            if error.transient() {
                findings.warn(TOPIC, text, "");
            } else if needed == Some(number) {
                findings.fail(TOPIC, ErrorKind::Storage, text, fix);
            } else {
                findings.warn(TOPIC, text, fix);
            }
        }
    }
}
