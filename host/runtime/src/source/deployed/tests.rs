//! Revision selection, with real modules.

use std::sync::Arc;

use aedile_clock::BootInstant;
use aedile_control::{Action, ModuleRef, Record, StoredModule};
use aedile_engine::Grant;

use super::select::{Base, Choice, Failed, LoadState, RevisionEntry, choose, versions};
use crate::source::LoadedJob;
use crate::tests::cluster::kv_ttl;

const NOW: BootInstant = BootInstant::from_boot(std::time::Duration::from_secs(100));

fn later(seconds: u64) -> BootInstant {
    NOW + std::time::Duration::from_secs(seconds)
}

struct Rules {
    loaded: Arc<LoadedJob>,
    /// The newest first.
    entries: Vec<RevisionEntry>,
}

impl Rules {
    async fn new() -> Self {
        Self {
            loaded: kv_ttl().await,
            entries: Vec::new(),
        }
    }

    fn wants(&self) -> Vec<Grant> {
        self.loaded.manifest().grants.clone()
    }

    /// Adds a revision, by default with every grant that it requests.
    fn add(&mut self, load_state: LoadState, change: impl FnOnce(&mut Record)) {
        let module = ModuleRef::Stored(StoredModule {
            digest: "00".repeat(32),
            size: 1,
            signature: None,
            source: None,
        });
        let mut record = Record::new(Action::Deploy, module, "1.0.0".to_owned());
        record.spec.grants = self.wants().iter().map(ToString::to_string).collect();
        change(&mut record);
        let entry = RevisionEntry {
            number: self.entries.first().map_or(0, |newest| newest.number) + 1,
            record: Ok(record),
            local: false,
            is_approved: true,
            load_state,
        };
        self.entries.insert(0, entry);
    }

    fn ready(&mut self, change: impl FnOnce(&mut Record)) {
        self.add(LoadState::Ready(self.loaded.clone()), change);
    }

    fn choose(&self, builtin: bool) -> Choice {
        let versions = versions(&self.entries);
        choose(
            &self.entries,
            &versions,
            NOW,
            builtin.then_some(&*self.loaded),
        )
    }

    fn base(&self) -> Base {
        self.choose(false).base
    }
}

fn refused() -> LoadState {
    LoadState::Refused("broken".to_owned())
}

fn failed(retry_at: BootInstant) -> LoadState {
    LoadState::Failed(Failed {
        reason: "throttled".to_owned(),
        transient: true,
        tries: 1,
        retry_at,
    })
}

#[tokio::test]
async fn the_latest_loadable_revision_runs() {
    let mut rules = Rules::new().await;
    assert_eq!(rules.base(), Base::Nothing);
    assert_eq!(rules.choose(true).base, Base::Embedded);
    rules.ready(|_| {});
    assert_eq!(rules.base(), Base::Entry(0));
    rules.add(refused(), |_| {});
    rules.add(LoadState::NeedsApproval(Vec::new()), |_| {});
    rules.add(failed(later(1)), |_| {});
    assert_eq!(rules.base(), Base::Entry(3));
    // A failed revision is retried when due, while the current one keeps running.
    rules.entries[0].load_state = failed(NOW);
    let choice = rules.choose(false);
    assert_eq!((choice.base, choice.load), (Base::Entry(3), vec![0]));
    // An unloaded revision is tried before any older one.
    rules.add(LoadState::Unknown, |_| {});
    let choice = rules.choose(false);
    assert_eq!((choice.base, choice.load), (Base::Wait, vec![0]));
    rules.entries[0].load_state = LoadState::Compiling;
    let choice = rules.choose(false);
    assert_eq!((choice.base, choice.load), (Base::Wait, vec![]));
}

#[tokio::test]
async fn only_a_revision_that_would_still_run_is_tried_again() {
    let mut rules = Rules::new().await;
    rules.add(failed(later(1)), |_| {});
    rules.add(failed(later(2)), |record| record.canary = 3);
    assert_eq!(rules.choose(false).retry_at, Some(later(1)));
    // A superseded revision has no retry time, or the wait for it would spin.
    rules.ready(|_| {});
    assert_eq!(rules.choose(false).retry_at, None);
    rules.add(failed(later(3)), |_| {});
    assert_eq!(rules.choose(false).retry_at, Some(later(3)));
}

#[tokio::test]
async fn unreadable_revisions_are_skipped() {
    let mut rules = Rules::new().await;
    rules.ready(|_| {});
    rules.add(LoadState::Unknown, |_| {});
    rules.entries[0].record = Err("a later form".to_owned());
    let choice = rules.choose(false);
    assert_eq!((choice.base, choice.load), (Base::Entry(1), vec![]));
}

#[tokio::test]
async fn nothing_older_than_a_removal_comes_back() {
    let mut rules = Rules::new().await;
    rules.ready(|_| {});
    rules.ready(|record| record.removed = true);
    assert_eq!(rules.base(), Base::Nothing);
    assert_eq!(rules.choose(true).base, Base::Embedded);
    rules.add(refused(), |_| {});
    assert_eq!(rules.base(), Base::Nothing);
    assert_eq!(rules.choose(true).base, Base::Nothing);
    rules.ready(|_| {});
    assert_eq!(rules.base(), Base::Entry(0));
}

#[tokio::test]
async fn fallback_never_restores_revoked_grants() {
    let mut rules = Rules::new().await;
    rules.ready(|_| {});
    rules.add(LoadState::NeedsApproval(Vec::new()), |record| {
        record.action = Action::Revoke;
        record.spec.grants = vec!["state".to_owned(), "metrics".to_owned()];
    });
    let choice = rules.choose(true);
    assert_eq!(choice.base, Base::Nothing, "the binary's own wants it too");
    assert_eq!(choice.revoked.map(|(index, _)| index), Some(1));
    // Also through a later deploy that cannot run.
    rules.add(refused(), |_| {});
    assert_eq!(rules.base(), Base::Nothing);
    // Granted again, it runs again.
    rules.ready(|record| record.action = Action::Grant);
    assert_eq!(rules.base(), Base::Entry(0));
}

#[tokio::test]
async fn a_canary_runs_alongside_and_is_never_a_fallback() {
    let mut rules = Rules::new().await;
    rules.ready(|_| {});
    rules.add(LoadState::Unknown, |record| record.canary = 5);
    let choice = rules.choose(false);
    assert_eq!(
        (choice.base, choice.canary, choice.load),
        (Base::Entry(1), false, vec![0])
    );
    rules.entries[0].load_state = LoadState::Ready(rules.loaded.clone());
    let choice = rules.choose(false);
    assert_eq!((choice.base, choice.canary), (Base::Entry(1), true));
    // A canary can run without a live version.
    let newest = rules.entries.remove(0);
    rules.entries = vec![newest];
    let choice = rules.choose(false);
    assert_eq!((choice.base, choice.canary), (Base::Nothing, true));
    // A superseded canary is never selected.
    rules.add(refused(), |_| {});
    let choice = rules.choose(false);
    assert_eq!((choice.base, choice.canary), (Base::Nothing, false));
}
