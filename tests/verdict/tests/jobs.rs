//! Moves that review, place and run jobs, as people and nodes make them.

use std::sync::Arc;

use domain::{
    AttemptDetails, AttemptId, Influence, InfluenceCause, Job, JobDecision, JobForm, JobId, JobState,
    MountedVolumes, NodeId, Outcome, Pack, RunId, SealedLog, ShellId, ShellProgram, TrustLevel, VolumeScope,
};
use state_machine::{
    AddInfluences, ApproveRun, AttemptReport, CancelRun, DecideJob, DeleteArtifact, EndBackoff,
    EndReservation, EnterJob, FinishAttempt, FreeSlot, KeepAttempt, MountVolumes, PauseRun, Place, Placement,
    PrioritizeRun, Progress, PutArtifact, PutCache, ReleaseJob, Reserve, ResumeRun, ReviewJob, Unplace,
};
use storage::caches::CacheAccess;

use crate::expansion::{is_served, specs};
use crate::model::{Fault, JobResult, Stage, User, Workflow};
use crate::product;
use crate::world::{NODES, REPO, World};

impl World {
    fn open_runs(&self) -> Vec<RunId> {
        self.model.runs.iter().filter(|(_, run)| run.stage == Stage::Open).map(|(id, _)| *id).collect()
    }

    /// Returns false if all runs have ended.
    pub fn advance_job(&mut self) -> bool {
        self.pick(self.open_runs()).is_some_and(|run| self.advance_run(run))
    }

    /// Short runs end before anything else happens.
    pub fn finish_newest_runs(&mut self) {
        self.expand_next();
        for run in self.open_runs().into_iter().rev().take(2) {
            while self.advance_run(run) {}
        }
    }

    fn advance_run(&mut self, run: RunId) -> bool {
        let state = self.state.clone();
        let can_move = |job: &Job| {
            matches!(job.state, JobState::Deciding | JobState::Held | JobState::Queued | JobState::Running)
        };
        let Some((id, job)) = self.pick(state.jobs_of(run).filter(|(_, job)| can_move(job))) else {
            return false;
        };
        self.note_run(&format!("{} is {} in", job.key, job.state.as_str()), run);
        match job.state {
            _ if self.has_bad_luck(70) => self.cancel(run),
            JobState::Queued if self.has_bad_luck(40) => {
                _ = self.apply(Some(User::Admin), PauseRun { run, sender: self.sender(User::Admin) })
            }
            JobState::Queued if !is_served(&job.labels) => self.give_up_on(id),
            JobState::Queued => {
                if self.last_index().is_multiple_of(16) {
                    assert!(!self.apply(Some(User::Robot), PrioritizeRun { run }), "it needs a maintainer");
                    self.apply(Some(User::Admin), PrioritizeRun { run });
                }
                let node = NODES[self.draw(2)];
                self.place(id, node);
            }
            JobState::Deciding => self.decide(id, job),
            JobState::Held => self.release(id, job),
            _ => self.run_to_end(job.attempt_id(id), job),
        }
        true
    }

    pub fn cancel(&mut self, run: RunId) {
        self.model.run_mut(run).is_spoiled = true;
        self.must(CancelRun { run, force: true });
    }

    /// Does what the leader does with a deployment whose definition needs the result of the build.
    fn decide(&mut self, id: JobId, job: &Job) {
        let build = self.state.jobs.get(&JobId { index: 0, ..id }).unwrap();
        let decision = if build.outcome() != Some(Outcome::Succeeded) || self.one_in(6) {
            JobDecision::Skip
        } else if self.has_bad_luck(6) {
            self.note("  it is invalid");
            self.model.set_result(id.run, &job.key, JobResult::Failed);
            JobDecision::Fail { reason: "invalid".to_owned() }
        } else {
            self.deploying.insert(id.run);
            JobDecision::Become { jobs: vec![self.job(&job.key)], specs: specs() }
        };
        self.must(DecideJob { job: id, decision });
    }

    fn release(&mut self, id: JobId, job: &Job) {
        // People look at the branch before they decide.
        if !self.is_calm {
            self.empty_outbox();
        }

        let run = id.run;
        let by = self.developer();
        let sender = self.sender(by);
        let approve = !self.has_bad_luck(8);
        if self.state.paused_runs.contains(&run) {
            self.apply(Some(by), ResumeRun { run });
        } else if let Some(&until) = self.state.backoffs.get(&id) {
            self.set_clock(until.max(self.state.now));
            self.must(EndBackoff { job: id });
        } else if self.state.unapproved.contains(&run) || self.has_bad_luck(4) {
            if self.apply(Some(by), ApproveRun { run, sender }) {
                self.let_tag_start(run);
                self.model.run_mut(run).is_held_tag = false;
            }
        } else if !self.apply(Some(by), ReviewJob::new(id, approve, sender)) {
            // Perhaps nobody may approve it.
            if self.one_in(6) {
                self.cancel(run);
            }
        } else if !approve {
            self.note(format!("  {by:?} has rejected it"));
            if job.environment.is_some() { self.model.reject(run) } else { self.fail(run, job) }
        } else if job.environment.is_some() {
            self.model.approve(id, by);
        }
    }

    pub fn place(&mut self, id: JobId, node: NodeId) {
        let job = self.state.jobs.get(&id).unwrap().clone();
        let attempt = AttemptId { job: id, number: job.attempts + 1 };
        if self.has_bad_luck(20)
            && self.apply(None, Reserve { job: id, node, victims: Vec::new(), out_of_turn: false })
            && self.one_in(2)
        {
            self.must(EndReservation { job: id, node });
        }
        if !self.apply(None, Place { placements: vec![Placement { job: id, number: attempt.number, node }] })
        {
            return;
        }
        self.model.place(attempt, &job.key, node, self.deploying.contains(&id.run));
        if &*job.key == "publish" {
            let needs_success = job.condition == domain::Condition::Success;
            self.model.publish(id.run, needs_success, !self.state.may_be_marked(id));
        }
        if !job.may_fail {
            self.model.set_result(id.run, &job.key, JobResult::Due);
        }
        let fence = self.state.jobs.get(&id).unwrap().fence;
        if self.has_bad_luck(25) {
            return self.must(Unplace { attempt, fence, reason: "no answer".to_owned() });
        }
        self.must(AttemptReport { attempt, fence, node, what: Progress::Started { at: self.state.now } });
        let set = self.state.volumes_for(attempt, node);
        if set.scope != VolumeScope::Job && self.has_bad_luck(2) {
            let volumes = Arc::new(MountedVolumes { set, names: vec!["data".to_owned()] });
            self.must(MountVolumes { attempt, fence, node, volumes });
            self.model.trust.mounts.insert(attempt, (node, set));
            self.model.trust.use_volumes();
        }
    }

    fn run_to_end(&mut self, attempt: AttemptId, job: &Job) {
        if !self.is_calm {
            match self.draw(8) {
                0 => self.open_shell(attempt),
                1 => {
                    let influence = Influence {
                        cause: InfluenceCause::Source("refs/heads/other".into()),
                        level: TrustLevel::Branch,
                    };
                    self.add_influences(attempt, job, vec![influence]);
                    self.model.trust.tainted.insert(attempt);
                }
                2..=4 => self.download(attempt, job),
                _ => {}
            }
            self.model.trust.use_volumes();
            self.save_files(attempt, job);
        }
        let has_volume = self.model.trust.mounts.contains_key(&attempt);
        self.finish(attempt, job);
        self.play_warm_ups();
        if product::verifies_as_main(&self.state, attempt) {
            self.model.check_verified(attempt, has_volume);
        }
    }

    fn save_files(&mut self, attempt: AttemptId, job: &Job) {
        let Job { fence, node, .. } = *job;
        let event = Arc::clone(&self.state.runs.get(&attempt.job.run).unwrap().event);
        let caches = CacheAccess::new(&self.state, REPO, &event, None);
        for entry in caches.restorable(&self.state) {
            self.model.check_restorable(attempt, &entry.key);
        }
        let name = attempt.to_string();
        let blob = self.new_blob();
        if caches.check_save_by(&self.state, attempt).is_ok() {
            self.must(PutCache {
                repo: REPO,
                entry: caches.entry(name.clone(), [1; 32], blob, node),
                max_bytes: 1 << 20,
            });
            self.model.trust.caches.insert(name.clone(), self.model.trust.tainted.contains(&attempt));
        }
        let pack = Box::new(Pack { manifest: blob, data: self.new_blob(), files: 1, bytes: 1 });
        let retention_days = self.one_in(3).then_some(1);
        self.must(PutArtifact {
            attempt,
            fence,
            node,
            name: name.as_str().into(),
            upload: 1,
            pack,
            overwrite: false,
            retention_days,
            quota: None,
        });
        if self.one_in(15) {
            self.must(DeleteArtifact { attempt, fence, node, name: name.into() });
        }
    }

    fn open_shell(&mut self, attempt: AttemptId) {
        let by = if self.one_in(4) { User::Admin } else { self.developer() };
        let id = ShellId(self.new_id());
        if self.apply(Some(by), EnterJob { id, attempt, program: ShellProgram::default() }) {
            self.model.trust.tainted.insert(attempt);
            self.model.run_mut(attempt.job.run).involved.insert(by);
            if self.model.settings.forbids_shells {
                self.model.report(Fault::ForbiddenShell, self.model.describe(attempt.job.run));
            }
        }
    }

    fn download(&mut self, attempt: AttemptId, job: &Job) {
        let state = self.state.clone();
        let event_of = |attempt: &AttemptId| &state.runs.get(&attempt.job.run).unwrap().event;
        let writers = state.artifacts.iter().map(|((writer, _), _)| *writer);
        let Some(writer) =
            self.pick(writers.filter(|writer| event_of(&attempt).may_read_run(event_of(writer))))
        else {
            return;
        };
        self.note_run(&format!("  it downloads from job {} of", writer.job.index), writer.job.run);
        self.add_influences(attempt, job, state.influences_of_artifact(attempt.job.run, writer));
        self.model.trust.hand_over(writer, attempt);
    }

    fn add_influences(&mut self, attempt: AttemptId, job: &Job, influences: Vec<Influence>) {
        let command = AddInfluences { attempt, fence: job.fence, node: job.node, influences };
        if let Some(command) = command.only_new(&self.state) {
            self.must(command);
        }
    }

    pub fn fail(&mut self, run: RunId, job: &Job) {
        self.model.set_result(
            run,
            &job.key,
            if job.may_fail { JobResult::Passed } else { JobResult::Failed },
        );
    }

    fn finish(&mut self, attempt: AttemptId, job: &Job) {
        let Job { fence, node, .. } = *job;
        let run = attempt.job.run;
        // A filter can hide only a failure that is the sole one, so this workflow fails more often.
        let is_filtered = self.model.runs[&run].start.work.workflow == Workflow::Filtered;
        let outcome = if job.cancel_requested {
            Outcome::Cancelled
        } else if self.has_bad_luck(5) || is_filtered && self.one_in(3) {
            if !job.retry.failed || !self.retried.insert(attempt.job) {
                self.fail(run, job);
            }
            Outcome::Failed
        } else {
            self.model.set_result(run, &job.key, JobResult::Passed);
            if &*job.key == "build" && self.state.jobs_of(run).all(|(_, job)| job.form != JobForm::Undecided)
            {
                self.deploying.insert(run);
            }
            if &*job.key == "deploy" && !self.model.runs[&run].is_rebuild {
                self.model.ship(run, product::build_of(&self.state, run));
            }
            Outcome::Succeeded
        };
        self.note(format!("  it ends as {outcome:?}"));
        if outcome == Outcome::Failed && self.state.rerun_options(run).debug_seconds.is_some() {
            self.must(KeepAttempt { attempt, fence, node });
            self.must(ReleaseJob { job: attempt.job });
        }
        let mut what = Progress::finished(outcome, "");
        if let Progress::Finished { details, .. } = &mut what {
            // The builder's id is taken, so the miss causes only a warm-up.
            let reuse = domain::Reuse::Miss { why: String::new(), builder: Some(run) };
            let setup = Some(domain::SetupReport { lost_millis: 0.into(), steps: 1, millis: 1, reuse });
            **details = Some(Arc::new(AttemptDetails { setup, ..AttemptDetails::default() }));
        }
        let report = AttemptReport { attempt, fence, node, what };
        if self.has_bad_luck(10) {
            self.must(FreeSlot { attempt, fence, node });
            self.must(report);
        } else {
            let log = Some(SealedLog { blob: self.new_blob(), frame_bytes: 1 });
            self.must(FinishAttempt {
                report: report.into(),
                log,
                copies: Vec::new(),
                warning: String::new(),
            });
        }
    }
}
