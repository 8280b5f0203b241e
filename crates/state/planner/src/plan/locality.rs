//! The planner's index of which nodes have which images, sources, caches and snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{NodeId, RepoId, Sign};

use super::last_state::LastState;
use super::node_set::NodeSet;
use super::nodes::NodeIndex;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Content {
    Image(Arc<str>),
    Sources(RepoId),
    /// The repository's caches. A node counts as having a cache only if it saved that cache.
    Caches(RepoId),
    /// A snapshot of the set-up of the job with this key. It counts for the node that built it.
    Snapshot(RepoId, Arc<str>),
}

#[derive(Default)]
pub(super) struct LocalityIndex(BTreeMap<Content, Holders>);

#[derive(Default)]
struct Holders {
    /// How many matching items each node has. Nodes with none are removed.
    counts: BTreeMap<NodeId, i32>,
    /// The keys of `counts` as a bit set. Built on first use.
    set: Option<NodeSet>,
}

impl LocalityIndex {
    pub(super) fn update(&mut self, old: &LastState, new: &ClusterState) {
        // Add before removing, so that unchanged entries keep their cached set.
        new.contents.changes_since(&old.contents, |node, was, is| {
            for (contents, sign) in [(is, Sign::Plus), (was, Sign::Minus)] {
                let Some(contents) = contents else { continue };
                let images = contents.images.iter().cloned().map(Content::Image);
                let sources = contents.sources.iter().copied().map(Content::Sources);
                images.chain(sources).for_each(|content| self.count(sign, content, *node));
            }
        });
        new.caches.changes_since(&old.caches, |(repo, ..), was, is| {
            for (cache, sign) in [(is, Sign::Plus), (was, Sign::Minus)] {
                let Some(cache) = cache else { continue };
                self.count(sign, Content::Caches(*repo), cache.node);
                if let Some(key) = cache.snapshot_key() {
                    self.count(sign, Content::Snapshot(*repo, key.job.into()), cache.node);
                }
            }
        });
    }

    fn count(&mut self, sign: Sign, content: Content, node: NodeId) {
        let holders = self.0.entry(content.clone()).or_default();
        let before = holders.counts.len();
        let count = holders.counts.entry(node).or_default();
        *count += sign as i32;
        if *count == 0 {
            holders.counts.remove(&node);
        }
        if holders.counts.is_empty() {
            self.0.remove(&content);
        } else if holders.counts.len() != before {
            holders.set = None;
        }
    }

    pub(super) fn forget_positions(&mut self) {
        self.0.values_mut().for_each(|holders| holders.set = None);
    }

    pub(super) fn holders(&mut self, content: &Content, nodes: &NodeIndex) -> Option<&NodeSet> {
        let Holders { counts, set } = self.0.get_mut(content)?;
        Some(set.get_or_insert_with(|| counts.keys().filter_map(|id| nodes.position(*id)).collect()))
    }
}
