//! A map whose uncommitted changes can be rolled back.

use std::collections::BTreeMap;
use std::ops::Deref;

/// A map with an undo journal. Reads use the map directly; writes record the previous
/// value.
#[derive(Clone, Debug)]
pub(crate) struct Table<K, V> {
    rows: BTreeMap<K, V>,
    before: Vec<(K, Option<V>)>,
}

impl<K: Ord + Clone, V: Clone> Table<K, V> {
    pub(crate) fn set(&mut self, key: K, value: V) {
        let old = self.rows.insert(key.clone(), value);
        self.before.push((key, old));
    }

    pub(crate) fn remove(&mut self, key: &K) -> Option<V> {
        let old = self.rows.remove(key);
        self.before.push((key.clone(), old.clone()));
        old
    }

    /// Commits the changes since the last call if `they_stand`, or rolls them back
    /// otherwise.
    pub(crate) fn settle(&mut self, they_stand: bool) {
        while let Some((key, old)) = self.before.pop() {
            match old {
                _ if they_stand => continue,
                Some(old) => self.rows.insert(key, old),
                None => self.rows.remove(&key),
            };
        }
    }
}

impl<K, V> Deref for Table<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.rows
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self {
            rows: BTreeMap::new(),
            before: Vec::new(),
        }
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Table<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.rows == other.rows
    }
}
