//! Decides whether a stored object is an orphan, as a pure function of a view and the link
//! index.
//!
//! `docs/design/safety.md` explains why these rules protect live data.

use std::fmt;

use aedile_control::hold;
use aedile_control::hold::Target;
use aedile_state::{ObjectId, State};

use crate::LinkIndex;

/// Why a stored object is not an orphan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotOrphan {
    /// The catalog has not allocated its id.
    Unissued,
    /// It is live.
    Live,
    /// It is reserved: its upload may be under way.
    Reserved,
    /// An operator holds it.
    Held,
    /// It is in the destroyed queue, so the cleaner is responsible for it.
    Marked,
    /// A composite that is live or marked links it.
    Linked(ObjectId),
}

impl fmt::Display for NotOrphan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unissued => f.write_str("the catalog has not allocated the object's id"),
            Self::Live => f.write_str("the object is live in the catalog"),
            Self::Reserved => f.write_str("the object is reserved: an upload may be under way"),
            Self::Held => f.write_str("an operator holds the object"),
            Self::Marked => f.write_str("the object is marked destroyed"),
            Self::Linked(by) => write!(f, "composite {by} links the object"),
        }
    }
}

/// Returns why a stored object is not an orphan, or `None` if nothing in `state` refers to
/// it.
///
/// `links` must cover every live, marked or held composite in `state`.
pub fn known(state: &State, links: &LinkIndex, id: ObjectId) -> Option<NotOrphan> {
    if id >= state.next_object_id() {
        Some(NotOrphan::Unissued)
    } else if state.is_live(id) {
        Some(NotOrphan::Live)
    } else if state.is_reserved(id) {
        Some(NotOrphan::Reserved)
    } else if state.mark(id).is_some() {
        Some(NotOrphan::Marked)
    } else if hold::held(state, Target::Object(id)).is_some() {
        Some(NotOrphan::Held)
    } else {
        links.held_by(state, id).map(NotOrphan::Linked)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use aedile_control::OrphanOptions;
    use aedile_state::Operation;
    use aedile_storage::Composite;
    use aedile_tests_support::catalog::world::{NOW, World};

    use super::*;

    // juicefs#5194: pending objects must not be treated as leaked.
    #[test]
    fn juicefs_5194_reserved_marked_and_linked_objects_are_no_orphans() {
        let mut world = World::new();
        let live = world.objects(1)[0];
        let marked = world.marked(1, Operation::Delete)[0];
        let kept = world.marked(1, Operation::KeepData)[0];
        let lapsed = world.reserve(1, 0)[0];
        let (composite, parts) = world.composite();
        world.clean(&parts);
        let next = world.state.next_object_id();
        let mut links = LinkIndex::default();
        let found = Composite::Links(parts.iter().map(|id| id.0).collect());
        let now = aedile_clock::BootInstant::from_boot(std::time::Duration::ZERO);
        links.record(&world.state, composite, found, now);
        let judge = |world: &World, id| known(&world.state, &links, id);
        assert_eq!(judge(&world, live), Some(NotOrphan::Live));
        assert_eq!(judge(&world, marked), Some(NotOrphan::Marked));
        assert_eq!(judge(&world, kept), Some(NotOrphan::Marked));
        // A reservation protects whatever its deadline says.
        assert_eq!(judge(&world, lapsed), Some(NotOrphan::Reserved));
        assert_eq!(judge(&world, parts[1]), Some(NotOrphan::Linked(composite)));
        assert_eq!(judge(&world, next), Some(NotOrphan::Unissued));
        assert_eq!(judge(&world, ObjectId(u64::MAX)), Some(NotOrphan::Unissued));

        world.apply(aedile_state::Command::ExpirePreparedObjects { now_ms: NOW });
        assert_eq!(judge(&world, lapsed), None);
        world.clean(&[kept]);
        assert_eq!(judge(&world, kept), None);
        // Its composite is marked, by whatever operation: it protects until the
        // mark is gone.
        for operation in [
            Operation::KeepData,
            Operation::Delete,
            Operation::DeepDelete,
        ] {
            world.compact(&[composite], &[operation]);
            assert_eq!(judge(&world, parts[0]), Some(NotOrphan::Linked(composite)));
        }
        world.clean(&[composite]);
        assert_eq!(judge(&world, parts[0]), None);
    }

    // ravel#528, ravel#1777: records were lost, and the data behind them was
    // deleted without an alarm.
    #[test]
    fn ravel_1777_many_orphans_at_once_trip_the_breaker() {
        let options = OrphanOptions::default();
        assert_eq!(options.breaker(1000, 1000), None, "few are taken");
        assert_eq!(options.breaker(1001, 10_010), None, "10 % are taken");
        let text = options.breaker(1002, 10_010).expect("both bounds exceeded");
        assert!(text.contains("1002 of the 10010"), "{text}");
        assert!(text.contains(r#"{"approve": 1002}"#), "{text}");
        let raised = OrphanOptions {
            breaker_count: 1002,
            ..options
        };
        assert_eq!(raised.breaker(1002, 10_010), None);
        assert!(options.breaker(u64::MAX, u64::MAX).is_some());
    }

    // iceberg#4194: a grace shorter than the work it waits for loses data.
    #[test]
    fn iceberg_4194_a_grace_is_0_or_at_least_a_minute() {
        let of = |seconds| OrphanOptions {
            grace: Duration::from_secs(seconds),
            ..OrphanOptions::default()
        };
        for seconds in [0, 60, 86_400] {
            of(seconds).validate().expect("valid");
        }
        for seconds in [1, 59, 366 * 86_400] {
            let error = of(seconds)
                .validate()
                .expect_err("out of range")
                .to_string();
            assert!(error.contains("orphan-grace"), "{error}");
        }
    }
}
