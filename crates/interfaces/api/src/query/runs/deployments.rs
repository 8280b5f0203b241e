//! Finds the deployments of a repository among its jobs.

mod succession;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use domain::{Attempt, Job, JobId, Outcome, RepoId, Right, Run, RunId, RunKey, Subject, Timestamp};
use history::RunQuery;

use super::{RunQueries, Runs};
use crate::dto::DeploymentView;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;

/// The state of environments comes from this many old deployments, and from each one's last success.
const MAX_OLD_DEPLOYMENTS: usize = 30;
/// A preview asks git about this many rollbacks, and as many rejections.
const MAX_SETBACKS: usize = 10;

/// What an environment has now, and what is on its way there.
#[derive(Default)]
pub struct EnvironmentState {
    pub name: String,
    pub current: Option<DeploymentView>,
    /// The other successes of the run of `current`, such as its other regions.
    pub also_current: Vec<DeploymentView>,
    /// Whether `current` is missing because its run was deleted.
    pub is_current_deleted: bool,
    /// Where the next rollback would go: the last whole success that was neither rolled back nor failed a later check.
    pub rollback_target: Option<DeploymentView>,
    /// The last success that `current` does not repeat.
    pub previous: Option<DeploymentView>,
    /// Whether `previous` had a later build of the same branch, or of a tag, as after a rollback or a slow build.
    pub has_gone_back: bool,
    /// A deployment that has not succeeded, of the last run that has deployed or tried to.
    pub broken: Option<DeploymentView>,
    /// Newest first.
    pub open: Vec<DeploymentView>,
    /// The rollbacks that have succeeded, each with the deployment that it has replaced. Newest first.
    pub rollbacks: Vec<(DeploymentView, DeploymentView)>,
    /// Newest first.
    pub rejected: Vec<DeploymentView>,
}

struct Deployment<'a> {
    id: JobId,
    job: &'a Job,
    run: &'a Run,
    /// In lower case.
    environment: String,
}

impl Deployment<'_> {
    fn has_succeeded(&self) -> bool {
        self.job.outcome() == Some(Outcome::Succeeded)
    }

    /// Orders deployments. Their ids do not, because an older run may be approved later.
    fn end(&self) -> (Timestamp, JobId) {
        position(self.id, self.job)
    }
}

/// What a job deploys of all that its environment has, such as one region.
struct Part {
    workflow: String,
    key: String,
    matrix: BTreeMap<String, String>,
}

impl Part {
    fn is(&self, run: &Run, job: &Job) -> bool {
        *run.path == *self.workflow && *job.key == *self.key
    }
}

/// Returns a deployment's place in the history. One that has not ended comes after all others.
fn position(id: JobId, job: &Job) -> (Timestamp, JobId) {
    (if job.outcome().is_some() { job.finished_at } else { Timestamp(u64::MAX) }, id)
}

impl Runs<'_> {
    /// Returns the state of one environment, if it is registered or a job names it. Needs a role in the repository.
    pub async fn environment_state(
        &self,
        repo: RepoId,
        name: &str,
    ) -> Result<Option<EnvironmentState>, Problem> {
        self.known.require(Right::Read, Subject::Repo(repo))?;
        let key = name.to_lowercase();
        let queries = self.load(vec![last_deployments(repo, Some(key.clone()))]).await?;
        queries.scan(move |queries| queries.environment_states(repo, |other| other == key, 1).pop()).await
    }

    /// Returns the state of a job's environment, and the deployment that the job would replace. `of_job` has its run.
    pub(crate) async fn state_before(
        &self,
        of_job: &RunQueries,
        id: JobId,
        repo: RepoId,
        name: &str,
    ) -> Result<(EnvironmentState, Option<DeploymentView>), Problem> {
        self.known.require(Right::Read, Subject::Repo(repo))?;
        let (job, run) =
            of_job.job(id).zip(of_job.run(id.run)).ok_or_else(|| Problem::not_found("job", &id))?;
        let part = Part {
            workflow: run.path.to_string(),
            key: job.key.to_string(),
            matrix: of_job.matrix_with_callers(id),
        };

        let key = name.to_lowercase();
        let queries = self.load(vec![last_deployments(repo, Some(key.clone()))]).await?;
        let find = move |queries: &RunQueries| {
            let state = queries.environment_states(repo, |other| other == key, 1).pop().unwrap_or_default();
            (state, queries.last_deployment_of(&part, repo, &key))
        };
        queries.scan(find).await
    }

    /// Returns the registered environments by name, and then the others by their last success. There can be one for
    /// each pull request ever built. Needs a role in the repository.
    pub async fn environment_states(
        &self,
        repo: RepoId,
        limit: usize,
    ) -> Result<Vec<EnvironmentState>, Problem> {
        self.known.require(Right::Read, Subject::Repo(repo))?;
        let registered =
            BTreeSet::from_iter(self.known.environments(repo).map(|one| one.name.to_lowercase()));
        let mut old = current_of(repo, registered.into_iter().take(limit));
        old.extend([last_deployments(repo, None), RunQuery::CurrentDeployments { repo, limit }]);
        self.load(old).await?.scan(move |queries| queries.environment_states(repo, |_| true, limit)).await
    }

    /// Returns the current deployments of these environments. Needs a role in the repository.
    pub async fn current_deployments(
        &self,
        repo: RepoId,
        names: &[&str],
    ) -> Result<Vec<DeploymentView>, Problem> {
        self.known.require(Right::Read, Subject::Repo(repo))?;
        let keys = BTreeSet::from_iter(names.iter().map(|name| name.to_lowercase()));
        let old = current_of(repo, keys.clone());
        let list = move |queries: &RunQueries| {
            let states = queries.environment_states(repo, |key| keys.contains(key), keys.len());
            Vec::from_iter(
                states
                    .into_iter()
                    .filter_map(|one| Some(DeploymentView { environment: one.name, ..one.current? })),
            )
        };
        self.load(old).await?.scan(list).await
    }

    /// Lists the deployments to one environment or to all, the last one first.
    pub(crate) async fn deployment_page(
        &self,
        repo: RepoId,
        environment: Option<String>,
        page: PageRequest<JobId>,
    ) -> Result<Page<DeploymentView>, Problem> {
        let only = environment.map(|name| name.to_lowercase());
        let PageRequest { cursor, limit } = page;
        let end = match cursor {
            Some(id) => {
                let queries = self.load(vec![RunQuery::Run(RunKey::Id(id.run))]).await?;
                // The run may have been deleted since the last page. Its id still says when it began.
                Some(queries.job(id).map_or((id.run.timestamp(), id), |job| position(id, job)))
            }
            None => None,
        };

        let wanted = only.clone();
        // A run can stay in memory for longer than one that has deployed after it.
        let current_of_recent = move |queries: &RunQueries| {
            let recent = queries.deployments(repo, |key| wanted.as_deref().is_none_or(|only| only == key));
            let listed = recent.into_iter().filter(|one| end.is_none_or(|end| one.end() < end)).take(limit);
            current_of(repo, BTreeSet::from_iter(listed.map(|one| one.environment)))
        };
        let mut old = self.known.scan(current_of_recent).await?;
        // Later deployments decide the fates of those on this page.
        old.extend(cursor.map(|_| last_deployments(repo, only.clone())));
        // The cursor's own deployment is among those found.
        old.push(RunQuery::Deployments { repo, environment: only.clone(), end, limit: limit + 2 });
        self.load(old)
            .await?
            .scan(move |queries| queries.deployment_page(repo, only.as_deref(), end, limit))
            .await
    }
}

fn last_deployments(repo: RepoId, environment: Option<String>) -> RunQuery {
    RunQuery::Deployments { repo, environment, end: None, limit: MAX_OLD_DEPLOYMENTS }
}

fn current_of(repo: RepoId, keys: impl IntoIterator<Item = String>) -> Vec<RunQuery> {
    keys.into_iter().map(|environment| RunQuery::CurrentDeployment { repo, environment }).collect()
}

impl RunQueries {
    /// The last one comes first. `is_wanted` gets an environment's name in lower case. Cost: O(jobs of the repository).
    fn deployments(&self, repo: RepoId, is_wanted: impl Fn(&str) -> bool) -> Vec<Deployment<'_>> {
        let named = self
            .state
            .runs_of([repo], Bound::Unbounded)
            .flat_map(|(run_id, run)| self.jobs_with_environment(run_id, run));
        let mut all = Vec::from_iter(named.filter(|one| {
            is_wanted(&one.environment) && history::is_deployment(&self.state, one.id, one.job)
        }));
        all.sort_by_key(|one| Reverse(one.end()));
        all
    }

    /// Returns each environment's last success, unless a later one was deleted.
    fn current_deployments<'a>(
        &self,
        repo: RepoId,
        all: &'a [Deployment<'a>],
    ) -> BTreeMap<&'a str, &'a Deployment<'a>> {
        let mut current = BTreeMap::new();
        for one in all.iter().filter(|one| one.has_succeeded()) {
            let last = current.entry(one.environment.as_str()).or_insert(one);
            if one.end() > last.end() {
                *last = one;
            }
        }
        current.retain(|name, last| {
            let deleted = self.state.deleted_deployments.get(&(repo, (*name).into()));
            deleted.is_none_or(|deleted| *deleted < last.job.finished_at)
        });
        current
    }

    /// Returns whether `one` is a success of the run of `current`, or one that this run has reused.
    fn is_current_with(&self, one: &Deployment<'_>, current: &Deployment<'_>) -> bool {
        let is_reused = || self.jobs_of(current.id.run).any(|(id, _)| self.reused_from(id) == Some(one.id));
        let is_of_family = self.first_run_id(one.id.run) == self.first_run_id(current.id.run);
        one.has_succeeded() && (one.id.run == current.id.run || is_of_family && is_reused())
    }

    /// Returns the last success of a part, or a later one that stands for the whole environment, such as a hotfix.
    fn last_deployment_of(&self, part: &Part, repo: RepoId, key: &str) -> Option<DeploymentView> {
        let all = self.deployments(repo, |other| other == key);
        let current = *self.current_deployments(repo, &all).get(key)?;
        let own = Vec::from_iter(&all);
        let successes = || all.iter().filter(|one| one.has_succeeded());

        // A matrix may have other values in each run, such as a version.
        let is_known_member = !part.matrix.is_empty() && successes().any(|one| part.is(one.run, one.job));
        let is_other_part = |one: &Deployment<'_>| {
            let matrix = self.matrix_with_callers(one.id);
            let mut jobs = self.jobs_of(one.id.run);
            jobs.any(|(_, job)| part.is(one.run, job) && job.outcome() != Some(Outcome::Skipped))
                || is_known_member && !matrix.is_empty() && matrix != part.matrix
        };
        let last = successes().find(|one| part.is(one.run, one.job) || !is_other_part(one))?;
        Some(DeploymentView {
            is_current: self.is_current_with(last, current),
            ..self.deployment_view(last, &own)
        })
    }

    /// Returns whether `one` has succeeded, as have the jobs of its run that a rollback would deploy with it.
    fn is_whole_success(&self, one: &Deployment<'_>) -> bool {
        one.has_succeeded() && self.unsuccessful_deployments(one.id.run, &one.environment).is_empty()
    }

    fn deployment_page(
        &self,
        repo: RepoId,
        only: Option<&str>,
        end: Option<(Timestamp, JobId)>,
        limit: usize,
    ) -> Page<DeploymentView> {
        let all = self.deployments(repo, |key| only.is_none_or(|only| only == key));
        let current = self.current_deployments(repo, &all);
        let mut by_environment = BTreeMap::<&str, Vec<_>>::new();
        all.iter().for_each(|one| by_environment.entry(&one.environment).or_default().push(one));
        let target_of = |(name, current): (&&str, &&Deployment<'_>)| {
            self.rollback_target(&by_environment[name], current).map(|target| target.id)
        };
        let targets = Vec::from_iter(current.iter().filter_map(target_of));

        let listed = all.iter().filter(|one| end.is_none_or(|end| one.end() < end));
        let view = |one: &Deployment<'_>| {
            let current = current.get(one.environment.as_str());
            DeploymentView {
                is_current: current.is_some_and(|current| self.is_current_with(one, current)),
                is_previous: targets.contains(&one.id),
                ..self.view_with_refusal(one, &by_environment[one.environment.as_str()])
            }
        };
        Page::take(limit, listed.map(|one| (one.id, view(one))))
    }

    fn environment_states(
        &self,
        repo: RepoId,
        is_wanted: impl Fn(&str) -> bool,
        limit: usize,
    ) -> Vec<EnvironmentState> {
        let all = self.deployments(repo, &is_wanted);
        let current = self.current_deployments(repo, &all);
        let mut by_name = BTreeMap::from_iter(
            self.environments(repo).map(|one| (one.name.to_lowercase(), (&*one.name, Vec::new()))),
        );
        by_name.retain(|key, _| is_wanted(key));
        for one in &all {
            let name = one.job.environment.as_deref().unwrap_or_default();
            by_name.entry(one.environment.clone()).or_insert((name, Vec::new())).1.push(one);
        }
        let mut ranked = Vec::from_iter(
            by_name.iter().map(|(key, (name, own))| (*name, own, current.get(key.as_str()).copied())),
        );
        ranked.sort_by_cached_key(|(name, _, current)| {
            self.environment(repo, name).is_none().then(|| Reverse(current.map(Deployment::end)))
        });
        ranked.truncate(limit);
        ranked
            .into_iter()
            .map(|(name, own, current)| self.environment_state(repo, name, own, current))
            .collect()
    }

    fn environment_state(
        &self,
        repo: RepoId,
        name: &str,
        own: &[&Deployment<'_>],
        current: Option<&Deployment<'_>>,
    ) -> EnvironmentState {
        let previous = current
            .and_then(|current| own.iter().copied().find(|one| self.is_replaced_by(one, current, own)));
        let last_tried = own.iter().copied().find(|one| self.has_run_and_ended(one));
        let broken = last_tried.and_then(|tried| self.failure_beside(tried));
        let has_gone_back = current.zip(previous).is_some_and(|(current, previous)| {
            let refs = [current, previous].map(|one| &one.run.event.git_ref);
            (refs[0] == refs[1] || refs.iter().all(|name| name.starts_with("refs/tags/")))
                && self.build_order(current) < self.build_order(previous)
        });
        let view = |one: &Deployment<'_>| self.deployment_view(one, own);
        let offer = |one: &Deployment<'_>| self.view_with_refusal(one, own);

        let successes = Vec::from_iter(own.iter().copied().filter(|one| one.has_succeeded()));
        let is_rollback = |pair: &&[&Deployment<'_>]| {
            pair[0].run.rerun_of.is_some() && pair[0].run.event.commit != pair[1].run.event.commit
        };
        let rollbacks = successes.windows(2).filter(is_rollback).take(MAX_SETBACKS);
        let rejected = own.iter().copied().filter(|one| self.is_rejected_job(one.id)).take(MAX_SETBACKS);
        let is_also_current = |one: &&Deployment<'_>| {
            current.is_some_and(|current| current.id != one.id && self.is_current_with(one, current))
        };

        EnvironmentState {
            name: name.to_owned(),
            current: current.map(|one| DeploymentView { is_current: true, ..view(one) }),
            also_current: successes.iter().copied().filter(is_also_current).map(view).collect(),
            rollback_target: current.and_then(|current| self.rollback_target(own, current)).map(offer),
            rollbacks: rollbacks.map(|pair| (view(pair[0]), view(pair[1]))).collect(),
            rejected: rejected.map(view).collect(),
            is_current_deleted: current.is_none()
                && self.state.deleted_deployments.contains(&(repo, name.to_lowercase().into())),
            previous: previous.map(offer),
            has_gone_back,
            broken: broken.as_ref().map(view),
            open: own.iter().copied().filter(|one| one.job.outcome().is_none()).map(view).collect(),
        }
    }

    /// One region of a matrix may have failed or been rejected, although the last one has succeeded. A rerun of another
    /// region reuses that result.
    fn failure_beside<'a>(&'a self, tried: &Deployment<'a>) -> Option<Deployment<'a>> {
        let own = self.jobs_with_environment(tried.id.run, tried.run).filter(|one| {
            one.environment == tried.environment
                && !matches!(one.job.outcome(), None | Some(Outcome::Succeeded | Outcome::Skipped))
                && self.is_deploying_job(one.id)
        });
        own.max_by_key(Deployment::end)
    }

    fn jobs_with_environment<'a>(&'a self, id: RunId, run: &'a Run) -> impl Iterator<Item = Deployment<'a>> {
        self.jobs_of(id).filter_map(move |(id, job)| {
            Some(Deployment { id, job, run, environment: job.environment.as_deref()?.to_lowercase() })
        })
    }

    /// Planning a rollback reads the whole run, so only the views that offer one say why it would be refused.
    fn view_with_refusal(&self, one: &Deployment<'_>, own: &[&Deployment<'_>]) -> DeploymentView {
        let refusal = one.has_succeeded().then(|| self.plan_rollback(one.id).err()).flatten();
        DeploymentView {
            rollback_refusal: refusal.map(|problem| problem.detail),
            ..self.deployment_view(one, own)
        }
    }

    fn deployment_view(&self, deployment: &Deployment<'_>, own: &[&Deployment<'_>]) -> DeploymentView {
        let Deployment { id, job, run, .. } = *deployment;
        let approval = self.state.approval_of(id);
        DeploymentView {
            job: id.to_string(),
            name: job.name.to_string(),
            environment: job.environment.as_deref().unwrap_or_default().to_owned(),
            run_number: run.number,
            title: run.display_title().to_owned(),
            git_ref: run.event.git_ref.clone(),
            commit: run.event.commit.clone(),
            sender: self.sender_name(run.rerun_by.as_deref().unwrap_or(&run.event.sender)).to_owned(),
            approved_by: approval.map(|review| self.sender_name(&review.by).to_owned()),
            comment: approval.and_then(domain::Review::written_comment),
            url: self.attempt(job.attempt_id(id)).and_then(Attempt::environment_url).map(str::to_owned),
            status: job.outcome().map_or(job.state.as_str(), Outcome::as_str).to_owned(),
            is_current: false,
            finished_at: job.outcome().map(|_| job.finished_at.0),
            is_previous: false,
            has_failed_check: deployment.has_succeeded()
                && self.state.has_failed_check_of(id.run, &deployment.environment),
            is_partial: deployment.has_succeeded() && !self.is_whole_success(deployment),
            rollback: run.rollback.as_deref().map(Into::into),
            fate: self.fate(deployment, own),
            artifacts: self
                .state
                .downloaded_artifacts(id)
                .map(|one| (one.name.clone(), one.digest.clone()))
                .collect(),
            record: self.deployment_record(id),
            rollback_refusal: None,
        }
    }
}
