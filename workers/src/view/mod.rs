//! The records of the [`cluster_state::JobView`] that one worker has, and how changes to them are sent. Pure.

mod select;

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::ClusterState;
use domain::{AttemptId, Digest, RunId};
use serde::{Deserialize, Serialize};

/// Runs whose artifacts an attempt has asked for.
pub type OtherRuns = BTreeSet<(AttemptId, RunId)>;

macro_rules! view {
    ($($table:ident: $row:ident($key:ty => $value:ty),)*) => {
        #[derive(Debug, Default)]
        pub struct View {
            $($table: BTreeMap<$key, $value>,)*
            /// The blobs that the worker may read.
            readable: BTreeSet<Digest>,
        }

        /// A new record, or None for one that has left the view.
        #[derive(Debug, Serialize, Deserialize)]
        pub enum Row {
            $($row($key, Option<$value>),)*
        }

        impl View {
            #[must_use]
            pub fn changes_since(&self, old: &Self) -> Vec<Row> {
                let mut rows = Vec::new();
                $(rows.extend(changes(&old.$table, &self.$table).map(|(key, value)| Row::$row(key, value)));)*
                rows
            }
        }

        impl Row {
            pub fn apply(self, state: &mut ClusterState) {
                match self {
                    $(Self::$row(key, Some(value)) => drop(state.$table.insert(key, value)),
                    Self::$row(key, None) => drop(state.$table.remove(&key)),)*
                }
            }
        }
    };
}

cluster_state::job_view_tables!(view);

impl View {
    #[must_use]
    pub fn may_read(&self, blob: &Digest) -> bool {
        self.readable.contains(blob)
    }
}

fn changes<'a, K: Ord + Clone, V: PartialEq + Clone>(
    old: &'a BTreeMap<K, V>,
    new: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = (K, Option<V>)> {
    let gone = old.keys().filter(|key| !new.contains_key(key)).map(|key| (key.clone(), None));
    let changed = new.iter().filter(|(key, value)| old.get(key) != Some(value));
    gone.chain(changed.map(|(key, value)| (key.clone(), Some(value.clone()))))
}
