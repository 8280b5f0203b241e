//! The planner's index of the queue. A line has the jobs of one repository and one shape, in order. If its first
//! job cannot start, neither can the others, so a plan never looks at them.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::last_state::LastState;
use super::shapes::{ShapeId, Shapes};
use crate::table::Tree;
use crate::{ClusterState, JobId, QueueKey, RepoId, Turn};

pub(super) type LineId = (Option<RepoId>, ShapeId);

#[derive(Default)]
pub(super) struct QueueIndex {
    all: BTreeMap<LineId, QueueLine>,
    /// The jobs of the last plan. They are the next to leave the queue, and this saves looking up their lines.
    pub(super) planned: Vec<(JobId, LineId)>,
}

/// Never empty.
pub(super) struct QueueLine {
    /// A copy, because each plan reads the first job of every line.
    pub(super) first: Turn,
    jobs: Tree<Turn, ()>,
}

impl QueueLine {
    /// Some of the jobs that follow this one. Empty only if none follows.
    pub(super) fn after(&self, turn: &Turn) -> &[(Turn, ())] {
        self.jobs.leaf_from(Bound::Excluded(turn))
    }

    pub(super) fn last(&self) -> Turn {
        self.jobs.iter().next_back().map_or(self.first, |(turn, ())| *turn)
    }
}

impl QueueIndex {
    pub(super) fn update(&mut self, old: &LastState, new: &ClusterState, shapes: &mut Shapes) {
        let (mut added, mut is_valid) = (Vec::new(), old.policy.aging_seconds == new.policy().aging_seconds);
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
        // After all removals, because a job can return to the same turn under another key.
        for key in &added {
            let (Some(id), turn) = (line_of(new, key, shapes), new.turn(key)) else { continue };
            let line = self.all.entry(id).or_insert_with(|| QueueLine { first: turn, jobs: Tree::default() });
            line.first = line.first.min(turn);
            line.jobs.insert(turn, ());
        }
        shapes.trim(self.all.keys().map(|(_, shape)| *shape));
    }

    /// Returns None if the job is not found. That is rare: since the last update, its run must have ended and
    /// been removed.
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

    /// The lines of one repository follow each other.
    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&LineId, &QueueLine)> {
        self.all.iter()
    }
}

fn line_of(state: &ClusterState, key: &QueueKey, shapes: &mut Shapes) -> Option<LineId> {
    Some((state.repo_of(key.job.run), shapes.id_of(&state.jobs.get(&key.job)?.kind)))
}
