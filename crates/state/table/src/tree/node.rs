//! The nodes of a tree, and how they are split and joined.

use std::ops::Bound;

use super::slots::{Slots, WIDTH};

/// A tree node. Clones share its entries.
#[derive(Debug, Clone)]
pub(super) enum Node<K, V> {
    Leaf(Slots<K, V>),
    /// Each child is stored under a lower bound. The child's keys are at least that bound, and the previous
    /// child's keys are below it. The first child's bound is ignored.
    Branch(Slots<K, Node<K, V>>),
}

/// The right part of a node that was split, with its lower bound.
type SplitOff<K, V> = Option<(K, Node<K, V>)>;

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    fn len(&self) -> usize {
        match self {
            Node::Leaf(records) => records.len(),
            Node::Branch(children) => children.len(),
        }
    }

    /// Returns whether both are clones of the same node.
    pub(super) fn is_shared_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Node::Leaf(one), Node::Leaf(other)) => one.is_shared_with(other),
            (Node::Branch(one), Node::Branch(other)) => one.is_shared_with(other),
            _ => false,
        }
    }

    /// Returns the lower bound under which the parent stores this node.
    pub(super) fn bound(&self) -> Option<K> {
        match self {
            Node::Leaf(records) => records.first().map(|(key, _)| key.clone()),
            Node::Branch(children) => children.first().map(|(key, _)| key.clone()),
        }
    }

    pub(super) fn first_key_after(&self, is_before: &impl Fn(&K) -> bool) -> Option<&K> {
        match self {
            Node::Leaf(records) => {
                records.get(records.partition_point(|(key, _)| is_before(key))).map(|(key, _)| key)
            }
            Node::Branch(children) => {
                let first = children[1..].partition_point(|(bound, _)| is_before(bound));
                children[first..].iter().find_map(|(_, child)| child.first_key_after(is_before))
            }
        }
    }

    /// Returns the entries from `bound` to the end of the leaf that holds the first of them.
    pub(super) fn starting_at(&self, bound: Bound<&K>) -> &[(K, V)] {
        match (self, bound) {
            (Node::Leaf(records), Bound::Unbounded) => records,
            (Node::Leaf(records), Bound::Included(key)) => &records[records.count_below(key, false)..],
            (Node::Leaf(records), Bound::Excluded(key)) => &records[records.count_below(key, true)..],
            (Node::Branch(children), _) => {
                let after = &children[child_of_bound(children, bound).unwrap_or(0)..];
                for (_, child) in after {
                    if let part @ [_, ..] = child.starting_at(bound) {
                        return part;
                    }
                }
                &[]
            }
        }
    }

    /// Finds the last entry within `bound`, and returns its leaf up to and including that entry.
    pub(super) fn ending_at(&self, bound: Bound<&K>) -> &[(K, V)] {
        match (self, bound) {
            (Node::Leaf(records), Bound::Unbounded) => records,
            (Node::Leaf(records), Bound::Included(key)) => &records[..records.count_below(key, true)],
            (Node::Leaf(records), Bound::Excluded(key)) => &records[..records.count_below(key, false)],
            (Node::Branch(children), _) => {
                let before = &children[..child_of_bound(children, bound).map_or(children.len(), |at| at + 1)];
                for (_, child) in before.iter().rev() {
                    if let part @ [_, ..] = child.ending_at(bound) {
                        return part;
                    }
                }
                &[]
            }
        }
    }

    pub(super) fn insert(&mut self, key: K, value: V) -> (Option<V>, SplitOff<K, V>) {
        match self {
            Node::Leaf(records) => match records.find(&key) {
                Ok(at) => (Some(std::mem::replace(&mut records.make_mut()[at].1, value)), None),
                Err(at) => {
                    (None, records.put(at, (key, value)).and_then(|right| with_bound(Node::Leaf(right))))
                }
            },
            Node::Branch(children) => {
                let at = children.child(&key);
                let own = children.make_mut();
                let at = shift_to_neighbour(own, at, &key);
                let (old, right) = own[at].1.insert(key, value);
                let right = right.and_then(|right| children.put(at + 1, right));
                (old, right.and_then(|right| with_bound(Node::Branch(right))))
            }
        }
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        match self {
            Node::Leaf(records) => {
                let at = records.find(key).ok()?;
                Some(records.make_mut().remove(at).1)
            }
            Node::Branch(children) => {
                let at = children.child(key);
                let old = children.make_mut()[at].1.remove(key);
                if children[at].1.len() < WIDTH / 4 {
                    merge(children, at);
                }
                old
            }
        }
    }
}

/// Makes room for `key` in a full leaf by moving entries to a sibling. Returns the index of the child that
/// takes the key. Ids from the same millisecond arrive in random order, so splitting alone would leave leaves
/// a third empty.
fn shift_to_neighbour<K: Ord + Clone, V: Clone>(
    children: &mut [(K, Node<K, V>)],
    at: usize,
    key: &K,
) -> usize {
    let Node::Leaf(leaf) = &children[at].1 else { return at };
    let Some(Err(lower)) = (leaf.len() == WIDTH).then(|| leaf.find(key)) else { return at };
    if lower == WIDTH
        && let Some((bound, next)) = children.get_mut(at + 1)
        && next.len() < WIDTH
    {
        *bound = key.clone();
        return at + 1;
    }
    if let [.., (_, Node::Leaf(previous)), (bound, Node::Leaf(leaf))] = &mut children[..=at]
        && let moved @ 1.. = lower.min(WIDTH - previous.len())
    {
        previous.make_mut().extend(leaf.make_mut().drain(..moved));
        *bound = if moved == lower { key.clone() } else { leaf[0].0.clone() };
    } else if let [(_, Node::Leaf(leaf)), (bound, Node::Leaf(next)), ..] = &mut children[at..]
        && let moved @ 1.. = (WIDTH - lower).min((WIDTH - next.len()).div_ceil(2))
    {
        let next = next.make_mut();
        next.extend(leaf.make_mut().drain(WIDTH - moved..));
        next.rotate_right(moved);
        *bound = next[0].0.clone();
    }
    at
}

fn child_of_bound<K: Ord, C>(children: &Slots<K, C>, bound: Bound<&K>) -> Option<usize> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(children.child(key)),
        Bound::Unbounded => None,
    }
}

/// Pairs a node with the lower bound under which its parent stores it.
fn with_bound<K: Ord + Clone, V: Clone>(node: Node<K, V>) -> SplitOff<K, V> {
    Some((node.bound()?, node))
}

/// Joins a child that has few entries with a neighbour, if both fit into one node.
fn merge<K: Ord + Clone, V: Clone>(children: &mut Slots<K, Node<K, V>>, at: usize) {
    let fits = |left: usize| {
        let pair = children.get(left..left + 2)?;
        (pair[0].1.len() + pair[1].1.len() <= WIDTH).then_some(left)
    };
    if let Some(left) = fits(at).or_else(|| fits(at.checked_sub(1)?)) {
        let children = children.make_mut();
        let (_, right) = children.remove(left + 1);
        match (&mut children[left].1, right) {
            (Node::Leaf(left), Node::Leaf(right)) => left.make_mut().extend(right.iter().cloned()),
            (Node::Branch(left), Node::Branch(right)) => left.make_mut().extend(right.iter().cloned()),
            _ => unreachable!("neighbours are of one kind"),
        }
    }
}
