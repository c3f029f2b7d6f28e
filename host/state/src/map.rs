//! A persistent ordered map: a copy-on-write B+ tree.
//!
//! Cloning takes constant time, and a mutation copies only the shared nodes on its path.
//! Two optimizations matter for large catalogs: in-order inserts fill nodes completely, and
//! sorted input such as a snapshot is bulk-loaded.

mod diff;
mod iter;

use std::borrow::Borrow;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use arrayvec::ArrayVec;

use iter::Iter;

/// Entries in a full node.
pub(crate) const WIDTH: usize = 32;

/// A node's entries. Keys are stored separately so that a search reads only keys. In a
/// branch, each key is its child's lower bound, except the first, which is unused.
#[derive(Clone, Debug)]
struct Table<K, T> {
    keys: ArrayVec<K, WIDTH>,
    items: ArrayVec<T, WIDTH>,
}

/// All children of a branch have the same height.
#[derive(Clone, Debug)]
enum Node<K, V> {
    Leaf(Arc<Table<K, V>>),
    Branch(Arc<Table<K, Self>>),
}

/// The new right sibling of a node that was split, with its lower bound.
type Split<K, V> = Option<(K, Node<K, V>)>;

/// An ordered map that is cheap to clone.
#[derive(Clone)]
pub(crate) struct SortedMap<K, V> {
    root: Node<K, V>,
    len: usize,
}

impl<K, T> Default for Table<K, T> {
    fn default() -> Self {
        Self {
            keys: ArrayVec::new(),
            items: ArrayVec::new(),
        }
    }
}

impl<K, T> Table<K, T> {
    /// The child that a key belongs to.
    #[inline]
    fn child<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.keys[1..].partition_point(|bound| bound.borrow() <= key)
    }

    #[inline]
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<usize, usize>
    where
        K: Borrow<Q>,
    {
        self.keys.binary_search_by(|known| known.borrow().cmp(key))
    }

    fn put(&mut self, at: usize, key: K, item: T) {
        self.keys.insert(at, key);
        self.items.insert(at, item);
    }

    fn take(&mut self, at: usize) -> (K, T) {
        (self.keys.remove(at), self.items.remove(at))
    }

    /// Inserts an entry. A full table splits and returns its upper half. At the end of the
    /// map it returns only the new entry, since more are likely to follow.
    fn insert(&mut self, at: usize, key: K, item: T, last: bool) -> Option<Self> {
        if !self.keys.is_full() {
            self.put(at, key, item);
            return None;
        }
        let kept = if last && at == WIDTH {
            WIDTH
        } else {
            WIDTH / 2
        };
        let mut upper = Self {
            keys: self.keys.drain(kept..).collect(),
            items: self.items.drain(kept..).collect(),
        };
        if at > kept || kept == WIDTH {
            upper.put(at - kept, key, item);
        } else {
            self.put(at, key, item);
        }
        Some(upper)
    }

    fn append(&mut self, upper: Self) {
        self.keys.extend(upper.keys);
        self.items.extend(upper.items);
    }
}

impl<K: Ord + Clone, V: Clone> Table<K, Node<K, V>> {
    /// Rebalances after a removal: drops an empty child, or merges a small one with a
    /// neighbour if the result has spare capacity.
    fn rebalance(&mut self, at: usize) {
        let size = |child: usize| self.items.get(child).map(Node::size);
        match size(at) {
            Some(0) => drop(self.take(at)),
            Some(small) if small < WIDTH / 4 => {
                let joined = [at.wrapping_sub(1), at].into_iter().find(|&lower| {
                    let both = size(lower).zip(size(lower.wrapping_add(1)));
                    both.is_some_and(|(lower, upper)| lower + upper <= WIDTH * 3 / 4)
                });
                if let Some(lower) = joined {
                    let (bound, upper) = self.take(lower + 1);
                    self.items[lower].append(bound, upper);
                }
            }
            _ => {}
        }
    }
}

impl<K, V> Node<K, V> {
    fn size(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.keys.len(),
            Self::Branch(branch) => branch.keys.len(),
        }
    }

    fn last_key_where(&self, is_low: &impl Fn(&K) -> bool) -> Option<&K> {
        match self {
            Self::Leaf(leaf) => leaf.keys[..leaf.keys.partition_point(is_low)].last(),
            // A child's keys can all be above its bound, so the answer may be in the previous one.
            Self::Branch(branch) => {
                let children = &branch.items[..=branch.keys.get(1..)?.partition_point(is_low)];
                children
                    .iter()
                    .rev()
                    .find_map(|child| child.last_key_where(is_low))
            }
        }
    }

    fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Leaf(a), Self::Leaf(b)) => Arc::ptr_eq(a, b),
            (Self::Branch(a), Self::Branch(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// `last` is set if this is the rightmost node of its level.
    fn insert(&mut self, key: K, value: V, last: bool) -> (Option<V>, Split<K, V>) {
        match self {
            Self::Leaf(leaf) => {
                let leaf = Arc::make_mut(leaf);
                match leaf.find(&key) {
                    Ok(at) => (Some(std::mem::replace(&mut leaf.items[at], value)), None),
                    Err(at) => {
                        let upper = leaf.insert(at, key, value, last);
                        (None, upper.map(|upper| upper.into_node(Self::Leaf)))
                    }
                }
            }
            Self::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let at = branch.child(&key);
                let last = last && at + 1 == branch.keys.len();
                let (before, above) = branch.items[at].insert(key, value, last);
                let upper = above.and_then(|(key, node)| branch.insert(at + 1, key, node, last));
                (before, upper.map(|upper| upper.into_node(Self::Branch)))
            }
        }
    }

    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(leaf) => {
                let at = leaf.find(key).ok()?;
                Some(Arc::make_mut(leaf).take(at).1)
            }
            Self::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let at = branch.child(key);
                let removed = branch.items[at].remove(key)?;
                branch.rebalance(at);
                Some(removed)
            }
        }
    }

    /// Merges in the right sibling `upper`, whose lower bound is `bound`.
    fn append(&mut self, bound: K, upper: Self) {
        match (self, upper) {
            (Self::Leaf(lower), Self::Leaf(upper)) => {
                Arc::make_mut(lower).append(Arc::unwrap_or_clone(upper));
            }
            (Self::Branch(lower), Self::Branch(upper)) => {
                let mut upper = Arc::unwrap_or_clone(upper);
                // The first child's key was unused until this merge.
                upper.keys[0] = bound;
                Arc::make_mut(lower).append(upper);
            }
            _ => unreachable!("all children of a branch have the same height"),
        }
    }
}

impl<K: Clone, T> Table<K, T> {
    /// This table as a node, with its lower bound.
    fn into_node<V>(self, node: fn(Arc<Self>) -> Node<K, V>) -> (K, Node<K, V>) {
        (self.keys[0].clone(), node(Arc::new(self)))
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self {
            root: Node::Leaf(Arc::default()),
            len: 0,
        }
    }
}

impl<K, V> SortedMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Whether both maps share their root, which implies equality.
    pub(crate) fn ptr_eq(&self, other: &Self) -> bool {
        self.root.is(&other.root)
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        Iter::from(&self.root, |_| 0, |_| 0)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub(crate) fn last_key(&self) -> Option<&K> {
        self.last_key_where(|_| true)
    }

    /// The last key that satisfies a predicate, which must hold up to some point in key order.
    pub(crate) fn last_key_where(&self, is_low: impl Fn(&K) -> bool) -> Option<&K> {
        self.root.last_key_where(&is_low)
    }
}

impl<K: Ord + Clone, V: Clone> SortedMap<K, V> {
    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf.find(key).ok().map(|at| &leaf.items[at]),
                Node::Branch(branch) => node = &branch.items[branch.child(key)],
            }
        }
    }

    pub(crate) fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Returns a mutable reference to a value. Shared nodes on the path are copied even if
    /// the key is absent.
    pub(crate) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let mut node = &mut self.root;
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let at = leaf.find(key).ok()?;
                    return Some(&mut Arc::make_mut(leaf).items[at]);
                }
                Node::Branch(branch) => {
                    let at = branch.child(key);
                    node = &mut Arc::make_mut(branch).items[at];
                }
            }
        }
    }

    /// Inserts an entry and returns the previous value.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (before, upper) = self.root.insert(key, value, true);
        if let Some((bound, upper)) = upper {
            let mut root = Table::default();
            // The first key of a branch is unused, so any value works.
            root.put(0, bound.clone(), self.root.clone());
            root.put(1, bound, upper);
            self.root = Node::Branch(Arc::new(root));
        }
        self.len += usize::from(before.is_none());
        before
    }

    /// Removes an entry and returns its value. Copies nothing if the key is absent.
    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if !self.contains_key(key) {
            return None;
        }
        let removed = self.root.remove(key)?;
        self.len -= 1;
        while let Node::Branch(branch) = &self.root
            && let [only] = &branch.items[..]
        {
            self.root = only.clone();
        }
        Some(removed)
    }

    /// Iterates over a range in key order. An inverted range is empty.
    pub(crate) fn range<Q, R>(&self, range: R) -> impl Iterator<Item = (&K, &V)>
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
        R: RangeBounds<Q>,
    {
        let entries = Iter::from(
            &self.root,
            |branch| match range.start_bound() {
                Bound::Unbounded => 0,
                Bound::Included(key) | Bound::Excluded(key) => branch.child(key),
            },
            |leaf| match range.start_bound() {
                Bound::Unbounded => 0,
                Bound::Included(key) => leaf.keys.partition_point(|known| known.borrow() < key),
                Bound::Excluded(key) => leaf.keys.partition_point(|known| known.borrow() <= key),
            },
        );
        entries.take_while(move |(key, _)| match range.end_bound() {
            Bound::Unbounded => true,
            Bound::Included(end) => (*key).borrow() <= end,
            Bound::Excluded(end) => (*key).borrow() < end,
        })
    }
}

#[cfg(test)]
impl<K, V> SortedMap<K, V> {
    /// The number of leaves.
    pub(crate) fn leaves(&self) -> usize {
        fn below<K, V>(node: &Node<K, V>) -> usize {
            match node {
                Node::Leaf(_) => 1,
                Node::Branch(branch) => branch.items.iter().map(below).sum(),
            }
        }
        below(&self.root)
    }
}

/// Bulk-loads the sorted prefix of the input and inserts the rest one by one. For duplicate
/// keys the last entry wins.
impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut entries = entries.into_iter();
        let mut leaves = Vec::new();
        let mut leaf = Table::default();
        let mut len = 0;
        let mut early = None;
        for (key, value) in entries.by_ref() {
            if leaf.keys.last().is_some_and(|last| *last >= key) {
                early = Some((key, value));
                break;
            }
            if leaf.keys.is_full() {
                leaves.push(std::mem::take(&mut leaf).into_node(Node::Leaf));
            }
            leaf.keys.push(key);
            leaf.items.push(value);
            len += 1;
        }
        if len == 0 {
            return Self::default();
        }
        leaves.push(leaf.into_node(Node::Leaf));
        let mut map = Self {
            root: root(leaves),
            len,
        };
        for (key, value) in early.into_iter().chain(entries) {
            map.insert(key, value);
        }
        map
    }
}

/// Builds a tree over one or more nodes of equal height and returns its root.
fn root<K: Clone, V>(mut nodes: Vec<(K, Node<K, V>)>) -> Node<K, V> {
    loop {
        let mut children = nodes.into_iter();
        nodes = Vec::with_capacity(children.len().div_ceil(WIDTH));
        while let Some((key, item)) = children.next() {
            if nodes.is_empty() && children.len() == 0 {
                return item;
            }
            let mut branch = Table::default();
            branch.put(0, key, item);
            for (key, item) in children.by_ref().take(WIDTH - 1) {
                branch.keys.push(key);
                branch.items.push(item);
            }
            nodes.push(branch.into_node(Node::Branch));
        }
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.ptr_eq(other) || self.len == other.len && self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}
