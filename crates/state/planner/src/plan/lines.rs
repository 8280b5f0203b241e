//! The planner's index of the queue. A "line" is the ordered list of queued jobs that have the same
//! repository and the same node requirements (shape). If a line's first job cannot start, neither can the
//! rest, so a plan skips them.

use std::collections::BTreeMap;
use std::ops::Bound;

use cluster_state::{ClusterState, Tree, Turn};
use domain::{JobId, QueueKey, RepoId};

use super::last_state::LastState;
use super::shapes::{ShapeId, Shapes};

pub(super) type LineId = (Option<RepoId>, ShapeId);

#[derive(Default)]
pub(super) struct QueueIndex {
    all: BTreeMap<LineId, QueueLine>,
    /// The jobs that the last plan placed, with their lines. These jobs leave the queue next, so this saves a
    /// lookup for each.
    pub(super) planned: Vec<(JobId, LineId)>,
}

/// The queued jobs of one repository and shape, in order. Never empty.
pub(super) struct QueueLine {
    /// A copy of the first key in `jobs`, because every plan reads the first job of every line.
    pub(super) first: Turn,
    jobs: Tree<Turn, ()>,
}

impl QueueLine {
    /// Returns the next batch of jobs after `turn`. The batch is empty only at the end of the line.
    pub(super) fn after(&self, turn: &Turn) -> &[(Turn, ())] {
        self.jobs.leaf_from(Bound::Excluded(turn))
    }

    pub(super) fn jobs(&self) -> impl Iterator<Item = JobId> {
        self.jobs.iter().map(|(turn, ())| turn.job)
    }

    pub(super) fn last(&self) -> Turn {
        self.jobs.iter().next_back().map_or(self.first, |(turn, ())| *turn)
    }
}

impl QueueIndex {
    pub(super) fn update(&mut self, old: &LastState, new: &ClusterState, shapes: &mut Shapes) {
        let mut added = Vec::new();
        let mut is_valid =
            old.policy.aging_seconds == new.policy().aging_seconds && old.closes_same_nodes(new);
        self.planned.sort_unstable_by_key(|(job, _)| *job);
        new.queue.changes_since(&old.queue, |key, was, _| match was {
            Some(()) => is_valid = is_valid && self.remove(new, key, shapes).is_some(),
            None => added.push(*key),
        });
        self.planned.clear();
        if !is_valid {
            self.all.clear();
            added = new.queue.iter().map(|(key, ())| *key).collect();
        }
        // Insert only after all removals: a requeued job can have a new queue key but the same `Turn`.
        for key in &added {
            let (Some(id), turn) = (line_of(new, key, shapes), new.turn(key)) else { continue };
            let line = self.all.entry(id).or_insert_with(|| QueueLine { first: turn, jobs: Tree::default() });
            line.first = line.first.min(turn);
            line.jobs.insert(turn, ());
        }
        shapes.trim(self.all.keys().map(|(_, shape)| *shape));
    }

    /// Removes a job from its line. Returns None if the job is not found, which happens only if its run
    /// finished and was removed since the last update.
    fn remove(&mut self, state: &ClusterState, key: &QueueKey, shapes: &mut Shapes) -> Option<()> {
        let id = match self.planned.binary_search_by_key(&key.job, |(job, _)| *job) {
            Ok(at) => self.planned[at].1,
            Err(_) => line_of(state, key, shapes)?,
        };
        let line = self.all.get_mut(&id)?;
        line.jobs.remove(&state.turn(key))?;
        match line.jobs.first() {
            Some((first, ())) => line.first = *first,
            None => drop(self.all.remove(&id)),
        }
        Some(())
    }

    /// Iterates over the lines, grouped by repository.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&LineId, &QueueLine)> {
        self.all.iter()
    }
}

fn line_of(state: &ClusterState, key: &QueueKey, shapes: &mut Shapes) -> Option<LineId> {
    Some((state.repo_of(key.job.run), shapes.id_of(&state.jobs.get(&key.job)?.kind)))
}
