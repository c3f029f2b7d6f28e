//! The eligibility rules. `tests/integration/e2e` covers listing and removal against an S3 server.

use std::time::Duration;

use aedile_clock::{BootInstant, UnixMillis};
use aedile_control::hold;
use aedile_control::hold::Holds;
use aedile_state::{Command, Dialect, ObjectId, Operation, State};
use aedile_storage::LeftoverKind::{Upload, Version};
use aedile_storage::{Composite, Leftover, LeftoverKind, object_key};
use aedile_tests_support::catalog::world::{NOW, World, ids};

use crate::NotOrphan::{Held, Linked, Live, Marked, Reserved, Unissued};
use crate::Protection::{MaybeHeld, MaybeLinked, Referenced};
use crate::guard::composites::Delays;
use crate::guard::leftover::Retained::{Protected, WithinGrace};
use crate::guard::leftover::{Observed, Retained, Rules, observe};
use crate::{LinkIndex, Protection};

const GRACE_MS: i64 = 1000;

struct Catalog {
    world: World,
    links: LinkIndex,
    delays: Delays,
}

impl Catalog {
    fn new() -> Self {
        Self {
            world: World::new(),
            links: LinkIndex::default(),
            delays: Delays::default(),
        }
    }

    /// An object that was destroyed and cleaned.
    fn deleted(&mut self) -> ObjectId {
        let ids = self.world.marked(1, Operation::Delete);
        self.world.clean(&ids);
        ids[0]
    }

    fn hold(&mut self, target: &str) {
        let key = format!("{}{target}/1", hold::PREFIX);
        self.world.apply(Command::PutKv {
            key,
            value: b"{}".to_vec(),
        });
    }

    fn read(&mut self, id: ObjectId, found: Composite) {
        self.links
            .record(&self.world.state, id, found, BootInstant::default());
    }

    fn judge(&self, observed: &Observed) -> Option<Retained> {
        let rules = Rules {
            state: &self.world.state,
            links: &self.links,
            linked: &self.world.state,
            holds: &Holds::of(&self.world.state),
            database_time: UnixMillis(NOW),
            delays: self.delays,
            grace: Duration::from_millis(GRACE_MS.unsigned_abs()),
            wal_grace: None,
        };
        rules.judge(observed).err()
    }
}

/// An entry that is long past its grace period.
fn old(kind: LeftoverKind, id: ObjectId) -> Observed {
    Observed {
        entry: Leftover::new(kind, object_key(id.0), "null".to_owned(), UnixMillis(1)),
        since: Some(UnixMillis(1)),
        store_time: UnixMillis(NOW),
        is_alias: false,
    }
}

#[test]
fn eligibility_follows_the_catalog() {
    let mut catalog = Catalog::new();
    let deleted = catalog.deleted();
    let held = catalog.deleted();
    catalog.hold(&format!("object/{held}"));
    catalog.read(held, Composite::Plain);
    let live = catalog.world.objects(1)[0];
    let marked = catalog.world.marked(1, Operation::Delete)[0];
    let overdue = catalog.world.reserve(1, 0)[0];
    let (composite, parts) = catalog.world.composite();
    catalog.world.clean(&parts);
    catalog.read(composite, Composite::Links(ids(&parts)));
    let next = catalog.world.state.next_object_id();
    for (id, upload, version) in [
        (deleted, None, None),
        (live, None, Some(Live)),
        (marked, None, Some(Marked)),
        (parts[0], None, Some(Linked(composite))),
        (held, Some(Held), Some(Held)),
        (overdue, Some(Reserved), Some(Reserved)),
        (next, Some(Unissued), Some(Unissued)),
        (ObjectId(u64::MAX), Some(Unissued), Some(Unissued)),
    ] {
        assert_eq!(
            catalog.judge(&old(Upload, id)),
            upload.map(Referenced).map(Protected),
            "{id}"
        );
        assert_eq!(
            catalog.judge(&old(Version, id)),
            version.map(Referenced).map(Protected),
            "{id}"
        );
    }

    catalog.hold("stream/99");
    assert!(matches!(
        catalog.judge(&old(Version, deleted)),
        Some(Protected(Protection::Held(_)))
    ));
    assert_eq!(catalog.judge(&old(Upload, deleted)), None);

    catalog.world.state = State::detecting(Some(Dialect::Kafka), false);
    for kind in [Upload, Version] {
        assert!(matches!(
            catalog.judge(&old(kind, deleted)),
            Some(Retained::UnverifiedDialect(_))
        ));
    }
}

#[test]
fn unreadable_and_held_composites_protect_their_possible_parts() {
    let mut catalog = Catalog::new();
    let older = catalog.deleted();
    let (composite, parts) = catalog.world.composite();
    catalog.world.clean(&parts);
    let newer = catalog.deleted();
    let verdicts =
        |catalog: &Catalog| [older, parts[0], newer].map(|id| catalog.judge(&old(Version, id)));

    catalog.read(composite, Composite::Absent);
    let reason = Some(Protected(MaybeLinked(composite)));
    assert_eq!(verdicts(&catalog), [reason.clone(), reason, None]);

    catalog
        .world
        .compact(&[composite], &[Operation::DeepDelete]);
    catalog.world.clean(&[composite]);
    assert_eq!(verdicts(&catalog), [None, None, None]);

    catalog.hold(&format!("object/{composite}"));
    let reason = Some(Protected(MaybeHeld(composite)));
    assert_eq!(verdicts(&catalog), [reason.clone(), reason, None]);

    catalog.read(composite, Composite::Links(ids(&parts)));
    assert!(matches!(
        verdicts(&catalog),
        [None, Some(Protected(Referenced(_))), None]
    ));
}

#[test]
fn foreign_keys_and_current_versions_are_kept() {
    let mut catalog = Catalog::new();
    let id = catalog.deleted();
    let key = object_key(id.0);
    for kind in [Upload, Version] {
        for key in [
            format!("/{key}"),
            format!("{key}.bak"),
            format!("other/{key}"),
            String::new(),
        ] {
            let mut observed = old(kind, id);
            observed.entry.key = key;
            assert_eq!(catalog.judge(&observed), Some(Retained::NotData));
        }
    }
    for delete_marker in [false, true] {
        let mut observed = old(Version, id);
        observed.entry.delete_marker = delete_marker;
        assert_eq!(catalog.judge(&observed), None);
        observed.entry.current = true;
        assert_eq!(catalog.judge(&observed), Some(Retained::Current));
    }
}

#[test]
fn only_noncurrent_versions_of_own_files_are_removed() {
    let mut catalog = Catalog::new();
    let [mut upload, mut version] = [Upload, Version].map(|kind| old(kind, ObjectId(0)));
    for observed in [&mut upload, &mut version] {
        observed.entry.key = "aedile/backup/file".to_owned();
    }
    assert_eq!(catalog.judge(&upload), Some(Retained::NotData));
    assert_eq!(catalog.judge(&version), None);
    catalog.hold("stream/99");
    assert!(matches!(catalog.judge(&version), Some(Protected(_))));
    version.since = Some(UnixMillis(NOW));
    assert_eq!(Catalog::new().judge(&version), Some(WithinGrace));
    version.entry.current = true;
    assert_eq!(Catalog::new().judge(&version), Some(Retained::Current));
}

#[test]
fn a_version_outlasts_the_undelete_window() {
    let mut catalog = Catalog::new();
    let mut version = old(Version, catalog.deleted());
    catalog.delays.window = Duration::from_secs(60);
    version.since = Some(UnixMillis(NOW - 59_999));
    assert_eq!(catalog.judge(&version), Some(Protected(Protection::Trash)));
    version.since = Some(UnixMillis(NOW - 60_000));
    assert_eq!(catalog.judge(&version), None);
}

#[test]
fn the_grace_period_must_have_ended_on_both_clocks() {
    let mut catalog = Catalog::new();
    let id = catalog.deleted();
    for (since, store_time, expected) in [
        (Some(NOW - GRACE_MS), NOW, None),
        (Some(NOW - GRACE_MS + 1), NOW, Some(WithinGrace)),
        (Some(NOW - GRACE_MS), NOW - 1, Some(WithinGrace)),
        (Some(NOW - 1), i64::MAX, Some(WithinGrace)),
        (Some(i64::MAX), NOW, Some(WithinGrace)),
        (None, NOW, Some(Retained::NoSuccessor)),
    ] {
        for kind in [Upload, Version] {
            let observed = Observed {
                since: since.map(UnixMillis),
                store_time: UnixMillis(store_time),
                ..old(kind, id)
            };
            let expected = match (kind, since) {
                (Upload, None) => Some(Retained::Undated),
                _ => expected.clone(),
            };
            assert_eq!(catalog.judge(&observed), expected, "{observed:?}");
        }
    }
}

#[test]
fn a_version_is_dated_by_its_successor() {
    // The noncurrent versions' times, the current versions' times, and the first one's date.
    let cases: [(&[i64], &[i64], Option<i64>); 7] = [
        (&[10], &[90], Some(90)),
        (&[10, 50, 20], &[90], Some(20)),
        (&[10, 10], &[90], Some(90)),
        (&[90], &[90], Some(90)),
        (&[95], &[90], Some(95)),
        (&[10, 20], &[], None),
        (&[10], &[20, 90], None),
    ];
    for (noncurrent, current, expected) in cases {
        let version = |(index, time): (usize, &i64)| {
            let mut entry =
                Leftover::new(Version, object_key(0), index.to_string(), UnixMillis(*time));
            entry.current = index >= noncurrent.len();
            entry
        };
        let history: Vec<_> = noncurrent
            .iter()
            .chain(current)
            .enumerate()
            .map(version)
            .collect();
        let since = observe(&history, UnixMillis(NOW))[0].since;
        assert_eq!(
            since,
            expected.map(UnixMillis),
            "{noncurrent:?} {current:?}"
        );
    }
}

#[test]
fn an_unlisted_upload_id_counts_as_the_youngest_only_if_ids_change_between_listings() {
    let listing = |ids: [&str; 2]| {
        let upload = |at: usize| {
            Leftover::new(
                Upload,
                object_key(1),
                ids[at].to_owned(),
                UnixMillis(at as i64),
            )
        };
        observe(&[upload(1), upload(0)], UnixMillis(NOW))
    };
    let resolve = |second| super::scan::resolve_alias("x", &listing(["a", "b"]), listing(second));
    assert!(resolve(["a", "c"]).is_none());
    let found = resolve(["c", "d"]).unwrap();
    assert_eq!((&*found.entry.id, found.since), ("x", Some(UnixMillis(1))));
}

#[test]
fn an_undated_upload_is_kept() {
    let mut catalog = Catalog::new();
    let mut upload = old(Upload, catalog.deleted()).entry;
    upload.created = UnixMillis(i64::MAX);
    let observed = observe(&[upload], UnixMillis(NOW));
    assert_eq!(catalog.judge(&observed[0]), Some(Retained::Undated));
}
