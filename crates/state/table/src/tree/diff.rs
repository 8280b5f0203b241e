//! Finds the differences between two versions of a tree, without looking into the nodes that they share.

use std::cmp::Ordering;
use std::ops::Bound;

use super::{Node, Tree};

impl<K: Ord + Clone, V: Clone + PartialEq> Tree<K, V> {
    /// Calls `found(key, old value, new value)` for each key whose value differs from `old`.
    pub fn changes_since(&self, old: &Self, mut found: impl FnMut(&K, Option<&V>, Option<&V>)) {
        if self.root.is_shared_with(&old.root) {
            return;
        }
        let mut old = Walk::new(old);
        let mut new = Walk::new(self);
        loop {
            let meet =
                || old.nodes.last().zip(new.nodes.last()).is_some_and(|(a, b)| a.0.is_shared_with(b.0));
            let order = match (old.entries.first(), new.entries.first()) {
                (Some((a, _)), Some((b, _))) => a.cmp(b),
                (None, None) if meet() => {
                    old.nodes.pop();
                    new.nodes.pop();
                    continue;
                }
                // The current leaf ends before the shared node, so the shared node need not be expanded.
                (Some(_), None) if meet() => Ordering::Less,
                (None, Some(_)) if meet() => Ordering::Greater,
                _ => match (old.key(), new.key()) {
                    (None, None) => return,
                    (Some(_), None) => Ordering::Less,
                    (None, Some(_)) => Ordering::Greater,
                    // On equal keys, expand the taller node first: it may contain the other node.
                    (Some(a), Some(b)) => a.cmp(b).then(new.height().cmp(&old.height())),
                },
            };
            let before = if order.is_le() { old.step() } else { None };
            let after = if order.is_ge() { new.step() } else { None };
            let values = (before.map(|(_, value)| value), after.map(|(_, value)| value));
            if let Some((key, _)) = before.or(after).filter(|_| values.0 != values.1) {
                found(key, values.0, values.1);
            }
        }
    }
}

/// A traversal of one tree, holding the part that has not been compared yet.
struct Walk<'a, K, V> {
    /// The remaining entries of the current leaf.
    entries: &'a [(K, V)],
    /// A stack of the nodes still to visit, each with its height. Leaves have height 1.
    nodes: Vec<(&'a Node<K, V>, usize)>,
}

impl<'a, K: Ord + Clone, V: Clone> Walk<'a, K, V> {
    fn new(tree: &'a Tree<K, V>) -> Self {
        let path = std::iter::successors(Some(&tree.root), |node| match node {
            Node::Leaf(_) => None,
            Node::Branch(children) => children.first().map(|(_, child)| child),
        });
        Self { entries: &[], nodes: vec![(&tree.root, path.count())] }
    }

    /// Returns the height of the next node, or 0 if the next item is an entry.
    fn height(&self) -> usize {
        self.nodes.last().filter(|_| self.entries.is_empty()).map_or(0, |(_, height)| *height)
    }

    /// Returns the lowest key that has not been visited.
    fn key(&self) -> Option<&'a K> {
        let of_nodes =
            || self.nodes.iter().rev().find_map(|(node, _)| node.starting_at(Bound::Unbounded).first());
        self.entries.first().or_else(of_nodes).map(|(key, _)| key)
    }

    /// Returns the next entry of the current leaf. If there is none, expands the next node and returns None.
    fn step(&mut self) -> Option<&'a (K, V)> {
        if let Some((entry, rest)) = self.entries.split_first() {
            self.entries = rest;
            return Some(entry);
        }
        match self.nodes.pop()? {
            (Node::Leaf(entries), _) => self.entries = entries,
            (Node::Branch(children), height) => {
                self.nodes.extend(children.iter().rev().map(|(_, child)| (child, height - 1)));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn changes_are_those_of_a_full_comparison() {
        let mut tree = Tree::<u64, u64>::default();
        let mut seed = 1_u64;
        let mut draw = |below: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % below
        };
        for _ in 0..400 {
            let old = tree.clone();
            for _ in 0..draw(4) {
                let first = draw(4000);
                let bits = draw(14);
                let value = draw(4);
                for key in (0..draw(1 << bits)).map(|offset| (first + offset) % 4000) {
                    if value < 2 {
                        tree.insert(key, value)
                    } else {
                        tree.remove(&key)
                    };
                }
            }
            let mut found = Vec::new();
            tree.changes_since(&old, |key, old, new| found.push((*key, old.copied(), new.copied())));
            let all = (0..4000).map(|key| (key, old.get(&key).copied(), tree.get(&key).copied()));
            assert_eq!(found, all.filter(|(_, old, new)| old != new).collect::<Vec<_>>());
        }
    }

    #[derive(Clone)]
    struct Counting<'a>(&'a Cell<usize>);

    impl PartialEq for Counting<'_> {
        fn eq(&self, _: &Self) -> bool {
            self.0.set(self.0.get() + 1);
            true
        }
    }

    #[test]
    fn shared_leaves_are_not_compared() {
        let compared = Cell::new(0);
        let mut tree = Tree::default();
        for key in 0..32 * 32 * 32 {
            tree.insert(key, Counting(&compared));
        }
        let old = tree.clone();
        // The tree is full, so this adds a level.
        tree.insert(40_000, Counting(&compared));
        tree.remove(&0);
        let mut keys = Vec::new();
        tree.changes_since(&old, |key, _, _| keys.push(*key));
        assert_eq!(keys, [0, 40_000]);
        assert!(compared.get() <= 64, "{} values were compared", compared.get());
    }
}
