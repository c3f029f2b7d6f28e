//! In-order iteration.

use super::{Node, Table};

/// Entries in order.
pub(crate) struct Iter<'a, K, V> {
    /// The unvisited children of each ancestor of the current leaf.
    ancestors: Vec<std::slice::Iter<'a, Node<K, V>>>,
    entries: std::iter::Zip<std::slice::Iter<'a, K>, std::slice::Iter<'a, V>>,
}

impl<'a, K, V> Iter<'a, K, V> {
    /// Starts at the entry selected by the two functions: one picks a child in each branch,
    /// the other a position in the leaf.
    pub(super) fn from(
        mut node: &'a Node<K, V>,
        child: impl Fn(&Table<K, Node<K, V>>) -> usize,
        place: impl Fn(&Table<K, V>) -> usize,
    ) -> Self {
        let mut ancestors = Vec::new();
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let at = place(leaf);
                    let entries = leaf.keys[at..].iter().zip(leaf.items[at..].iter());
                    return Self { ancestors, entries };
                }
                Node::Branch(branch) => {
                    let at = child(branch);
                    ancestors.push(branch.items[at + 1..].iter());
                    node = &branch.items[at];
                }
            }
        }
    }

    /// The next leaf's entries.
    #[cold]
    fn next_leaf(&mut self) -> Option<()> {
        let mut node = loop {
            match self.ancestors.last_mut()?.next() {
                Some(node) => break node,
                None => drop(self.ancestors.pop()),
            }
        };
        loop {
            match node {
                Node::Leaf(leaf) => {
                    self.entries = leaf.keys.iter().zip(leaf.items.iter());
                    return Some(());
                }
                Node::Branch(branch) => {
                    let mut children = branch.items.iter();
                    node = children.next()?;
                    self.ancestors.push(children);
                }
            }
        }
    }
}

impl<K, V> Clone for Iter<'_, K, V> {
    fn clone(&self) -> Self {
        Self {
            ancestors: self.ancestors.clone(),
            entries: self.entries.clone(),
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.entries.next() {
                return Some(entry);
            }
            self.next_leaf()?;
        }
    }
}
