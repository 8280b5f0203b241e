//! Records the changes of runs, jobs and nodes.

use domain::{Change, ChangeId, ChangeSubject, JobChange, JobId, Node, NodeChange, NodeId, RunChange, RunId};

use super::ApplyContext;

impl ApplyContext<'_> {
    /// Records a change, and gives it the next ordinal within the current entry.
    pub(super) fn record_change(&mut self, subject: ChangeSubject) {
        let index = self.fence.0;
        let last = self.changes.last().filter(|last| last.id.index == index);
        let id = ChangeId { index, ordinal: last.map_or(0, |last| last.id.ordinal + 1) };
        self.changes.push(Change { id, at: self.state.now, subject });
    }

    pub(super) fn run_changed(&mut self, run: RunId, how: RunChange) {
        self.record_change(ChangeSubject::Run { run, repo: self.state.repo_of(run), how });
    }

    pub(super) fn job_changed(&mut self, id: JobId, how: JobChange) {
        if let Some(job) = self.state.jobs.get(&id) {
            self.record_change(job.to_change(id, how));
        }
    }

    pub(super) fn node_changed(&mut self, node: NodeId, how: NodeChange) {
        let drains = self.state.nodes.get(&node).is_some_and(Node::drains);
        self.record_change(ChangeSubject::Node { node, drains, how });
    }
}
