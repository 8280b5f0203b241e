//! Which tests are known to be flaky, and which jobs get a retry for them (docs/adr/0087).

use domain::{
    AttemptId, Capability, Flake, Job, JobForm, JobId, Outcome, RepoId, RunId, RunPurpose, TestFingerprint,
    TrustLevel,
};

use crate::ClusterState;
use crate::options::RETRY_FLAKY;
use crate::test_outcomes::hash_text;

impl ClusterState {
    /// Returns whether an attempt's results say something about the repository's own tests. Otherwise an outsider
    /// could make a test look flaky, and so hide its failures.
    #[must_use]
    pub fn is_test_evidence(&self, id: AttemptId) -> bool {
        self.purpose(id.job.run) == RunPurpose::Build
            && self.attempt_trust(id).is_some_and(|level| level >= TrustLevel::Branch)
            && !self.was_entered(id)
            && !self.reused.contains(&id.job)
    }

    /// Returns the record that a test's failure in this attempt gets if it turns out to be a flake.
    #[must_use]
    pub fn flake_record(&self, id: AttemptId, test: TestFingerprint) -> Option<Flake> {
        let run = self.runs.get(&id.job.run)?;
        let job = self.jobs.get(&id.job)?;
        let attempt = self.attempts.get(&id)?;
        let branch = match run.event.pull_request() {
            Some(request) => request.branch.as_str(),
            None => run.event.git_ref.trim_start_matches("refs/heads/"),
        };
        Some(Flake {
            test,
            job: hash_text(&format!("{}\0{}", run.path, job.key)),
            commit: hash_text(&run.event.commit),
            branch: (run.event.trust() != TrustLevel::ProtectedRef).then(|| hash_text(branch)),
            // A finished attempt keeps its date when time is set back.
            at: if attempt.outcome.is_some() { attempt.finished_at.min(self.now) } else { self.now },
        })
    }

    /// Returns the recorded flakes of a test, with any message and in any job. Oldest first.
    #[must_use]
    pub fn flakes_of(&self, repo: RepoId, test: TestFingerprint) -> &[Flake] {
        self.flaky_tests.get(&(repo, test.name)).map_or(&[][..], |flakes| &flakes[..])
    }

    /// Returns whether a job whose present attempt has failed gets its one retry for flaky tests.
    #[must_use]
    pub fn is_due_flaky_retry(&self, id: JobId, job: &Job) -> bool {
        self.qualifies_for_flaky_retry(id, job) && self.may_repeat_failure(id, job)
    }

    /// Returns whether a failed job lacks that retry only because of its mark, or of `x-troupe.retry`.
    #[must_use]
    pub fn is_flaky_retry_unsafe(&self, id: JobId, job: &Job) -> bool {
        job.outcome() == Some(Outcome::Failed)
            && self.qualifies_for_flaky_retry(id, job)
            && !self.may_repeat_failure(id, job)
    }

    /// Returns whether jobs of a run have failed, and all of them only in tests that are known to be flaky.
    #[must_use]
    pub fn has_failed_only_by_flakes(&self, run: RunId) -> bool {
        let Some(repo) = self.repo_of(run) else { return false };
        let has_failed = |job: &Job| {
            job.result().is_some_and(Outcome::is_failure) && !matches!(job.form, JobForm::Group { .. })
        };
        let mut failed = self.jobs_of(run).filter(|(_, job)| has_failed(job)).peekable();

        failed.peek().is_some()
            && failed.all(|(id, job)| self.has_only_known_flakes(repo, job.attempt_id(id)))
    }

    fn may_repeat_failure(&self, id: JobId, job: &Job) -> bool {
        if !self.release.has(Capability::Marks) {
            return self.seems_safe_to_run_twice(id);
        }
        job.retry.lost && !self.is_marked(id)
    }

    fn qualifies_for_flaky_retry(&self, id: JobId, job: &Job) -> bool {
        let is_chosen = |repo: &RepoId| self.repos.get(repo).is_some_and(|repo| RETRY_FLAKY.get(repo));
        let Some(repo) = self.repo_of(id.run).filter(is_chosen) else { return false };
        job.failures == 0
            && job.losses + 1 < job.retry.attempts
            && !self.purpose(id.run).is_side_run()
            // Whoever starts a debug run wants to see the failure.
            && self.rerun_options(id.run).debug_seconds.is_none()
            && self.has_only_known_flakes(repo, job.attempt_id(id))
    }

    fn has_only_known_flakes(&self, repo: RepoId, id: AttemptId) -> bool {
        let Some(summary) = self.attempts.get(&id).and_then(domain::Attempt::test_summary) else {
            return false;
        };
        let Some(tests) = summary.fingerprints.as_deref() else { return false };
        let is_known = |failure: Flake| {
            self.flakes_of(repo, failure.test)
                .iter()
                .any(|known| known.explains(&failure) && !known.is_of_same_change(&failure))
        };
        tests.are_only_cause
            && tests.near_change.as_ref().is_none_or(Vec::is_empty)
            && summary.failed > 0
            && tests.failed.len() == summary.failed as usize
            && tests.failed.iter().all(|test| self.flake_record(id, *test).is_some_and(is_known))
    }

    /// Returns whether any job of the run was retried for flaky tests.
    #[must_use]
    pub fn has_flaky_retry(&self, run: RunId) -> bool {
        self.jobs_of(run).any(|(id, job)| self.flaky_attempt(id, job).is_some())
    }

    /// Returns the number of the attempt after which a job was retried for flaky tests.
    #[must_use]
    pub fn flaky_attempt(&self, id: JobId, job: &Job) -> Option<u16> {
        // Nothing else retries a failed job whose workflow does not ask for that.
        if job.failures == 0 || job.retry.failed {
            return None;
        }
        let (first, attempt) = self
            .attempts_of(id)
            .find(|(_, attempt)| matches!(attempt.outcome, Some(Outcome::Failed | Outcome::TimedOut)))?;
        (attempt.outcome == Some(Outcome::Failed)).then_some(first.number)
    }
}
