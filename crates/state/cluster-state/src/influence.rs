//! Finds the influences on an attempt, and how far it is still trusted (docs/adr/0061).
//!
//! Caches, statements, stable URLs, identity tokens and reviews all ask here.

use domain::replay::OldRule;
use domain::{AttemptId, Influence, InfluenceCause, JobId, Outcome, RunId, TrustLevel};

use crate::{ClusterState, JobView};

impl JobView {
    #[must_use]
    pub fn influences_on(&self, attempt: AttemptId) -> &[Influence] {
        self.influences().get(&attempt).map_or(&[], |all| all)
    }

    /// Returns whether an influence counts for the identity, caches and volumes of a run's jobs. Every influence counts
    /// for their artifacts.
    fn is_restricted_by(&self, run: RunId, influence: &Influence) -> bool {
        let repo = self.runs().get(&run).and_then(|run| run.repo).filter(|repo| self.repos().contains(repo));
        !influence.is_named_ref()
            || repo.is_none_or(|repo| !self.repo_follows(repo, OldRule::TrustedNamedRefs))
    }

    pub fn restricting_influences(&self, attempt: AttemptId) -> impl Iterator<Item = &Influence> {
        self.influences_on(attempt).iter().filter(move |one| self.is_restricted_by(attempt.job.run, one))
    }

    /// Returns the lowest level among the attempt's run and all that has reached the attempt.
    #[must_use]
    pub fn attempt_trust(&self, attempt: AttemptId) -> Option<TrustLevel> {
        let of_run = self.runs().get(&attempt.job.run)?.event.trust();
        Some(self.influences_on(attempt).iter().map(|one| one.level).fold(of_run, Ord::min))
    }

    /// Returns why the attempt may leave nothing that later runs take by themselves, such as caches.
    #[must_use]
    pub fn foreign_influence(&self, attempt: AttemptId) -> Option<&Influence> {
        let event = &self.runs().get(&attempt.job.run)?.event;
        self.restricting_influences(attempt).find(|one| one.is_foreign_to(event))
    }

    /// Returns whether later attempts may take what this one leaves on its node.
    #[must_use]
    pub fn is_untouched(&self, attempt: AttemptId) -> bool {
        !self.was_entered(attempt) && self.foreign_influence(attempt).is_none()
    }

    /// Returns what reaches a job of the run `reader` with an artifact that the attempt `writer` has uploaded.
    #[must_use]
    pub fn influences_of_artifact(&self, reader: RunId, writer: AttemptId) -> Vec<Influence> {
        let mut all = self.influences_on(writer).to_vec();
        let Some((own, other)) = self.runs().get(&reader).zip(self.runs().get(&writer.job.run)) else {
            return all;
        };
        let own = &own.event;
        let other = &other.event;
        let level = other.trust();
        let (own_ref, own_commit) = own.ref_and_commit();
        let (other_ref, other_commit) = other.ref_and_commit();
        // Such a run has the ref of the default branch, and the level of a merged pull request.
        let holds_files_of_branch = other.follows_unprotected_branch() && !own.follows_unprotected_branch();
        if other.is_trial() && !own.is_trial() {
            all.push(Influence { cause: InfluenceCause::Trial, level });
        } else if level < own.trust()
            || holds_files_of_branch
            || own_ref != other_ref && own_commit != other_commit
        {
            all.push(Influence { cause: InfluenceCause::OtherRun(other_ref.into()), level });
        }
        let outcome = self.jobs().get(&writer.job).and_then(|job| job.outcome());
        if outcome.is_some_and(|outcome| outcome != Outcome::Succeeded) {
            all.push(Influence { cause: InfluenceCause::FailedJob, level: TrustLevel::ProtectedRef });
        }
        all
    }
}

impl ClusterState {
    /// Returns what a job inherits when it starts: the influences on the jobs that it needs, and on the run that its own
    /// follows. It may get their files later, but by then it may have its identity token already.
    pub fn inherited_influences(&self, id: JobId) -> Vec<Influence> {
        let Some(run) = self.runs.get(&id.run).filter(|_| !self.influences.is_empty()) else {
            return Vec::new();
        };
        let has_output =
            |attempt: AttemptId| self.outputs.contains(&attempt.job) || self.has_artifacts(attempt);
        // A side run has the inputs of the job that it repeats.
        let id = self.purpose(id.run).repeated_job().unwrap_or(id);
        let mut own_run = self.influenced_attempts(id.run).peekable();
        let needed = if own_run.peek().is_some() { self.needed_jobs(id) } else { Default::default() };
        let is_needed =
            |attempt: &AttemptId| self.job_and_enclosing_groups(attempt.job).any(|job| needed.contains(&job));
        let of_cause = run.event.cause.into_iter().flat_map(|cause| self.influenced_attempts(cause));
        let givers = own_run.filter(is_needed).chain(of_cause).filter(|attempt| has_output(*attempt));
        let all = givers.flat_map(|attempt| self.influences_on(attempt));
        all.filter(|one| one.is_foreign_to(&run.event)).cloned().collect()
    }

    /// Returns what may reach a job that has not started, for its reviewers. A job can download the artifacts of its whole
    /// run, and of the run that it follows.
    #[must_use]
    pub fn influences_around(&self, run: RunId) -> Vec<&Influence> {
        let mut all = Vec::new();
        for attempt in self.run_and_causes(run).flat_map(|(run, _)| self.influenced_attempts(run)) {
            for influence in self.influences_on(attempt) {
                if !all.contains(&influence) {
                    all.push(influence);
                }
            }
        }
        all
    }

    /// Returns the last attempts of a run's jobs that something has reached. No job gets the output of earlier ones.
    fn influenced_attempts(&self, run: RunId) -> impl Iterator<Item = AttemptId> {
        let first = AttemptId { job: JobId { run, index: 0 }, number: 0 };
        let all = self.influences.range(first..).map(|(id, _)| *id).take_while(move |id| id.job.run == run);
        all.filter(|id| self.jobs.get(&id.job).is_some_and(|job| job.attempts == id.number))
    }
}
