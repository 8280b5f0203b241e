//! Applies the commands of many days to a state, as the actors of a cluster would propose them.

use std::collections::HashMap;
use std::fs;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_state::{ClusterState, Retention, test_fingerprint};
use domain::limits::DAY_MILLIS;
use domain::settings::MEMORY_SECONDS;
use domain::{
    AttemptDetails, AttemptId, CopyLocation, Coverage, DeliveryId, Event, EventKind, ExpansionSummary,
    FailureExcerpt, Fence, JobDecision, JobId, JobSpec, JobState, LogIndex, Material, MaterialKind,
    Materials, MoveFinding, NewRun, NodeId, Outcome, Phase, Reply, RepoId, ResourceUse, Resources, RunId,
    SkipCause, SkippedWorkflow, StepResult, TestFingerprints, TestSummary, Timestamp, Triggers,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use replication::SegmentBuilder;
use state_machine::{
    AcceptDelivery, Apply, AssignExpansion, AttemptReport, Command, DecideJob, Entry, ExpandDelivery,
    MoveRefs, Place, Placement, Progress, SealLogs,
};
use storage::blobs::Blobs;

use crate::changes::{Changes, Target};
use crate::logs::Logs;
use crate::projects::{Payloads, Project};

/// How often the retention of the leader gets its turn.
const UPKEEP_MILLIS: u64 = DAY_MILLIS / 24;
const FAILING_JOBS: f64 = 0.02;
/// The share of runs in which every job fails, as after a syntax error.
const BROKEN_RUNS: f64 = 0.01;
/// The share of successful jobs in which the test runner has retried a test.
const FLAKY_JOBS: f64 = 0.02;
const TESTS: u32 = 2000;
/// The share of events for which a filter skips one workflow.
const FILTERED_EVENTS: f64 = 0.2;

/// A cluster state that grows by simulated pushes and pull requests.
pub struct Past {
    state: ClusterState,
    index: LogIndex,
    node: NodeId,
    /// The time at which the past ends.
    today: Timestamp,
    memory_millis: u64,
    millis_per_job: u64,
    finished_jobs: u64,
    last_run: RunId,
    /// The runs of a project's first event for each kind of ref. Events that will not stay in memory repeat them, which
    /// saves most of the time.
    known_runs: HashMap<(usize, Discriminant<Target>), Vec<NewRun>>,
    random: StdRng,
    logs: Logs,
    blobs: Blobs,
}

impl Past {
    pub fn new(state: ClusterState, index: LogIndex, logs: Logs, blobs: Blobs) -> Result<Self> {
        Ok(Self {
            node: *state.nodes.first().context("the backup has no node")?.0,
            today: state.now,
            memory_millis: state
                .agreed_setting(&MEMORY_SECONDS)
                .context("the cluster has agreed on no settings")?
                * 1000,
            millis_per_job: 0,
            finished_jobs: 0,
            last_run: RunId(0),
            known_runs: HashMap::new(),
            random: StdRng::seed_from_u64(1),
            state,
            index,
            logs,
            blobs,
        })
    }

    pub fn finish(self) -> (ClusterState, LogIndex) {
        (self.state, self.index)
    }

    /// Simulates changes to the projects until `jobs` jobs have finished, one after the other and `daily` each day.
    pub fn simulate(
        &mut self,
        projects: &[Project],
        payloads: &Payloads,
        jobs: u64,
        daily: u64,
    ) -> Result<()> {
        self.millis_per_job = DAY_MILLIS / daily;
        // Begin early enough, although the last event may have more jobs than are left.
        self.state.now = Timestamp(self.today.0 - (jobs + 500) * self.millis_per_job);

        // The second project has half as many events as the first, the third a third.
        let weighted_projects = Vec::from_iter(
            (0..projects.len()).flat_map(|index| std::iter::repeat_n(index, 120 / (index + 1))),
        );
        let mut changes = vec![Changes::default(); projects.len()];

        let began = Instant::now();
        let mut upkeep_at = self.state.now;
        let mut reported = 0;
        while self.finished_jobs < jobs {
            let index = weighted_projects[self.random.random_range(0..weighted_projects.len())];
            self.simulate_change(index, &projects[index], &mut changes[index], payloads)?;

            if self.state.now >= upkeep_at {
                self.apply_retention()?;
                upkeep_at = self.state.now.plus_millis(UPKEEP_MILLIS);
            }
            if self.finished_jobs >= reported + jobs / 10 {
                reported = self.finished_jobs;
                eprintln!("{reported} jobs after {:.0?}", began.elapsed());
            }
        }

        self.apply_retention()?;
        self.print_counts();
        Ok(())
    }

    /// Draws a project's next change, delivers its events, and executes their runs.
    fn simulate_change(
        &mut self,
        project_index: usize,
        project: &Project,
        changes: &mut Changes,
        payloads: &Payloads,
    ) -> Result<()> {
        let found = self.state.repos.iter().find(|(_, repo)| repo.name.to_string() == project.name);
        let repo = *found.context("a repository is missing")?.0;
        let change = changes.draw(&mut self.random);

        let mut ref_ends = Vec::new();
        for target in change.targets {
            let event = payloads.event(project.default_branch(), target, &change.commit, &mut self.random)?;
            let git_ref = event.git_ref.clone();

            let key = (project_index, discriminant(&target));
            let mut runs = match self.known_runs.get(&key) {
                Some(runs) if !self.is_recent() => runs.clone(),
                _ => project.expand(&event),
            };
            self.known_runs.entry(key).or_insert_with(|| runs.clone());
            target.choose_environments(&mut runs);

            let is_first_push = target == Target::DefaultBranch && !self.state.triggers.contains(&repo);
            let triggers = is_first_push.then(|| project.triggers());
            for run in self.deliver(repo, event, runs, triggers)? {
                self.execute(run)?;
            }

            if change.ends_refs {
                let end = self.state.end_of_ref(repo, &git_ref, &change.commit);
                ref_ends.push(end.context("a ref has no history")?);
            }
        }

        if change.ends_refs {
            self.apply(MoveRefs { repo, moves: ref_ends, deliveries: Vec::new() })?;
        }
        Ok(())
    }

    fn print_counts(&self) {
        let state = &self.state;
        let failed = state.runs.iter().filter(|(_, run)| run.jobs == 0).count();
        eprintln!(
            "in memory: {} runs ({failed} without jobs), {} jobs, {} blobs; {} old runs in {} segments",
            state.runs.len(),
            state.jobs.len(),
            state.copies.len(),
            state.count_archived_runs(),
            state.history.len()
        );
        eprintln!(
            "beyond their runs: {} refs, {} commits, {} results of refs, {} flaky tests, {} unsent statuses",
            state.ref_histories.len(),
            state.commits.len(),
            state.latest_results.len(),
            state.flaky_tests.len(),
            state.commit_outbox.len()
        );
    }

    /// Returns whether what happens now may still be in memory at the end.
    fn is_recent(&self) -> bool {
        self.today.millis_since(self.state.now) < self.memory_millis + 2 * DAY_MILLIS
    }

    fn apply(&mut self, command: impl Into<Command>) -> Result<Fence> {
        let entry = Entry::new(self.state.now, command.into());
        self.index += 1;
        match self.state.apply(self.index, &entry).0 {
            Reply::Refused(refusal) => bail!("a command was refused: {refusal}"),
            Reply::Placed { placed: 0, refused } => bail!("a job was not placed: {refused:?}"),
            _ => Ok(Fence(self.index)),
        }
    }

    fn deliver(
        &mut self,
        repo: RepoId,
        mut event: Event,
        mut runs: Vec<NewRun>,
        triggers: Option<Triggers>,
    ) -> Result<Vec<RunId>> {
        let id = DeliveryId::from_parts(self.state.now, self.random.random());
        let verified = event.verified.take();
        let commit = event.commit.clone();
        let git_ref = event.git_ref.clone();
        if event.kind == EventKind::Push {
            self.state.head_of(repo, &git_ref).unwrap_or_default().clone_into(&mut event.before);
            *event.ref_move = event.before.is_empty().then(Arc::default);
        }

        let mut summary = ExpansionSummary::new(Coverage::Complete);
        if self.random.random_bool(FILTERED_EVENTS) {
            summary
                .skipped
                .extend(runs.pop().map(|run| SkippedWorkflow::new(&run.path, &run.name, SkipCause::Paths)));
        }

        let key = format!("github:{id}");
        let digest = self.random.random();
        self.apply(AcceptDelivery { id, repo, key, digest, event, only_path: String::new() })?;
        let fence = self.apply(AssignExpansion { delivery: id, node: self.node })?;

        for run in &mut runs {
            self.last_run = RunId::from_parts(self.state.now, self.random.random()).after(self.last_run);
            run.id = self.last_run;
        }
        let ids = runs.iter().map(|run| run.id).collect();
        self.apply(ExpandDelivery {
            delivery: id,
            fence,
            commit,
            git_ref,
            payload: String::new(),
            runs,
            summary: Some(Arc::new(summary)).into(),
            reason: String::new(),
            triggers,
            finding: MoveFinding::Filtered.into(),
            numbers_from: None,
            merge: None.into(),
            verified: verified.into(),
        })?;
        Ok(ids)
    }

    /// Runs a run's jobs to their end. Skips the jobs that depend on the outputs of others.
    fn execute(&mut self, run: RunId) -> Result<()> {
        let failing = if self.random.random_bool(BROKEN_RUNS) { 1.0 } else { FAILING_JOBS };
        loop {
            let is_ready = |state| matches!(state, JobState::Queued | JobState::Deciding);
            let next =
                self.state.jobs_of(run).find(|(_, job)| is_ready(job.state)).map(|(id, job)| (id, job.state));
            match next {
                Some((job, JobState::Queued)) => self.run_attempt(job, failing)?,
                Some((job, _)) => drop(self.apply(DecideJob { job, decision: JobDecision::Skip })?),
                None => break,
            }
        }

        let open = self.state.jobs_of(run).find(|(_, job)| job.outcome().is_none());
        ensure!(open.is_none(), "a job does not end: {open:?}");
        Ok(())
    }

    /// Places a job and reports its attempt. `failing` is the chance that it fails.
    fn run_attempt(&mut self, job: JobId, failing: f64) -> Result<()> {
        let attempt = AttemptId { job, number: 1 };
        let node = self.node;
        let began = self.state.now;
        self.apply(Place { placements: vec![Placement { job, number: 1, node }] })?;
        let fence = self.state.jobs.get(&job).context("a job is missing")?.fence;

        let report = |what| Command::Report(AttemptReport { attempt, fence, node, what });
        self.apply(report(Progress::Started { at: began }))?;

        self.state.now = began.plus_millis(self.millis_per_job);
        let outcome = if self.random.random_bool(failing) { Outcome::Failed } else { Outcome::Succeeded };
        let steps = self.steps(job, began, outcome)?;
        let (log, log_bytes) = self.logs.seal(attempt, &steps, self.is_recent())?;
        let tests = self.tests(outcome);
        let failed = tests.as_ref().filter(|tests| tests.failed > 0);
        let failure = failed.map(|tests| Box::new(self.excerpt(&tests.first_failed))).into();
        let details = Some(Arc::new(AttemptDetails { tests, failure, ..self.details(job.run) })).into();

        self.apply(report(Progress::Finished {
            outcome,
            reason: String::new(),
            steps,
            artifacts: Vec::new(),
            log_bytes,
            outputs: Vec::new(),
            annotations: Vec::new(),
            details,
        }))?;

        self.apply(SealLogs { node, logs: vec![(attempt, Some(log))] })?;
        self.finished_jobs += 1;
        Ok(())
    }

    fn steps(&self, job: JobId, began: Timestamp, outcome: Outcome) -> Result<Vec<StepResult>> {
        let specs = self.state.job_spec::<JobSpec>(job)?.context("a job has no steps")?.steps;
        let count = specs.len() as u64;
        let millis = self.millis_per_job / specs.len().max(1) as u64;
        let result = |(number, spec): (u64, domain::StepSpec)| {
            let outcome = if number + 1 == count { outcome } else { Outcome::Succeeded };
            StepResult {
                exit_code: Some((outcome == Outcome::Failed).into()),
                signal: None,
                name: spec.name.chars().take(80).collect(),
                outcome: Some(outcome),
                started_at: began.plus_millis(number * millis),
                finished_at: began.plus_millis((number + 1) * millis),
            }
        };
        Ok((0..).zip(specs).map(result).collect())
    }

    /// Only the jobs with a failed or flaky test report their tests.
    fn tests(&mut self, outcome: Outcome) -> Option<TestSummary> {
        let has_failed = outcome == Outcome::Failed;
        if !has_failed && !self.random.random_bool(FLAKY_JOBS) {
            return None;
        }

        let name = format!("test_{}", self.random.random_range(0..TESTS));
        let mut fingerprints = TestFingerprints { are_only_cause: has_failed, ..TestFingerprints::default() };
        let list = if has_failed { &mut fingerprints.failed } else { &mut fingerprints.flaky };
        list.push(test_fingerprint(&name, Some("timed out")));
        Some(TestSummary {
            is_from_reports: true,
            passed: TESTS - 1,
            failed: has_failed.into(),
            skipped: 0,
            flaky: (!has_failed).into(),
            first_failed: if has_failed { name } else { String::new() },
            fingerprints: Some(Box::new(fingerprints)).into(),
            ..TestSummary::default()
        })
    }

    fn excerpt(&mut self, test: &str) -> FailureExcerpt {
        let error = format!("timed out waiting for port {}", self.random.random_range(1024..10_000));
        FailureExcerpt { text: format!("{}\n{error}\n{test}\n", self.logs.end_of_last()), error }
    }

    fn details(&mut self, run: RunId) -> AttemptDetails {
        let material = |kind, name: &str, digest: &str| Material {
            kind,
            name: name.to_owned(),
            digest: digest.to_owned(),
            resolved: format!("http://127.0.0.1:1/{name}"),
        };
        let commit = self.state.runs.get(&run).map_or("", |run| &run.event.commit);
        let materials = Materials::new(vec![
            material(MaterialKind::Source, "source", commit),
            material(MaterialKind::Image, "troupe/runner:local", &"6".repeat(64)),
            material(MaterialKind::Action, "actions/setup@v5", &"5".repeat(40)),
        ]);

        let mut below = |limit| self.random.random_range(0..limit);
        let phases = [Phase::Preparation, Phase::Image, Phase::Container, Phase::Steps, Phase::Results];
        let phases = phases.map(|phase| (phase, below(5000))).into();
        let samples = (0..ResourceUse::MAX_SAMPLES)
            .map(|_| Resources { cpu_millis: below(2000), memory_mib: below(2000) });
        let used = ResourceUse {
            samples: samples.collect(),
            millis: self.millis_per_job,
            processor_millis: self.millis_per_job / 2,
            limits: Resources { cpu_millis: 2000, memory_mib: 4096 },
        };

        AttemptDetails {
            phases,
            materials,
            resources: Some(Box::new(used)).into(),
            ..AttemptDetails::default()
        }
    }

    fn apply_retention(&mut self) -> Result<()> {
        for day in self.state.runs_to_archive(self.state.now, self.memory_millis) {
            let mut builder = SegmentBuilder::default();
            for runs in day {
                let group = self.state.run_group(&runs);
                let read =
                    |(_, blob): (_, domain::Blob)| Ok((blob, fs::read(self.blobs.path(&blob.digest))?));
                let contents = group.blobs().into_iter().map(read).collect::<Result<_>>()?;
                builder.add(group, &contents)?;
                if builder.is_full() {
                    self.archive(std::mem::take(&mut builder))?;
                }
            }
            self.archive(builder)?;
        }

        let expired = state_machine::expired_history(
            &self.state,
            Retention::default().agreed_in(&self.state),
            self.state.now,
        );
        let segments =
            expired.outputs.iter().filter_map(|(id, kind)| self.state.history.get(id)?.outputs.get(kind));
        for bundle in segments.filter_map(|output| output.bundle) {
            fs::remove_file(self.blobs.path(&bundle.digest))?;
        }
        self.apply(expired).map(drop)
    }

    fn archive(&mut self, builder: SegmentBuilder) -> Result<()> {
        if let Some(mut files) = builder.store(&self.blobs)? {
            files.command.copies =
                files.blobs.iter().map(|blob| (blob.digest, CopyLocation::Node(self.node))).collect();
            self.apply(files.command)?;
        }
        Ok(())
    }
}
