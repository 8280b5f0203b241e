//! Decides when a job that has started cold earns its base a warm-up (docs/adr/0090).

use std::ops::Bound;
use std::sync::Arc;

use domain::limits::SNAPSHOT_MILLIS;
use domain::replay::OldRule;
use domain::{
    AttemptDetails, AttemptId, Capability, DeliveryState, Event, EventKind, JobId, KeyRecord, KeyTarget,
    Outcome, RepoId, Reuse, Run, RunPurpose, StepResult, TrustLevel, WarmUp, WarmUpWork,
};

use crate::ClusterState;

/// These three limits count the requests whose keys are stored, which are those of the last day.
const MAX_PER_JOB: usize = 12;
const MAX_PER_REPO: usize = 500;
/// Forks ask only while the repository has had fewer, so they cannot use up its share.
const MAX_FOR_FORKS: usize = 50;
/// The wait after a warm-up that has not succeeded. Each further one doubles it.
const FIRST_WAIT_MILLIS: u64 = 3600 * 1000;
const MAX_SEARCHED_RUNS: usize = 1000;

/// The delivery that would start a warm-up.
#[derive(Debug)]
pub struct WarmUpRequest {
    pub repo: RepoId,
    /// While this delivery key is stored, the request is not made again.
    pub key: Arc<str>,
    pub event: Event,
    pub path: Arc<str>,
}

impl ClusterState {
    /// Returns None unless the attempt has succeeded at work that a warm-up would spare later ones.
    #[must_use]
    pub fn warm_up_request(&self, id: AttemptId, work: WarmUpWork) -> Option<WarmUpRequest> {
        let run = self.runs.get(&id.job.run)?;
        let repo = run.repo.filter(|repo| self.has_warm_ups(*repo))?;
        let base = base_of(&run.event).filter(|_| self.purpose(id.job.run) == RunPurpose::Build)?;
        let attempt = self.attempts.get(&id).filter(|one| match work {
            WarmUpWork::Setup => self.has_finished_setup(id),
            WarmUpWork::Job => one.outcome == Some(Outcome::Succeeded),
        })?;
        let details = attempt.details.as_ref().filter(|_| !self.rerun_options(id.job.run).is_fresh)?;
        let occasion = match work {
            WarmUpWork::Setup => setup_occasion(&run.event, details)?,
            WarmUpWork::Job => self.whole_job_occasion(id.job, run, details)?,
        };
        let job = self.jobs.get(&id.job)?.key.to_string();
        let of_repo = format!("warm-up:{repo}:");
        let of_job = self.warm_up_prefix(id.job, work)?;
        // A warm-up that has given up for other jobs may be requested again.
        let displaced = self.keys_under(&of_job).filter(|record| self.was_displaced(record)).count();
        let key: Arc<str> = format!("{of_job}{occasion}{}", "\n".repeat(displaced)).into();
        let is_for_forks = self.warms_up_for_forks(run);
        let limit = if run.event.trust() == TrustLevel::Fork { MAX_FOR_FORKS } else { MAX_PER_REPO };
        // A run of the base itself is about to leave the same snapshot, but not with the rights of a fork.
        let builds_base = |other: &Run| {
            other.outcome.is_none()
                && other.event.git_ref == base
                && other.event.kind == EventKind::Push
                && run.event.kind == EventKind::Push
        };
        if self.keys.contains(&key)
            || self.keys_under(&of_repo).count() >= limit
            || self.is_warming_up(id.job, work)
            || self.must_delay_warm_up(&of_job)
            || !self.is_far_from_open_limits(Some(repo))
            || !is_for_forks && self.recent_runs_of_workflow(run).any(builds_base)
        {
            return None;
        }
        let setup_millis = details.setup.as_ref().map_or(0, |setup| setup.millis);
        let warm_up = WarmUp { job, work, setup_millis, is_for_forks: is_for_forks.into() };
        let event = Event {
            git_ref: base.to_owned(),
            base_ref: run.event.base_ref.clone(),
            title: "Warm-up for new branches and pull requests".to_owned(),
            warm_up: Some(Arc::new(warm_up)).into(),
            ..Event::new(run.event.kind)
        };
        Some(WarmUpRequest { repo, key, event, path: Arc::clone(&run.path) })
    }

    /// Returns whether the attempt has shown that its set-up works. A push with a failed test is soon followed by another,
    /// so a snapshot is most useful then.
    #[must_use]
    pub fn has_finished_setup(&self, id: AttemptId) -> bool {
        let Some(attempt) = self.attempts.get(&id) else { return false };
        let has_passed =
            |step: &StepResult| matches!(step.outcome, Some(Outcome::Succeeded | Outcome::Skipped));
        match attempt.outcome {
            Some(Outcome::Succeeded) => true,
            Some(Outcome::Failed) if !self.run_follows(id.job.run, OldRule::NoWarmUps) => {
                let setup = attempt.details.as_ref().and_then(|details| details.setup.as_ref());
                let steps = setup.and_then(|setup| attempt.steps.get(..usize::from(setup.steps)));
                steps.is_some_and(|steps| !steps.is_empty() && steps.iter().all(has_passed))
            }
            _ => false,
        }
    }

    /// Returns whether a warm-up of this job's base is requested or runs.
    #[must_use]
    pub fn is_warming_up(&self, job: JobId, work: WarmUpWork) -> bool {
        let Some(prefix) = self.warm_up_prefix(job, work) else { return false };
        self.keys_under(&prefix).any(|record| self.warm_up_outcome(record).is_none())
    }

    fn warms_up_for_forks(&self, cause: &Run) -> bool {
        self.release.has(Capability::HiddenWork) && cause.event.trust() == TrustLevel::Fork
    }

    /// Returns the start of the delivery keys of all requests for the same job, base and rights.
    fn warm_up_prefix(&self, job: JobId, work: WarmUpWork) -> Option<String> {
        let run = self.runs.get(&job.run)?;
        let base = base_of(&run.event)?;
        let key = &self.jobs.get(&job)?.key;
        let kind = if self.warms_up_for_forks(run) { "forks" } else { work.as_str() };
        Some(format!("warm-up:{}:{base}\n{}\n{key}\n{kind}\n", run.repo?, run.path))
    }

    /// Returns None until the request has ended. One without a run counts as skipped.
    fn warm_up_outcome(&self, record: &KeyRecord) -> Option<Outcome> {
        let KeyTarget::Delivery(id) = record.target else { return Some(Outcome::Skipped) };
        let Some(delivery) = self.deliveries.get(&id) else { return Some(Outcome::Skipped) };
        let DeliveryState::Expanded { runs, .. } = &delivery.state else { return None };
        runs.first().and_then(|run| self.runs.get(run)).map_or(Some(Outcome::Skipped), |run| run.outcome)
    }

    /// Returns whether the request's run has ended because it had to give way to other jobs too often.
    fn was_displaced(&self, record: &KeyRecord) -> bool {
        let KeyTarget::Delivery(id) = record.target else { return false };
        let Some(delivery) = self.deliveries.get(&id) else { return false };
        let DeliveryState::Expanded { runs, .. } = &delivery.state else { return false };
        let job = runs.first().and_then(|run| self.jobs.get(&JobId { run: *run, index: 0 }));
        job.is_some_and(|job| {
            *job.is_hidden && job.outcome() == Some(Outcome::Cancelled) && !job.cancel_requested
        })
    }

    /// Returns whether a warm-up may start in the repository now.
    #[must_use]
    pub fn has_warm_ups(&self, repo: RepoId) -> bool {
        self.release.has(Capability::WarmUps)
            && self.repos.contains(&repo)
            && !self.repo_follows(repo, OldRule::NoWarmUps)
            && !self.shadow_repos.contains(&repo)
            && self.check_active(Some(repo), "a warm-up").is_ok()
    }

    /// Looks at the earlier requests for the same job, base and rights.
    fn must_delay_warm_up(&self, prefix: &str) -> bool {
        let failed =
            self.keys_under(prefix).filter(|one| self.warm_up_outcome(one) != Some(Outcome::Succeeded));
        let failures: Vec<_> =
            failed.filter(|one| !self.was_displaced(one)).map(|record| record.at).collect();
        self.keys_under(prefix).count() >= MAX_PER_JOB
            || failures
                .iter()
                .any(|at| self.now.millis_since(*at) < (FIRST_WAIT_MILLIS << (failures.len() - 1)))
    }

    fn keys_under<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a KeyRecord> {
        let later = self.keys.range(Arc::<str>::from(prefix)..);
        later.take_while(move |(key, _)| key.starts_with(prefix)).map(|(_, record)| record)
    }

    /// Returns the real runs of the last day.
    pub(crate) fn recent_runs_of_workflow<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = &'a Run> {
        let latest = self.runs_of(run.repo, Bound::Unbounded).take(MAX_SEARCHED_RUNS);
        latest.map(|(_, other)| other).filter(move |other| {
            other.path == run.path
                && other.event.is_real()
                && self.now.millis_since(other.created_at) < SNAPSHOT_MILLIS
        })
    }
}

/// Returns the branch whose caches an open pull request or an unprotected branch starts with.
pub(crate) fn base_of(event: &Event) -> Option<&str> {
    Some(event.compared_ref()).filter(|base| event.is_proposal() && base.starts_with("refs/heads/"))
}

/// Returns a text that is the same for all jobs that lack a snapshot for the same reason.
fn setup_occasion(event: &Event, details: &AttemptDetails) -> Option<String> {
    let setup = details.setup.as_ref().filter(|setup| setup.steps > 0)?;
    match &setup.reuse {
        Reuse::Hit { builder, renewal, .. } if renewal.is_some() => Some(builder.to_string()),
        // A fork saves nothing, so it never names a builder of its own.
        Reuse::Miss { why, builder } if builder.is_some() || event.trust() == TrustLevel::Fork => {
            Some(format!("{} {why:.200}", event.base_commit().unwrap_or_default()))
        }
        _ => None,
    }
}
