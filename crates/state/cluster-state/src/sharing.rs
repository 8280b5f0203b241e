//! Deduplicates values that many records have in common. A new run or job reuses the allocations of the
//! preceding record where the values are equal. A key in `key_ages` reuses its string from `keys`.
//!
//! Sharing is invisible: the shared values are equal, so records, hashes and encodings stay the same.
//! Decoding creates new copies for each log entry and for each record of a snapshot. Without sharing, a
//! million jobs with the same labels would have a million copies of them.

use std::sync::Arc;

use domain::{Job, JobId, Node, NodeId, Run, RunId, Timestamp, share};

use crate::ClusterState;

impl ClusterState {
    /// Inserts or replaces a node. Shares equal labels with the preceding node, which saves CPU cache misses.
    pub fn put_node(&mut self, id: NodeId, mut node: Node) {
        if let Some((_, other)) = self.nodes.before(&id) {
            node.labels.share(&other.labels);
        }
        self.nodes.insert(id, node);
        if !self.is_worker(id) {
            self.peer_index.insert(id, ());
        }
    }

    /// Inserts or replaces a run. Shares equal fields with the preceding run.
    pub fn put_run(&mut self, id: RunId, mut run: Run) {
        if let Some((_, other)) = self.runs.before(&id)
            && !share(&mut run.kind, &other.kind)
        {
            let kind = Arc::make_mut(&mut run.kind);
            share(&mut kind.name, &other.name);
            share(&mut kind.title, &other.title);
            share(&mut kind.path, &other.path);
            share(&mut kind.event, &other.event);
        }
        self.run_index.add(id, &run);
        self.runs.insert(id, run);
    }

    /// Inserts or replaces a job. Shares equal fields with the preceding job, or with the same job of the
    /// previous run.
    pub fn put_job(&mut self, id: JobId, mut job: Job) {
        if let Some((_, other)) = self.jobs.before(&id)
            && !share(&mut job.kind, &other.kind)
            && !self.same_job_of_previous_run(id).is_some_and(|like| share(&mut job.kind, &like.kind))
        {
            Arc::make_mut(&mut job.kind).labels.share(&other.labels);
        }
        self.jobs.insert(id, job);
    }

    /// Returns the job with the same index in the previous run. That job is more likely to be equal than a
    /// neighbour in the same run.
    fn same_job_of_previous_run(&self, id: JobId) -> Option<&Job> {
        let (run, _) = self.runs.before(&RunId(id.run.0.checked_sub(1)?))?;
        self.jobs.get(&JobId { run: *run, index: id.index })
    }

    /// Adds a key to `key_ages`, reusing the string that `keys` already holds.
    pub fn put_key_age(&mut self, (at, mut key): (Timestamp, Arc<str>), (): ()) {
        if let Some(known) = self.keys.get_key(&key) {
            key = Arc::clone(known);
        }
        self.key_ages.insert((at, key), ());
    }
}
