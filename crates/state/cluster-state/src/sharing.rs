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

#[cfg(test)]
mod tests {
    use super::*;
    use domain::{
        Condition, Event, EventKind, JobDefinition, JobState, KeyRecord, KeyTarget, Labels, Resources, Retry,
        RunKind,
    };

    /// A job as decoded from a snapshot, with its own copy of everything.
    fn job(key: &str) -> Job {
        let kind = JobDefinition {
            key: key.into(),
            name: key.into(),
            group: None,
            form: domain::JobForm::Job,
            may_fail: false,
            concurrency: None,
            priority: 0,
            condition: Condition::Success,
            survives_cancel: false,
            retry: Retry::only_on_loss(3),
            spread: false,
            requirements: None.into(),
            image: None.into(),
            environment: None,
            labels: Labels::from_iter(["linux"]),
            resources: Resources::default(),
            needs: Arc::new([]),
            sizing: Default::default(),
            closed_pools: None.into(),
            is_of_fork: false.into(),
            needed_release: None.into(),
            network: None.into(),
            needs_network_guard: false.into(),
        };
        Job { state: JobState::Queued, ..Job::new(kind) }
    }

    fn run(number: u64, jobs: u16) -> Run {
        let event = Event { sender: "someone".to_owned(), ..Event::new(EventKind::AdHoc) };
        let kind = RunKind {
            repo: None,
            delivery: None,
            rerun_of: None,
            rerun_by: None,
            name: "a run".into(),
            title: "".into(),
            path: "".into(),
            event: Arc::new(event),
            jobs,
            declared: jobs,
            concurrency: None,
            error: None,
            has_github_id_and_paths: false.into(),
        };
        Run { number, open_jobs: jobs, created_at: Timestamp(number), ..Run::new(kind) }
    }

    #[test]
    fn equal_values_are_kept_once_and_nothing_else_changes() {
        let mut first: Arc<str> = "a job".into();
        let second: Arc<str> = "a job".into();
        let third: Arc<str> = "another".into();
        assert!(!share(&mut first, &third) && !Arc::ptr_eq(&first, &third));
        assert!(share(&mut first, &second) && Arc::ptr_eq(&first, &second));
    }

    #[test]
    fn runs_and_jobs_share_their_kinds_or_what_is_alike_in_them() {
        let mut state = ClusterState::default();
        for number in 1..=3 {
            let id = RunId(u128::from(number));
            // The last run has a different number of jobs, so its kind differs. Its name does not.
            state.put_run(id, run(number, if number == 3 { 1 } else { 2 }));
            state.put_job(JobId { run: id, index: 0 }, job("build"));
            state.put_job(JobId { run: id, index: 1 }, job("test"));
        }
        let runs: Vec<_> = state.runs.iter().map(|(_, run)| run).collect();
        assert_eq!((runs[0], runs[2]), (&run(1, 2), &run(3, 1)));
        assert!(Arc::ptr_eq(&runs[0].kind, &runs[1].kind) && !Arc::ptr_eq(&runs[1].kind, &runs[2].kind));
        assert!(Arc::ptr_eq(&runs[1].name, &runs[2].name) && Arc::ptr_eq(&runs[1].event, &runs[2].event));
        let jobs: Vec<_> = state.jobs.iter().map(|(_, job)| job).collect();
        assert!(jobs[0].labels.is_shared_with(&jobs[1].labels));
        for (number, other) in jobs.iter().enumerate().skip(2) {
            assert!(Arc::ptr_eq(&jobs[number % 2].kind, &other.kind));
            assert_eq!(**other, job(if number % 2 == 0 { "build" } else { "test" }));
        }
    }

    #[test]
    fn key_ages_share_the_text_of_keys() {
        let mut state = ClusterState::default();
        let key: Arc<str> = "a key".into();
        let copy: Arc<str> = "a key".into();
        let record = KeyRecord { target: KeyTarget::Run(RunId(1)), digest: [0; 32], at: Timestamp(1) };
        state.keys.insert(Arc::clone(&key), record);
        state.put_key_age((Timestamp(1), copy), ());
        let by_age: Vec<_> = state.key_ages.iter().map(|((_, key), ())| key).collect();
        assert!(by_age.len() == 1 && Arc::ptr_eq(by_age[0], &key));
    }
}
