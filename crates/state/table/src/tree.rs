//! A persistent ordered map, tuned for queues: most inserts go at the end, and the map may hold millions of
//! records.
//!
//! This is a B+ tree. Clones share its nodes, and a node is copied before it changes.

mod diff;
mod node;
mod slots;

use std::ops::{Bound, RangeBounds};

use node::Node;
use slots::Slots;

/// An ordered map. Cloning is O(1), and clones share nodes.
#[derive(Debug, Clone)]
pub struct Tree<K, V> {
    root: Node<K, V>,
    len: usize,
}

impl<K, V> Default for Tree<K, V> {
    fn default() -> Self {
        Self { root: Node::Leaf(Slots::default()), len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> Tree<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, key: &K) -> Option<&V> {
        self.get_entry(key).map(|(_, value)| value)
    }

    pub fn get_entry(&self, key: &K) -> Option<&(K, V)> {
        if self.len == 0 {
            return None;
        }
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(records) => return records.find(key).ok().map(|at| &records[at]),
                Node::Branch(children) => node = &children[children.child(key)].1,
            }
        }
    }

    /// Returns a mutable reference to a value. First copies any node on the path that is shared with a clone.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let mut node = &mut self.root;
        loop {
            match node {
                Node::Leaf(records) => {
                    let at = records.find(key).ok()?;
                    return Some(&mut records.make_mut()[at].1);
                }
                Node::Branch(children) => {
                    let at = children.child(key);
                    node = &mut children.make_mut()[at].1;
                }
            }
        }
    }

    /// Changes a value in place. If the key is missing, starts from the default value.
    pub fn upsert(&mut self, key: &K, change: impl FnOnce(&mut V))
    where
        V: Default,
    {
        if let Some(value) = self.get_mut(key) {
            return change(value);
        }
        let mut value = V::default();
        change(&mut value);
        self.insert(key.clone(), value);
    }

    /// Returns the entry with the lowest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        self.leaf_from(Bound::Unbounded).first().map(|(key, value)| (key, value))
    }

    /// Returns the entries from `bound` to the end of the leaf that holds the first of them.
    pub fn leaf_from(&self, bound: Bound<&K>) -> &[(K, V)] {
        self.root.starting_at(bound)
    }

    pub fn first_key_after(&self, is_before: &impl Fn(&K) -> bool) -> Option<&K> {
        self.root.first_key_after(is_before)
    }

    /// Returns the entry with the greatest key that is at most `key`.
    pub fn before(&self, key: &K) -> Option<(&K, &V)> {
        self.root.ending_at(Bound::Included(key)).last().map(|(key, value)| (key, value))
    }

    /// Returns the old value, if there was one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (old, right) = self.root.insert(key, value);
        if let Some(right) = right
            && let Some(bound) = self.root.bound()
        {
            let left = (bound, self.root.clone());
            self.root = Node::Branch([left, right].into_iter().collect());
        }
        self.len += usize::from(old.is_none());
        old
    }

    /// Returns the old value, if there was one. Copies nothing if the key is missing.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        self.get(key)?;
        let old = self.root.remove(key)?;
        self.len -= 1;
        while let Node::Branch(children) = &self.root
            && let [(_, only)] = &children[..]
        {
            self.root = only.clone();
        }
        Some(old)
    }

    /// Iterates over all entries in key order.
    pub fn iter(&self) -> Entries<'_, K, V> {
        self.range(..)
    }

    /// Iterates over the entries in a key range, in key order.
    pub fn range<R: RangeBounds<K>>(&self, range: R) -> Entries<'_, K, V> {
        let root = &self.root;
        // Most tables are empty most of the time.
        if self.len == 0 {
            return Entries { root, front: &[], back: &[] };
        }
        let front = root.starting_at(range.start_bound());
        let back = root.ending_at(range.end_bound());
        match (front.first(), back.last()) {
            (Some((first, _)), Some((last, _))) if first <= last => Entries { root, front, back },
            _ => Entries { root, front: &[], back: &[] },
        }
    }
}

/// An iterator over a tree. It does not allocate, but looks up each next leaf from the root.
pub struct Entries<'a, K, V> {
    root: &'a Node<K, V>,
    /// The next entry and the rest of its leaf. Empty at the end.
    front: &'a [(K, V)],
    /// The last leaf of the range, up to and including the last remaining entry. Empty at the end.
    back: &'a [(K, V)],
}

impl<'a, K: Ord + Clone, V: Clone> Iterator for Entries<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        let (entry, rest) = self.front.split_first()?;
        if std::ptr::eq(entry, self.back.last()?) {
            self.front = &[];
            self.back = &[];
        } else {
            self.front =
                if rest.is_empty() { self.root.starting_at(Bound::Excluded(&entry.0)) } else { rest };
        }
        Some((&entry.0, &entry.1))
    }
}

impl<K: Ord + Clone, V: Clone> DoubleEndedIterator for Entries<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let (entry, rest) = self.back.split_last()?;
        if std::ptr::eq(entry, self.front.first()?) {
            self.front = &[];
            self.back = &[];
        } else {
            self.back = if rest.is_empty() { self.root.ending_at(Bound::Excluded(&entry.0)) } else { rest };
        }
        Some((&entry.0, &entry.1))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use rand::SeedableRng;
    use rand::seq::SliceRandom;

    use super::*;

    /// Checks the order on all levels. Returns the number of leaves, and of the entries in them.
    fn leaves(node: &Node<u16, u32>, lowest: Option<u16>) -> (usize, usize) {
        match node {
            Node::Leaf(records) => {
                assert!(records.is_sorted_by(|a, b| a.0 < b.0));
                assert!(
                    records.first().is_none_or(|(first, _)| lowest.is_none_or(|lowest| lowest <= *first))
                );
                (1, records.len())
            }
            Node::Branch(children) => {
                assert!(!children.is_empty());
                assert!(children[1..].is_sorted_by(|a, b| a.0 < b.0));
                children.iter().enumerate().fold((0, 0), |(nodes, records), (at, (key, child))| {
                    let found = leaves(child, if at == 0 { lowest } else { Some(*key) });
                    (nodes + found.0, records + found.1)
                })
            }
        }
    }

    #[test]
    fn keys_in_order_fill_the_nodes() {
        let mut one = Tree::default();
        let mut two = Tree::default();
        for key in 0..3200_u16 {
            one.insert(key, 0_u32);
            // Like keys from two proposers whose clocks differ slightly.
            two.insert(key ^ 3, 0);
        }
        assert_eq!(leaves(&one.root, None), (100, 3200));
        let (nodes, records) = leaves(&two.root, None);
        assert!(nodes <= 115 && records == 3200, "{nodes} nodes for {records} records");
    }

    #[test]
    fn keys_that_are_shuffled_within_groups_fill_most_of_the_nodes() {
        let mut random = rand::rngs::StdRng::seed_from_u64(1);
        for group in [16, 64, 1000] {
            let mut keys = Vec::from_iter(0..32_000_u16);
            let mut tree = Tree::default();
            keys.chunks_mut(group).for_each(|keys| keys.shuffle(&mut random));
            for key in keys {
                tree.insert(key, 0_u32);
            }
            let (nodes, records) = leaves(&tree.root, None);
            assert!(
                nodes <= 1250 && records == 32_000,
                "{nodes} nodes for {records} keys in groups of {group}"
            );
        }
    }

    #[test]
    fn removed_keys_free_their_nodes() {
        let mut tree: Tree<u16, u32> = Tree::default();
        for key in 0..5000 {
            tree.insert(key, 0);
        }
        let before = tree.clone();
        for key in (0..5000).filter(|key| key % 50 != 0) {
            tree.remove(&key);
        }
        let (nodes, records) = leaves(&tree.root, None);
        assert_eq!((records, tree.len()), (100, 100));
        assert!(nodes <= 12, "{nodes} nodes for 100 records");
        for key in 0..5000 {
            tree.remove(&key);
        }
        assert_eq!((leaves(&tree.root, None), tree.iter().count()), ((1, 0), 0));
        assert_eq!(before.iter().map(|(key, _)| *key).collect::<Vec<_>>(), (0..5000).collect::<Vec<_>>());
    }

    #[derive(Debug, Clone)]
    enum Step {
        /// The first key, and how many keys to insert from there on.
        Insert(u16, u16),
        Remove(u16, u16),
        Update(u16),
        Clone,
    }

    fn step() -> impl Strategy<Value = Step> {
        let key = 0..2000_u16;
        prop_oneof![
            4 => (key.clone(), 1..200_u16).prop_map(|(first, count)| Step::Insert(first, count)),
            2 => (key.clone(), 1..100_u16).prop_map(|(first, count)| Step::Insert(first, 1 + count / 50)),
            4 => (key.clone(), 1..200_u16).prop_map(|(first, count)| Step::Remove(first, count)),
            2 => key.prop_map(Step::Update),
            1 => Just(Step::Clone),
        ]
    }

    proptest! {
        #[test]
        fn tree_behaves_like_btree_map(
            steps in prop::collection::vec(step(), 1..80),
            questions in prop::collection::vec((0..2200_u16, 0..2200_u16), 20),
        ) {
            let mut tree = Tree::default();
            let mut model = BTreeMap::new();
            let mut clones = Vec::new();
            for (number, step) in (0_u32..).zip(steps) {
                match step {
                    Step::Insert(first, count) => for key in first..first + count {
                        prop_assert_eq!(tree.insert(key, number), model.insert(key, number));
                    },
                    Step::Remove(first, count) => for key in first..first + count {
                        prop_assert_eq!(tree.remove(&key), model.remove(&key));
                    },
                    Step::Update(key) => {
                        prop_assert_eq!(tree.get_mut(&key).map(|value| *value += 1), model.get_mut(&key).map(|value| *value += 1));
                    }
                    Step::Clone => clones.push((tree.clone(), model.clone())),
                }
                prop_assert_eq!(leaves(&tree.root, None).1, model.len());
            }
            clones.push((tree, model));
            for (tree, model) in clones {
                prop_assert_eq!(tree.len(), model.len());
                prop_assert!(tree.iter().eq(model.iter()));
                prop_assert!(tree.iter().rev().eq(model.iter().rev()));
                for (one, other) in &questions {
                    let low = one.min(other);
                    let high = one.max(other);
                    prop_assert_eq!(tree.get(low), model.get(low));
                    prop_assert_eq!(tree.first(), model.first_key_value());
                    prop_assert_eq!(tree.before(low), model.range(..=low).next_back());
                    prop_assert!(tree.range(low..=high).eq(model.range(low..=high)));
                    prop_assert!(tree.range(low..high).rev().eq(model.range(low..high).rev()));
                    prop_assert!(tree.range(..low).rev().eq(model.range(..low).rev()));
                    let mut ours = tree.range(low..);
                    let mut theirs = model.range(low..);
                    for _ in 0..=model.len() / 2 {
                        prop_assert_eq!((ours.next(), ours.next_back()), (theirs.next(), theirs.next_back()));
                    }
                    prop_assert!(tree.range(high..).eq(model.range(high..)));
                    let inside = (Bound::Excluded(*low), Bound::Unbounded);
                    prop_assert!(tree.range(inside).eq(model.range(inside)));
                }
            }
        }
    }
}
