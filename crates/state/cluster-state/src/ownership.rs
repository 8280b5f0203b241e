//! Derives from `tables!` what happens to each table when an owner is removed or a repository is renamed.

use std::hash::Hash;
use std::sync::Arc;

use domain::{AttemptId, DeliveryId, JobId, NodeId, RepoId, RepoName, RunId, RunSeries};

use crate::{ClusterState, Table};

/// Something whose removal takes its records in all tables with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    Node(NodeId),
    Repo(RepoId),
    Delivery(DeliveryId),
    Run(RunId),
}

/// A key that names its record's owner. Such keys must sort by their owner first.
pub(crate) trait OwnedKey {
    type OwnerId: Ord + Copy;

    fn owner(&self) -> Self::OwnerId;
}

macro_rules! owned_keys {
    ($($key:ty => $id:ty: |$this:ident| $owner:expr;)*) => {
        $(impl OwnedKey for $key {
            type OwnerId = $id;

            fn owner(&self) -> $id {
                let $this = self;
                $owner
            }
        })*
    };
}

owned_keys! {
    NodeId => NodeId: |id| *id;
    RepoId => RepoId: |id| *id;
    RunSeries => RepoId: |series| series.repo;
    DeliveryId => DeliveryId: |id| *id;
    RunId => RunId: |id| *id;
    JobId => RunId: |id| id.run;
    AttemptId => RunId: |id| id.job.run;
}

macro_rules! owned_tuples {
    ($(($($rest:ident),+))*) => {
        $(impl<First: OwnedKey, $($rest),+> OwnedKey for (First, $($rest),+) {
            type OwnerId = First::OwnerId;

            fn owner(&self) -> Self::OwnerId {
                self.0.owner()
            }
        })*
    };
}

owned_tuples!((A)(A, B)(A, B, C));

/// Returns the records of one owner, in key order.
pub(crate) fn owned_records<K: OwnedKey + Ord + Clone + Hash, V: Clone + Hash>(
    table: &Table<K, V>,
    id: K::OwnerId,
) -> impl Iterator<Item = (&K, &V)> {
    let first = table.first_key_after(|key| key.owner() < id).filter(|key| key.owner() == id);
    first
        .into_iter()
        .flat_map(|first| table.range(first.clone()..))
        .take_while(move |(key, _)| key.owner() == id)
}

fn remove_owned<K: OwnedKey + Ord + Clone + Hash, V: Clone + Hash>(table: &mut Table<K, V>, id: K::OwnerId) {
    while let Some(key) =
        table.first_key_after(|key| key.owner() < id).filter(|key| key.owner() == id).cloned()
    {
        table.remove(&key);
    }
}

/// A value that contains names of repositories.
pub(crate) trait NamesRepos {
    /// Replaces `old` where it stands exactly. Prefixes apply to the new name as they are.
    fn rename_repo(&mut self, old: &RepoName, new: &RepoName);

    /// Returns the lists of names and prefixes by which the value gives access, to repositories or for them.
    fn granted_repos(&mut self) -> Vec<&mut Vec<String>>;
}

impl<T: NamesRepos + Clone> NamesRepos for Arc<T> {
    fn rename_repo(&mut self, old: &RepoName, new: &RepoName) {
        Self::make_mut(self).rename_repo(old, new);
    }

    fn granted_repos(&mut self) -> Vec<&mut Vec<String>> {
        Self::make_mut(self).granted_repos()
    }
}

/// Expands to `$code` unless the table's owner is the cluster.
macro_rules! if_owned {
    (Cluster, $($code:tt)*) => {};
    ($owner:ident, $($code:tt)*) => { $($code)* };
}

/// Expands to `$code`. The first argument ties it to the tables that are marked `naming repos`.
macro_rules! if_naming {
    (repos, $($code:tt)*) => { $($code)* };
}

macro_rules! ownership {
    ($($(#[$doc:meta])* $table:ident: $record:ident($key:ty => $value:ty) of $owner:ident $(naming $named:ident)?,)*) => {
        impl ClusterState {
            /// Removes the owner's records from all tables. Release first what they hold, such as blobs.
            pub fn remove_records_of(&mut self, owner: Owner) {
                $(if_owned!($owner, if let Owner::$owner(id) = owner {
                    remove_owned(&mut self.$table, id);
                });)*
            }

            /// Returns the first record whose owner matches, as the name of its table and that owner. Cost: O(state).
            pub(crate) fn find_record_of(&self, matches: impl Fn(Owner) -> bool) -> Option<(&'static str, Owner)> {
                let mut found = None;
                $(if_owned!($owner, found = found.or_else(|| {
                    let mut owners = self.$table.iter().map(|(key, _)| Owner::$owner(key.owner()));
                    Some((stringify!($table), owners.find(|owner| matches(*owner))?))
                }););)*
                found
            }

            /// Changes each list that gives access by the names of repositories. Cost: O(tables that name repositories).
            pub fn update_granted_repos(&mut self, change: &dyn Fn(&mut Vec<String>)) {
                $($(if_naming!($named, self.$table.update_all(|value| value.granted_repos().into_iter().for_each(change)););)?)*
            }

            /// Renames a repository in the values of all tables that name repositories. Cost: O(those tables).
            pub fn rename_repo_in_values(&mut self, old: &RepoName, new: &RepoName) {
                $($(if_naming!($named, self.$table.update_all(|value| value.rename_repo(old, new)););)?)*
            }
        }
    };
}
crate::tables!(ownership);
