//! What people and jobs do: push, build, deploy, review, rerun and delete. Each job takes a day.

use std::sync::Arc;

use domain::limits::DAY_MILLIS;
use domain::{
    AttemptId, Blob, CacheEntry, Concurrency, DeliveryId, Event, EventKind, Fence, JobId, NewJob, NewRun,
    NodeId, Outcome, Pack, RunId, RunKey, SealedLog, SpecBytes,
};
use rand::RngExt as _;
use state_machine::{AttemptReport, Placement, Progress};

use crate::ledger::{Output, Violation};
use crate::year::{REPO, Year};

const DEPLOY: u16 = 1;

impl Year {
    fn new_run_id(&mut self) -> RunId {
        self.cluster.pass(1000);
        RunId::from_parts(self.cluster.now(), self.random.random())
    }

    /// Builds the forge's newest commit. `key` begins the delivery's key, and says who has brought it.
    pub fn deliver(&mut self, key: &str) -> Result<(), Violation> {
        let run = self.new_run_id();
        let id = DeliveryId(run.0);
        let commit = self.head.to_string();
        let git_ref = "refs/heads/main".to_owned();
        let event = Event { commit: commit.clone(), git_ref: git_ref.clone(), ..Event::new(EventKind::Push) };
        let key = format!("{key}{id}");
        self.cluster.apply(state_machine::AcceptDelivery {
            id,
            repo: REPO,
            key,
            digest: self.random.random(),
            event,
            only_path: String::new(),
        });
        let node = self.any_peer().parts().node;
        self.cluster.apply(state_machine::AssignExpansion { delivery: id, node });
        let deploy = NewJob {
            needs: vec![0],
            environment: Some("production".to_owned()),
            concurrency: Some(Concurrency {
                group: "production".to_owned(),
                cancel_in_progress: false,
                queue_all: false,
                may_cancel: false.into(),
            }),
            ..NewJob::named("deploy")
        };
        let new =
            NewRun::new(run, "ci", vec![NewJob::named("build"), deploy], vec![SpecBytes(Arc::from([1]))]);
        self.cluster.apply(state_machine::ExpandDelivery {
            delivery: id,
            fence: Fence(self.cluster.index()),
            commit,
            git_ref,
            payload: String::new(),
            runs: vec![NewRun { path: "ci.yml".to_owned(), ..new }],
            summary: None.into(),
            reason: String::new(),
            triggers: None,
            finding: Default::default(),
            numbers_from: None,
            merge: None.into(),
            verified: None.into(),
        });
        self.ledger.entries.last_commit = self.head;
        self.ledger
            .add_number("workflow", self.cluster.state().runs.get(&run).unwrap().workflow_run_number())?;
        self.enter_run(run, run)
    }

    fn enter_run(&mut self, run: RunId, first: RunId) -> Result<(), Violation> {
        self.count("run");
        self.ledger.entries.runs.insert(run, first);
        self.ledger.add_number("repository", self.cluster.state().runs.get(&run).unwrap().number)
    }

    fn report(&self, id: JobId, what: Progress) -> AttemptReport {
        let state = self.cluster.state();
        let job = state.jobs.get(&id).unwrap();
        AttemptReport { attempt: job.attempt_id(id), fence: job.fence, node: job.node, what }
    }

    pub fn start_jobs(&mut self) -> Result<(), Violation> {
        let state = self.cluster.state();
        for job in state.queue.iter().map(|(key, ())| key.job) {
            let number = state.jobs.get(&job).unwrap().attempts + 1;
            let placements = vec![Placement { job, number, node: self.any_peer().parts().node }];
            self.cluster.apply(state_machine::Place { placements });
            self.cluster.apply(self.report(job, Progress::Started { at: self.cluster.now() }));
            if job.index == DEPLOY {
                self.count("deployment");
                self.ledger.add_deployment(
                    job.run,
                    state.runs.get(&job.run).unwrap().event.commit.parse().unwrap(),
                )?;
            }
        }
        Ok(())
    }

    pub fn finish_jobs(&mut self) {
        let mut running = Vec::from_iter(self.cluster.state().held.iter().map(|((_, job), ())| *job));
        running.sort();
        for job in running {
            let report = self.report(job, Progress::finished(Outcome::Succeeded, ""));
            let AttemptReport { attempt, fence, node, .. } = report;
            if job.index != DEPLOY {
                let days = [7, 90, 365][self.random.random_range(0..3)];
                let [manifest, data] = self.write(attempt, node, [100, 4000], days);
                self.cluster.apply(state_machine::PutArtifact {
                    attempt,
                    fence,
                    node,
                    name: "out".into(),
                    upload: 1,
                    pack: Box::new(Pack { manifest, data, files: 1, bytes: data.size }),
                    overwrite: false,
                    retention_days: Some(days),
                    quota: None,
                });
                self.save_cache(attempt, node);
            }
            let [blob] = self.write(attempt, node, [500], 90);
            let log = Some(SealedLog { blob, frame_bytes: blob.size });
            self.cluster.apply(state_machine::FinishAttempt {
                report: report.into(),
                log,
                copies: Vec::new(),
                warning: String::new(),
            });
        }
    }

    /// Stores a log, which is one blob, or an artifact. Enters it in the ledger.
    fn write<const N: usize>(
        &mut self,
        attempt: AttemptId,
        node: NodeId,
        sizes: [usize; N],
        days: u32,
    ) -> [Blob; N] {
        let mark = format!("<{attempt} {N} of day {} {}>", self.day, self.random.random::<u32>());
        let peer = self.cluster.peer(node);
        let blobs = sizes.map(|size| peer.parts().blobs.put(format!("{mark:size$}").as_bytes()).unwrap());
        let expires_at = self.cluster.now().plus_millis(u64::from(days) * DAY_MILLIS);
        self.ledger.entries.outputs.push(Output {
            mark,
            attempt,
            is_log: N == 1,
            blobs: blobs.to_vec(),
            expires_at,
        });
        blobs
    }

    fn save_cache(&self, attempt: AttemptId, node: NodeId) {
        let key = attempt.to_string();
        let Blob { digest, size } = self.cluster.peer(node).parts().blobs.put(key.as_bytes()).unwrap();
        let now = self.cluster.now();
        let scope = "main".to_owned();
        let entry = CacheEntry {
            scope,
            key,
            version: [7; 32],
            size,
            digest,
            node,
            created_at: now,
            used_at: now,
            trust: None.into(),
        };
        self.cluster.apply(state_machine::PutCache { repo: REPO, entry, max_bytes: 5 * size });
    }

    pub fn review_jobs(&mut self) {
        for (job, _) in self.cluster.state().reviews.iter().filter(|(_, review)| review.is_open()) {
            if self.random.random_bool(0.4) {
                self.count("review");
                let approve = self.random.random_bool(0.5);
                self.ledger.permitted.extend(approve.then_some(job.run));
                self.cluster.apply(state_machine::ReviewJob::new(*job, approve, "ada".to_owned()));
            }
        }
    }

    /// Chooses a run that has finished with all its reruns, and brings it into the state. Counts `event` if it is old.
    async fn choose_finished_run(&mut self, event: &'static str) -> Option<RunId> {
        let runs = self.ledger.undeleted_runs();
        let run = *runs.get(self.random.random_range(0..runs.len().max(1)))?;
        if !self.cluster.state().runs.contains(&run) {
            self.count(event);
            self.any_peer().restore_run(RunKey::Id(run)).await.unwrap();
        }
        let state = self.cluster.state();
        let has_finished = |run: &RunId| state.runs.get(run).is_some_and(|run| run.outcome.is_some());
        state.runs_deleted_with(run).iter().all(has_finished).then_some(run)
    }

    pub async fn rerun(&mut self) -> Result<(), Violation> {
        let Some(of) = self.choose_finished_run("old run rerun").await else { return Ok(()) };
        let id = self.new_run_id();
        self.cluster.apply(state_machine::StartRerun {
            id,
            of,
            scope: None,
            options: domain::RerunOptions::default(),
            sender: "ada".to_owned(),
            is_from_forge: false,
            key: String::new(),
        });
        self.ledger.permitted.insert(id);
        self.enter_run(id, self.ledger.entries.runs[&of])
    }

    pub async fn delete(&mut self) {
        let Some(run) = self.choose_finished_run("old run deleted").await else { return };
        if self.random.random_bool(0.5) {
            self.cluster.apply(state_machine::DeleteRun { run });
            self.ledger.deleted_runs.insert(self.ledger.entries.runs[&run]);
        } else {
            self.cluster.apply(state_machine::DeleteLogs { run, job: None });
            let first = self.ledger.entries.runs[&run];
            let family = self.ledger.entries.runs.iter().filter(|(_, of)| **of == first);
            self.ledger.deleted_logs.extend(family.map(|(id, _)| *id));
        }
    }
}
