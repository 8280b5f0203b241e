//! Moves that review, place and run jobs, as people and nodes make them.

use std::sync::Arc;

use domain::{
    AttemptDetails, AttemptId, Blob, Influence, InfluenceCause, Job, JobId, JobState, MountedVolumes,
    Outcome, Pack, Sender, ShellId, ShellProgram, SpecBytes, Timestamp, TrustLevel, Verdict, VolumeScope,
};
use state_machine::{
    AddInfluences, ApproveRun, AttemptReport, CancelRun, DecideJob, EnterJob, MountVolumes, PauseRun, Place,
    Placement, Progress, PutArtifact, PutCache, ResumeRun, ReviewJob,
};
use storage::caches::CacheAccess;

use crate::model::{MAIN, Violation};
use crate::world::{ADMIN, NODES, REPO, World};

impl World {
    pub fn advance_job(&mut self) -> Result<(), Violation> {
        let state = self.state.clone();
        self.model
            .mounts
            .retain(|attempt, _| state.jobs.get(&attempt.job).is_some_and(|job| job.outcome().is_none()));
        let can_move = |job: &Job| {
            matches!(job.state, JobState::Deciding | JobState::Held | JobState::Queued | JobState::Running)
        };
        let Some((&id, job)) = self.pick(state.jobs.iter().filter(|(_, job)| can_move(job))) else {
            return self.start_run();
        };
        match (job.state, self.draw(60)) {
            (_, 0) => _ = self.apply(Some(ADMIN), CancelRun { run: id.run, force: true }),
            (JobState::Queued, 1) => {
                _ = self.apply(Some(ADMIN), PauseRun { run: id.run, sender: "somebody".to_owned() })
            }
            (JobState::Deciding, _) => self.decide(id, job),
            (JobState::Held, _) => self.release(id)?,
            (JobState::Queued, _) => self.place(id, job)?,
            _ => self.run_to_end(job.attempt_id(id), job)?,
        }
        self.send_statuses()
    }

    /// Does what the leader does with a job whose definition needs the results of others.
    fn decide(&mut self, id: JobId, job: &Job) {
        let is_due = job.needs.iter().all(|index| {
            self.state.jobs.get(&JobId { run: id.run, index: *index }).unwrap().outcome()
                == Some(Outcome::Succeeded)
        });
        let verdict = match self.draw(6) {
            _ if !is_due => Verdict::Skip,
            0 => Verdict::Skip,
            1 => {
                self.model.runs.get_mut(&id.run).unwrap().results.insert(job.key.to_string(), false);
                Verdict::Fail { reason: "invalid".to_owned() }
            }
            _ => Verdict::Become {
                jobs: vec![self.job(&job.key, &[])],
                specs: vec![SpecBytes(Arc::from([1]))],
            },
        };
        self.must(DecideJob { job: id, verdict });
    }

    fn release(&mut self, job: JobId) -> Result<(), Violation> {
        let by = self.developer();
        let sender = Sender::Token(by).to_string();
        let approve = !self.one_in(8);
        if self.state.paused_runs.contains(&job.run) {
            self.apply(Some(by), ResumeRun { run: job.run });
        } else if self.state.unapproved.contains(&job.run) || self.one_in(3) {
            self.apply(Some(by), ApproveRun { run: job.run, sender });
        } else if self.apply(Some(by), ReviewJob { job, approve, sender }) && approve {
            self.model.approve(job, by)?;
        }
        Ok(())
    }

    fn place(&mut self, id: JobId, job: &Job) -> Result<(), Violation> {
        let node = NODES[self.draw(2)];
        let attempt = AttemptId { job: id, number: job.attempts + 1 };
        if self.apply(None, Place { placements: vec![Placement { job: id, number: attempt.number, node }] }) {
            self.model.place(attempt, node, job.environment.is_some())?;
            let fence = self.state.jobs.get(&id).unwrap().fence;
            self.must(AttemptReport { attempt, fence, node, what: Progress::Started { at: Timestamp(1) } });
            let set = self.state.volumes_for(attempt, node);
            if set.scope != VolumeScope::Job && self.one_in(2) {
                let volumes = Arc::new(MountedVolumes { set, names: vec!["data".to_owned()] });
                self.must(MountVolumes { attempt, fence, node, volumes });
                self.model.mounts.insert(attempt, (node, set));
                self.model.use_volumes();
            }
        }
        Ok(())
    }

    fn run_to_end(&mut self, attempt: AttemptId, job: &Job) -> Result<(), Violation> {
        let event = Arc::clone(&self.state.runs.get(&attempt.job.run).unwrap().event);
        let caches = CacheAccess::new(&self.state, REPO, &event, None);
        for entry in caches.restorable(&self.state) {
            self.model.check_restorable(attempt, &entry.key)?;
        }
        match self.draw(8) {
            0 => self.open_shell(attempt)?,
            1 => {
                let influence = Influence {
                    cause: InfluenceCause::Source("refs/heads/other".into()),
                    level: TrustLevel::Branch,
                };
                self.add_influences(attempt, job, vec![influence]);
                self.model.tainted.insert(attempt);
            }
            2..=4 => self.download(attempt, job),
            _ => {}
        }
        self.model.use_volumes();
        let name = attempt.to_string();
        let mut blob = Blob { digest: [0; 32], size: 1 };
        blob.digest[..16].copy_from_slice(&self.new_id().to_be_bytes());
        if caches.check_save_by(&self.state, attempt).is_ok() {
            self.must(PutCache {
                repo: REPO,
                entry: caches.entry(name.clone(), [1; 32], blob, job.node),
                max_bytes: 1 << 20,
            });
            self.model.caches.insert(name.clone(), self.model.tainted.contains(&attempt));
        }
        let pack = Box::new(Pack { manifest: blob, data: blob, files: 1, bytes: 1 });
        let (fence, node) = (job.fence, job.node);
        self.must(PutArtifact {
            attempt,
            fence,
            node,
            name: name.into(),
            upload: 1,
            pack,
            overwrite: false,
            retention_days: None,
            quota: None,
        });
        self.finish(attempt, job)?;
        let verifies =
            event.ref_and_commit().0 == MAIN && provenance::describe::doubt(&self.state, attempt).is_none();
        let checked = if verifies { self.model.check_verified(attempt) } else { Ok(()) };
        self.model.mounts.remove(&attempt);
        checked
    }

    fn open_shell(&mut self, attempt: AttemptId) -> Result<(), Violation> {
        let by = if self.one_in(4) { ADMIN } else { self.developer() };
        let id = ShellId(self.new_id());
        if self.apply(Some(by), EnterJob { id, attempt, program: ShellProgram::default() }) {
            self.model.tainted.insert(attempt);
            self.model.runs.get_mut(&attempt.job.run).unwrap().shells.insert(by);
            if self.model.forbids_shells {
                return Err(Violation::ForbiddenShell(attempt));
            }
        }
        Ok(())
    }

    fn download(&mut self, attempt: AttemptId, job: &Job) {
        let state = self.state.clone();
        let Some(writer) = self.pick(state.artifacts.iter().map(|((writer, _), _)| *writer)) else { return };
        self.add_influences(attempt, job, state.influences_of_artifact(attempt.job.run, writer));
        self.model.hand_over(writer, attempt);
    }

    fn add_influences(&mut self, attempt: AttemptId, job: &Job, influences: Vec<Influence>) {
        let command = AddInfluences { attempt, fence: job.fence, node: job.node, influences };
        if let Some(command) = command.only_new(&self.state) {
            self.must(command);
        }
    }

    fn finish(&mut self, attempt: AttemptId, job: &Job) -> Result<(), Violation> {
        let outcome = if job.cancel_requested {
            Outcome::Cancelled
        } else if self.one_in(4) {
            Outcome::Failed
        } else {
            Outcome::Succeeded
        };
        let mut what = Progress::finished(outcome, "");
        if let Progress::Finished { details, .. } = &mut what {
            **details = Some(Arc::new(AttemptDetails::default()));
        }
        self.must(AttemptReport { attempt, fence: job.fence, node: job.node, what });
        if outcome != Outcome::Cancelled {
            let results = &mut self.model.runs.get_mut(&attempt.job.run).unwrap().results;
            results.insert(job.key.to_string(), outcome == Outcome::Succeeded);
        }
        self.send_statuses()
    }
}
