//! The records of the [`cluster_state::JobView`] that one worker has, and how changes to them are sent. Pure.

mod select;

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::ClusterState;
use domain::{AttemptId, CacheEntry, Capability, Digest, Edition, Release, RunId};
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

    /// Takes out the values that a worker of an earlier release cannot read, or must not use.
    pub(crate) fn limit_to(&mut self, release: Release) {
        // Such a worker also sees the repositories that share actions, and those that are switched while their jobs run.
        let of_repos = self.repos.values_mut().filter_map(|repo| repo.recorded_edition.as_mut());
        for edition in of_repos.chain(self.recorded_edition.values_mut()) {
            *edition = Edition::newest_in(release).min(*edition);
        }
        if !release.has(Capability::StrictEditions) {
            self.recorded_kept_release.clear();
        }
        if !release.has(Capability::RunOrder) {
            self.run_orders.clear();
        }
        if !release.has(Capability::NetworkRules) {
            self.network_lists.clear();
        }
        if !release.has(Capability::KeptDownloads) {
            self.kept_downloads.clear();
        }
        if !release.has(Capability::SecretVersions) {
            // These releases give layers that hold a stored `GITHUB_TOKEN` to jobs without it.
            self.caches.retain(|_, entry| entry.version != CacheEntry::LAYERS);
            for all in self.influences.values_mut() {
                *all = all.iter().map(|one| one.for_release(release)).collect();
            }
        }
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

#[cfg(test)]
mod tests {
    #[test]
    fn idle_worker_gets_the_kept_release_if_it_can_read_it() {
        use domain::{NodeId, Release};

        let mut state = super::ClusterState::default();
        state.recorded_kept_release.insert((), Release::FOURTH);
        for (release, rows) in [(Release::FOURTH, 0), (Release::FIFTH, 1)] {
            let mut view = super::View::of(&state, NodeId(1), &super::OtherRuns::new());
            view.limit_to(release);
            assert_eq!(view.recorded_kept_release.len(), rows);
        }
    }

    #[test]
    fn worker_gets_the_order_of_a_run_only_if_it_can_read_it() {
        use domain::{Release, RunId, RunOrder, Urgency};

        for (release, rows) in [(Release::FOURTH, 0), (Release::FIFTH, 1)] {
            let mut view = super::View::default();
            let order = RunOrder {
                hints: std::sync::Arc::default(),
                urgency: Urgency::Scheduled,
                since: None,
                started: 0,
            };
            view.run_orders.insert(RunId(1), order);
            view.limit_to(release);
            assert_eq!(view.run_orders.len(), rows);
        }
    }

    #[test]
    fn worker_of_the_fourth_release_sees_a_named_ref_as_a_source() {
        use domain::{AttemptId, Influence, InfluenceCause, JobId, Release, RunId, TrustLevel};

        let attempt = AttemptId { job: JobId { run: RunId(1), index: 0 }, number: 1 };
        let with = |cause| [Influence { cause, level: TrustLevel::Branch }];
        let mut view = super::View::default();
        view.influences.insert(attempt, with(InfluenceCause::NamedRef("c0".into())).into());
        view.limit_to(Release::FOURTH);
        assert_eq!(*view.influences[&attempt], with(InfluenceCause::Source("c0".into())));
    }
}
