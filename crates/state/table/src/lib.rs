//! A persistent ordered map that keeps a hash of its contents. The hash is the sum of the hashes of all
//! records. Equal tables therefore have equal hashes, whatever their history, and comparing them is cheap.

mod hashing;
mod tree;

use std::hash::Hash;
use std::ops::{Bound, RangeBounds};

use serde::ser::SerializeSeq;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use hashing::record_hash;
pub use tree::Tree;

/// A map of records. Cloning is O(1), and clones share nodes.
#[derive(Debug, Clone)]
pub struct Table<K: Ord, V> {
    map: Tree<K, V>,
    hash: u64,
}

impl<K: Ord + Clone + Hash, V: Clone + Hash> Default for Table<K, V> {
    fn default() -> Self {
        Self { map: Tree::default(), hash: 0 }
    }
}

impl<K: Ord + Clone + Hash, V: Clone + Hash> Table<K, V> {
    pub fn get(&self, key: &K) -> Option<&V> {
        self.map.get(key)
    }

    /// Returns the table's own copy of a key.
    pub fn get_key(&self, key: &K) -> Option<&K> {
        self.map.get_entry(key).map(|(key, _)| key)
    }

    pub fn contains(&self, key: &K) -> bool {
        self.map.get(key).is_some()
    }

    /// Returns the old record, if there was one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.hash = self.hash.wrapping_add(record_hash(&key, &value));
        let old = self.map.insert(key.clone(), value);
        if let Some(old) = &old {
            self.hash = self.hash.wrapping_sub(record_hash(&key, old));
        }
        old
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let old = self.map.remove(key)?;
        self.hash = self.hash.wrapping_sub(record_hash(key, &old));
        Some(old)
    }

    /// Changes a record in place. Returns None if there is no such record.
    pub fn update<R>(&mut self, key: &K, change: impl FnOnce(&mut V) -> R) -> Option<R> {
        let value = self.map.get_mut(key)?;
        let before = record_hash(key, value);
        let result = change(value);
        self.hash = self.hash.wrapping_sub(before).wrapping_add(record_hash(key, value));
        Some(result)
    }

    /// Changes every record. Records that stay the same are still shared with clones.
    pub fn update_all(&mut self, change: impl Fn(&mut V))
    where
        V: PartialEq,
    {
        for (key, old) in self.clone().iter() {
            let mut new = old.clone();
            change(&mut new);
            if new != *old {
                self.insert(key.clone(), new);
            }
        }
    }

    /// Iterates over the records in key order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.map.iter()
    }

    /// Iterates over the records in a key range, in key order.
    pub fn range<R: RangeBounds<K>>(&self, range: R) -> impl DoubleEndedIterator<Item = (&K, &V)> {
        self.map.range(range)
    }

    /// Returns a batch of consecutive records, starting at the first key that is at least `key`. The batch is
    /// empty only if there is no such key.
    pub fn leaf_from(&self, key: &K) -> &[(K, V)] {
        self.map.leaf_from(Bound::Included(key))
    }

    /// Returns the record with the greatest key that is at most `key`.
    pub fn before(&self, key: &K) -> Option<(&K, &V)> {
        self.map.before(key)
    }

    /// Returns the lowest key for which `is_before` is false. It must be true for all lower keys, and for no higher one.
    pub fn first_key_after(&self, is_before: impl Fn(&K) -> bool) -> Option<&K> {
        self.map.first_key_after(&is_before)
    }

    /// Returns the record with the lowest key.
    pub fn first(&self) -> Option<(&K, &V)> {
        self.map.first()
    }

    /// Calls `found(key, old record, new record)` for each key whose record differs from `old`. If this table
    /// was cloned from `old`, the cost is proportional to the changes.
    pub fn changes_since(&self, old: &Self, found: impl FnMut(&K, Option<&V>, Option<&V>))
    where
        V: PartialEq,
    {
        self.map.changes_since(&old.map, found);
    }

    pub fn len(&self) -> usize {
        self.map.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the hash of all records. Does not depend on the order in which they were added.
    pub fn content_hash(&self) -> u64 {
        self.hash
    }
}

impl<K: Ord + Clone + Hash, V: Clone + Hash> FromIterator<(K, V)> for Table<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(records: I) -> Self {
        let mut table = Self::default();
        for (key, value) in records {
            table.insert(key, value);
        }
        table
    }
}

impl<K: Serialize + Ord + Clone, V: Serialize + Clone> Serialize for Table<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut records = serializer.serialize_seq(Some(self.map.len()))?;
        self.map.iter().try_for_each(|record| records.serialize_element(&record))?;
        records.end()
    }
}

impl<'de, K, V> Deserialize<'de> for Table<K, V>
where
    K: Deserialize<'de> + Ord + Clone + Hash,
    V: Deserialize<'de> + Clone + Hash,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<(K, V)>::deserialize(deserializer).map(|records| records.into_iter().collect())
    }
}
