//! Decides when a job that has started cold earns its base a warm-up (docs/adr/0090).

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use domain::limits::SNAPSHOT_MILLIS;
use domain::replay::OldRule;
use domain::{
    AttemptDetails, AttemptId, Capability, DeliveryState, Effects, Event, EventKind, JobId, JobSpec,
    KeyRecord, KeyTarget, MaterialKind, Outcome, RepoId, Reuse, Run, RunPurpose, StepResult, TrustLevel,
    WarmUp, WarmUpWork,
};

use crate::ClusterState;
use crate::options::REUSE_SETUP;

/// These three limits count the requests whose keys are stored, which are those of the last day.
const MAX_PER_JOB: usize = 12;
const MAX_PER_REPO: usize = 500;
/// Forks ask only while the repository has had fewer, so they cannot use up its share.
const MAX_FOR_FORKS: usize = 50;
/// The wait after a warm-up that has not succeeded. Each further one doubles it.
const FIRST_WAIT_MILLIS: u64 = 3600 * 1000;
/// Running a whole job once more pays only if several first pushes follow.
const MIN_REFS_PER_DAY: usize = 3;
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
            WarmUpWork::Job => self.job_occasion(id.job, run, details)?,
        };
        let job = self.jobs.get(&id.job)?.key.to_string();
        let of_repo = format!("warm-up:{repo}:");
        let of_job = self.warm_up_prefix(id.job, work)?;
        let key: Arc<str> = format!("{of_job}{occasion}").into();
        let limit = if run.event.trust() == TrustLevel::Fork { MAX_FOR_FORKS } else { MAX_PER_REPO };
        // A run of the base itself is about to leave the same caches.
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
            || self.recent_runs_of_workflow(run).any(builds_base)
        {
            return None;
        }
        let setup_millis = details.setup.as_ref().map_or(0, |setup| setup.millis);
        let event = Event {
            git_ref: base.to_owned(),
            base_ref: run.event.base_ref.clone(),
            title: "Warm-up for new branches and pull requests".to_owned(),
            warm_up: Some(Arc::new(WarmUp { job, work, setup_millis })).into(),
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

    /// Returns the start of the delivery keys of all requests for the same job and base.
    fn warm_up_prefix(&self, job: JobId, work: WarmUpWork) -> Option<String> {
        let run = self.runs.get(&job.run)?;
        let base = base_of(&run.event)?;
        let key = &self.jobs.get(&job)?.key;
        Some(format!("warm-up:{}:{base}\n{}\n{key}\n{}\n", run.repo?, run.path, work.as_str()))
    }

    /// Returns None until the request has ended. One without a run counts as skipped.
    fn warm_up_outcome(&self, record: &KeyRecord) -> Option<Outcome> {
        let KeyTarget::Delivery(id) = record.target else { return Some(Outcome::Skipped) };
        let Some(delivery) = self.deliveries.get(&id) else { return Some(Outcome::Skipped) };
        let DeliveryState::Expanded { runs, .. } = &delivery.state else { return None };
        runs.first().and_then(|run| self.runs.get(run)).map_or(Some(Outcome::Skipped), |run| run.outcome)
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

    /// Returns the number of the day for which the work would last. Days count as for the stamps of shortcuts.
    fn job_occasion(&self, job: JobId, run: &Run, details: &AttemptDetails) -> Option<String> {
        let repo = run.repo.filter(|_| run.event.trust() == TrustLevel::Branch)?;
        let has_used = |kind| details.materials.of_kind(kind).next().is_some();
        let has_compiled = details.build_cache.stored > details.build_cache.hits;
        let has_built_all_layers = details.layers.has_saved && !details.layers.has_restored;
        // Release 0.5 warms a workflow's own caches too, and all nodes must make the same requests.
        let has_missed_own_cache = !self.release.has(Capability::JobEffects)
            && ![MaterialKind::Cache, MaterialKind::Snapshot].into_iter().any(has_used)
            && self.has_own_compiler_cache(repo, job, run);
        let own = self.jobs.get(&job)?;
        // A warm-up has no secrets, and a job takes nothing that was built with others than its own.
        if [MaterialKind::Credential, MaterialKind::Artifact].into_iter().any(has_used)
            || !(has_compiled || has_built_all_layers || has_missed_own_cache)
            || *own.effects != Effects::None
            || *own.follows_effects
            || self.secrets_for(repo, None).iter().any(|(_, secret)| secret.name == "GITHUB_TOKEN")
        {
            return None;
        }
        let day = self.now.millis_since(self.repos.get(&repo)?.created_at) / SNAPSHOT_MILLIS;
        let events = self.recent_runs_of_workflow(run).map(|other| &other.event);
        let refs = BTreeSet::from_iter(events.filter(|one| base_of(one).is_some()).map(|one| &one.git_ref));
        // On its first day, nothing shows yet that a repository is quiet.
        (day == 0 || refs.len() >= MIN_REFS_PER_DAY).then(|| day.to_string())
    }

    /// Returns whether a step such as `setup-go` caches a compiler's directory in place of Troupe, and the ref has a cache.
    fn has_own_compiler_cache(&self, repo: RepoId, job: JobId, run: &Run) -> bool {
        let caches_tools =
            |spec: JobSpec| spec.steps.iter().any(|step| !step.action.cached_tools().is_empty());
        self.repos.get(&repo).is_some_and(|repo| REUSE_SETUP.get(repo))
            && self.job_spec(job).ok().flatten().is_some_and(caches_tools)
            && self.caches_of(repo).any(|(_, entry)| entry.scope == run.event.git_ref)
    }

    /// Looks at the earlier requests for the same job and base.
    fn must_delay_warm_up(&self, prefix: &str) -> bool {
        let failed =
            self.keys_under(prefix).filter(|one| self.warm_up_outcome(one) != Some(Outcome::Succeeded));
        let failures = Vec::from_iter(failed.map(|record| record.at));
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
    fn recent_runs_of_workflow<'a>(&'a self, run: &'a Run) -> impl Iterator<Item = &'a Run> {
        let latest = self.runs_of(run.repo, Bound::Unbounded).take(MAX_SEARCHED_RUNS);
        latest.map(|(_, other)| other).filter(move |other| {
            other.path == run.path
                && other.event.is_real()
                && self.now.millis_since(other.created_at) < SNAPSHOT_MILLIS
        })
    }
}

/// Returns the branch whose caches an open pull request or an unprotected branch starts with.
fn base_of(event: &Event) -> Option<&str> {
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
