//! Records the changes of runs, jobs and nodes.

use super::Applying;
use crate::{Change, ChangeId, Changed, Job, JobChange, JobId, Node, NodeChange, NodeId, RunChange, RunId};

impl Job {
    pub(super) fn change(&self, job: JobId, how: JobChange) -> Changed {
        Changed::Job { job, state: self.state, attempt: self.attempts, node: self.node, how }
    }
}

impl Applying<'_> {
    /// For callers that have the record at hand. The functions below look it up.
    pub(super) fn changed(&mut self, subject: Changed) {
        let index = self.fence.0;
        let last = self.changes.last().filter(|last| last.id.index == index);
        let id = ChangeId { index, ordinal: last.map_or(0, |last| last.id.ordinal + 1) };
        self.changes.push(Change { id, at: self.state.now, subject });
    }

    pub(super) fn run_changed(&mut self, run: RunId, how: RunChange) {
        self.changed(Changed::Run { run, repo: self.state.repo_of(run), how });
    }

    pub(super) fn job_changed(&mut self, id: JobId, how: JobChange) {
        if let Some(job) = self.state.jobs.get(&id) {
            self.changed(job.change(id, how));
        }
    }

    pub(super) fn node_changed(&mut self, node: NodeId, how: NodeChange) {
        let drains = self.state.nodes.get(&node).is_some_and(Node::drains);
        self.changed(Changed::Node { node, drains, how });
    }
}
