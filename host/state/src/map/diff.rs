//! The difference between two versions of a map.

use std::cmp::Ordering;

use super::{Node, SortedMap};

impl<K: Ord, V> SortedMap<K, V> {
    /// The keys that only one map has or whose values differ, in order. Shared nodes are skipped,
    /// so the cost follows the number of changes since one map was cloned from the other.
    pub(crate) fn changed_keys<'a>(
        &'a self,
        other: &'a Self,
        is_same: impl Fn(&V, &V) -> bool,
    ) -> Vec<&'a K> {
        let (mut ours, mut theirs) = (Cursor::new(&self.root), Cursor::new(&other.root));
        let mut changed = Vec::new();
        loop {
            let order = match (ours.0.last(), theirs.0.last()) {
                (None, None) => return changed,
                (Some(Part::Node(a, _)), Some(Part::Node(b, _))) if a.is(b) => Ordering::Equal,
                (Some(&Part::Entry(a, old)), Some(&Part::Entry(b, new))) => {
                    if a != b || !is_same(old, new) {
                        changed.push(a.min(b));
                    }
                    a.cmp(b)
                }
                (Some(&Part::Entry(key, _)), None) | (None, Some(&Part::Entry(key, _))) => {
                    changed.push(key);
                    Ordering::Equal
                }
                // The taller part may contain the other.
                _ => {
                    std::cmp::max_by_key(&mut ours, &mut theirs, |side| side.height()).descend();
                    continue;
                }
            };
            if order.is_le() {
                ours.0.pop();
            }
            if order.is_ge() {
                theirs.0.pop();
            }
        }
    }
}

enum Part<'a, K, V> {
    /// A subtree and its height, which is 1 for a leaf.
    Node(&'a Node<K, V>, usize),
    Entry(&'a K, &'a V),
}

/// The parts of a map that have not been compared. The next one is last.
struct Cursor<'a, K, V>(Vec<Part<'a, K, V>>);

impl<'a, K, V> Cursor<'a, K, V> {
    fn new(root: &'a Node<K, V>) -> Self {
        let first_child = |node: &&'a Node<K, V>| match node {
            Node::Leaf(_) => None,
            Node::Branch(branch) => branch.items.first(),
        };
        let height = std::iter::successors(Some(root), first_child).count();
        Self(vec![Part::Node(root, height)])
    }

    fn height(&self) -> usize {
        match self.0.last() {
            Some(Part::Node(_, height)) => *height,
            Some(Part::Entry(..)) | None => 0,
        }
    }

    /// Replaces the next part, if it is a subtree, with its children.
    fn descend(&mut self) {
        match self.0.pop() {
            Some(Part::Node(Node::Branch(branch), height)) => {
                let children = branch.items.iter().rev();
                self.0
                    .extend(children.map(|child| Part::Node(child, height - 1)));
            }
            Some(Part::Node(Node::Leaf(leaf), _)) => {
                let entries = leaf.keys.iter().zip(&leaf.items).rev();
                self.0
                    .extend(entries.map(|(key, value)| Part::Entry(key, value)));
            }
            entry => self.0.extend(entry),
        }
    }
}
