//! Compares `SortedMap` with `BTreeMap`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use proptest::prelude::*;

use crate::map::{SortedMap, WIDTH};

/// A map operation.
#[derive(Clone, Debug)]
enum Step {
    /// Insert keys one after another, up or down.
    Run(u16, u16, bool),
    Insert(u16),
    Remove(u16),
    /// Remove all keys of a range except every nth.
    Thin(u16, u16, u16),
    Change(u16),
}

fn step() -> impl Strategy<Value = Step> {
    // Few enough keys that operations collide, but enough for a third tree level.
    let key = || 0..5000_u16;
    prop_oneof![
        (key(), 1..1500_u16, any::<bool>())
            .prop_map(|(from, count, up)| Step::Run(from, count, up)),
        key().prop_map(Step::Insert),
        key().prop_map(Step::Remove),
        (key(), 1..3000_u16, 2..200_u16)
            .prop_map(|(from, count, keep)| Step::Thin(from, count, keep)),
        key().prop_map(Step::Change),
    ]
}

/// Both maps, and a step counter that supplies the next value.
#[derive(Clone, Default)]
struct Pair {
    ours: SortedMap<u16, usize>,
    theirs: BTreeMap<u16, usize>,
    steps: usize,
}

impl Pair {
    fn insert(&mut self, key: u16) {
        let before = self.ours.insert(key, self.steps);
        assert_eq!(before, self.theirs.insert(key, self.steps));
    }

    fn remove(&mut self, key: u16) {
        assert_eq!(self.ours.remove(&key), self.theirs.remove(&key));
    }

    fn take(&mut self, step: &Step) {
        self.steps += 1;
        match *step {
            Step::Run(from, count, true) => (from..from + count).for_each(|key| self.insert(key)),
            Step::Run(from, count, false) => {
                (from..from + count).rev().for_each(|key| self.insert(key));
            }
            Step::Insert(key) => self.insert(key),
            Step::Remove(key) => self.remove(key),
            Step::Thin(from, count, keep) => {
                let gone = (from..from + count).filter(|key| key % keep != 0);
                gone.for_each(|key| self.remove(key));
            }
            Step::Change(key) => {
                let value = self.ours.get_mut(&key);
                assert_eq!(value, self.theirs.get_mut(&key));
                if let Some(value) = value {
                    *value += 1;
                    self.theirs.insert(key, *value);
                }
            }
        }
    }

    fn check(&self) {
        assert_eq!(self.ours.len(), self.theirs.len());
        assert!(self.ours.iter().eq(&self.theirs));
        assert_eq!(self.ours.last_key(), self.theirs.keys().last());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// The map always matches `BTreeMap`, and a clone keeps its original contents.
    #[test]
    fn behaves_like_btree_map(
        steps in prop::collection::vec(step(), 1..20),
        probes in prop::collection::vec((0..7000_u16, 0..7000_u16), 20),
    ) {
        let mut pair = Pair::default();
        let mut earlier = Vec::new();
        for step in &steps {
            earlier.push(pair.clone());
            pair.take(step);
            pair.check();
        }
        earlier.iter().for_each(Pair::check);
        for old in &earlier {
            let mut keys = BTreeSet::from_iter(old.theirs.keys().chain(pair.theirs.keys()));
            keys.retain(|key| old.theirs.get(key) != pair.theirs.get(key));
            prop_assert_eq!(old.ours.changed_keys(&pair.ours, usize::eq), Vec::from_iter(keys));
        }
        for (a, b) in probes {
            prop_assert_eq!(pair.ours.get(&a), pair.theirs.get(&a));
            let below = pair.theirs.range(..a).next_back().map(|(key, _)| key);
            prop_assert_eq!(pair.ours.last_key_where(|key| *key < a), below);
            let from = a.min(b);
            let to = a.max(b);
            prop_assert!(pair.ours.range(from..=to).eq(pair.theirs.range(from..=to)));
            prop_assert!(pair.ours.range(..from).eq(pair.theirs.range(..from)));
            let after = (Bound::Excluded(from), Bound::Unbounded);
            prop_assert!(pair.ours.range(after).eq(pair.theirs.range(after)));
        }
        let rebuilt: SortedMap<_, _> = pair.theirs.clone().into_iter().collect();
        prop_assert_eq!(&rebuilt, &pair.ours);
        // A bulk-loaded map supports the same operations.
        pair.ours = rebuilt;
        for step in &steps {
            pair.take(step);
            pair.check();
        }
    }

    /// Entries in any order and with repetitions: the last of a key counts.
    #[test]
    fn it_collects_any_order(
        ordered in 0..2000_u16,
        rest in prop::collection::vec((0..3000_u16, any::<usize>()), 0..200),
    ) {
        let entries = || (0..ordered).map(|key| (key, 0)).chain(rest.iter().copied());
        let ours: SortedMap<_, _> = entries().collect();
        prop_assert!(ours.iter().eq(&entries().collect::<BTreeMap<_, _>>()));
    }
}

#[test]
fn a_range_that_ends_before_it_begins_is_empty() {
    let map: SortedMap<u16, ()> = (0..100).map(|key| (key, ())).collect();
    let backwards = (Bound::Included(50), Bound::Excluded(40));
    assert_eq!(map.range(backwards).count(), 0);
}

/// In-order inserts use no more space than a bulk load.
#[test]
fn keys_in_order_fill_their_nodes() {
    let count = WIDTH as u64 * 100;
    let mut grown = SortedMap::default();
    for key in 0..count {
        grown.insert(key, ());
    }
    assert_eq!(grown.leaves(), 100);
    let built: SortedMap<_, _> = (0..count).map(|key| (key, ())).collect();
    assert_eq!(built.leaves(), 100);
    // Evenly spread removals free most of the space.
    for key in (0..count).filter(|key| key % 16 != 0) {
        grown.remove(&key);
    }
    assert!(grown.leaves() <= 25, "{} leaves", grown.leaves());
}

/// A node under a quarter full merges only if that leaves a quarter free. Otherwise
/// inserting and removing one key would merge and split each time.
#[test]
fn small_nodes_join_where_there_is_room() {
    let width = WIDTH as u64;
    let left = |first: u64, second: u64| {
        let mut map: SortedMap<_, _> = (0..2 * width).map(|key| (key, ())).collect();
        (width + second..2 * width).for_each(|key| _ = map.remove(&key));
        (first..width).for_each(|key| _ = map.remove(&key));
        map.leaves()
    };
    let quarter = width / 4;
    let half = width / 2;
    assert_eq!(left(quarter, half), 2);
    assert_eq!(left(quarter - 1, half + 2), 2);
    assert_eq!(left(quarter - 1, half + 1), 1);
}

/// Only at the end of the map does a full node stay full.
#[test]
fn keys_in_a_gap_share_nodes() {
    let width = WIDTH as u64;
    let ends = (0..width).chain(10 * width..11 * width);
    let mut map: SortedMap<_, _> = ends.map(|key| (key, ())).collect();
    for key in (5 * width..10 * width).rev() {
        map.insert(key, ());
    }
    assert!(map.leaves() <= 16, "{} leaves", map.leaves());
}

/// An unmodified clone compares equal without comparing entries.
#[test]
fn a_clone_is_known_for_one() {
    #[derive(Clone)]
    struct Unseen;
    impl PartialEq for Unseen {
        fn eq(&self, _: &Self) -> bool {
            panic!("it was looked at");
        }
    }
    for count in [1, 10 * WIDTH] {
        let map: SortedMap<_, _> = (0..count).map(|key| (key, Unseen)).collect();
        assert!(map == map.clone());
    }
}

#[test]
fn a_difference_compares_only_the_leaves_near_a_change() {
    let before: SortedMap<u32, u32> = (0..100_000).map(|key| (2 * key, 0)).collect();
    let mut after = before.clone();
    after.insert(7, 1);
    after.insert(90_000, 1);
    let removed = (64_000..64_000 + 4 * WIDTH as u32).step_by(2);
    removed
        .clone()
        .for_each(|key| assert!(after.remove(&key).is_some()));
    let comparisons = std::cell::Cell::new(0);
    let changed = before.changed_keys(&after, |old, new| {
        comparisons.set(comparisons.get() + 1);
        old == new
    });
    assert!(
        changed
            .into_iter()
            .copied()
            .eq([7].into_iter().chain(removed).chain([90_000]))
    );
    assert!(comparisons.get() <= 6 * WIDTH, "{comparisons:?}");
}
