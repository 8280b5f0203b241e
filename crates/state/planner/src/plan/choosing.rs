//! Chooses among the nodes that have room for a job. The criteria, from most to least important:
//!
//! 1. not the node on which the job last failed or was lost
//! 2. the job's preferences, in their order
//! 3. with `spread`, the fewest jobs of the same run
//! 4. the load, as the pool's strategy says, with a bonus for the job's image, sources, caches and snapshot
//! 5. the lowest id

use std::collections::BTreeMap;

use cluster_state::ClusterState;
use domain::{Job, JobId, JobState, RepoId, RunId};

use super::locality::{Content, LocalityIndex};
use super::node_set::NodeSet;
use super::nodes::{LOAD_STEPS, NodeIndex};
use super::shapes::Shape;

/// The load bonus that a node gets for each of the job's image, sources, caches and snapshot that it already has: a
/// tenth of full load. A larger bonus would fill one node while idle nodes never get a copy.
const LOCALITY_BONUS: usize = LOAD_STEPS / 10;

/// Picks a node for each job. Created anew for every plan.
pub(super) struct NodeChooser<'a> {
    state: &'a ClusterState,
    locality: &'a mut LocalityIndex,
    /// The run and the node position of each job that this plan has placed so far.
    placed: Vec<(RunId, usize)>,
    /// For each run with `spread` seen so far, the number of its jobs at each node position.
    jobs_per_node: BTreeMap<RunId, BTreeMap<usize, usize>>,
    /// Entry `n` holds the eligible nodes that have at least `n` of the job's image, sources, caches and snapshot. The
    /// sets are reused between jobs.
    by_locality: [NodeSet; 5],
}

impl<'a> NodeChooser<'a> {
    pub(super) fn new(state: &'a ClusterState, locality: &'a mut LocalityIndex) -> Self {
        Self {
            state,
            locality,
            placed: Vec::new(),
            jobs_per_node: BTreeMap::new(),
            by_locality: Default::default(),
        }
    }

    pub(super) fn note_placement(&mut self, run: RunId, at: usize) {
        self.placed.push((run, at));
        if let Some(counts) = self.jobs_per_node.get_mut(&run) {
            *counts.entry(at).or_default() += 1;
        }
    }

    /// Returns the position of the best node, and the job's record. None if no node has room.
    pub(super) fn choose(
        &mut self,
        id: JobId,
        repo: Option<RepoId>,
        shape: &Shape,
        nodes: &NodeIndex,
    ) -> Option<(usize, &'a Job)> {
        shape.fitting.first_common(&nodes.offered)?;
        let job = self.state.jobs.get(&id)?;
        let mut among = std::mem::take(&mut self.by_locality[0]);
        among.clear();
        among.add_common(&shape.fitting, &nodes.offered);
        if job.losses + job.failures > 0 {
            keep_lowest_count(&mut among, &nodes.position(job.node).map(|at| (at, 1)).into_iter().collect());
        }
        for preferred in &shape.preferred {
            if among.first_common(preferred).is_some() {
                among.keep_common(preferred);
            }
        }
        if job.spread {
            keep_lowest_count(&mut among, self.jobs_of_run(id.run, nodes));
        }
        let contents = [
            job.image.0.clone().map(Content::Image),
            repo.map(Content::Sources),
            repo.map(Content::Caches),
            repo.map(|repo| Content::Snapshot(repo, job.key.clone())),
        ];
        self.by_locality[0] = among;
        Some((self.choose_by_load(contents.iter().flatten(), nodes)?, job))
    }

    fn jobs_of_run(&mut self, run: RunId, nodes: &NodeIndex) -> &BTreeMap<usize, usize> {
        self.jobs_per_node.entry(run).or_insert_with(|| {
            let held = self
                .state
                .jobs_of(run)
                .filter(|(_, job)| matches!(job.state, JobState::Placed | JobState::Running));
            let planned = self.placed.iter().filter(|(of, _)| *of == run).map(|(_, at)| *at);
            let mut counts = BTreeMap::new();
            for at in held.filter_map(|(_, job)| nodes.position(job.node)).chain(planned) {
                *counts.entry(at).or_default() += 1;
            }
            counts
        })
    }

    fn choose_by_load<'c>(
        &mut self,
        contents: impl Iterator<Item = &'c Content>,
        nodes: &NodeIndex,
    ) -> Option<usize> {
        let having = &mut self.by_locality;
        having[1..].iter_mut().for_each(NodeSet::clear);
        for content in contents {
            let Some(holders) = self.locality.holders(content, nodes) else { continue };
            for n in (1..having.len()).rev() {
                let (fewer, more) = having.split_at_mut(n);
                more[0].add_common(&fewer[n - 1], holders);
            }
        }
        let (mut level, mut best) = nodes.least_loaded(&having[0], usize::MAX)?;
        for warmer in having[1..].iter().take_while(|set| !set.is_empty()) {
            level += LOCALITY_BONUS;
            (level, best) = nodes.least_loaded(warmer, level + 1).unwrap_or((level, best));
        }
        Some(best)
    }
}

/// Keeps only the nodes with the lowest count. A node that is not listed counts 0.
fn keep_lowest_count(among: &mut NodeSet, counts: &BTreeMap<usize, usize>) {
    let listed: Vec<_> = counts.iter().filter(|(at, _)| among.contains(**at)).collect();
    listed.iter().for_each(|(at, _)| among.set(**at, false));
    if among.is_empty() {
        let lowest = listed.iter().map(|(_, count)| *count).min();
        listed.iter().for_each(|(at, count)| among.set(**at, Some(*count) == lowest));
    }
}
