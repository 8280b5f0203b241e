//! Finds the deployments of a repository among its jobs.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

use domain::{Action, BuiltinAction, Job, JobForm, JobId, Outcome, RepoId, Run, Timestamp};
use history::RunQuery;

use super::{RunQueries, Runs};
use crate::dto::DeploymentView;
use crate::page::{Page, PageRequest};
use crate::problem::{Code, Problem};

/// The state of environments comes from this many old deployments, and from each one's last success.
const MAX_OLD_DEPLOYMENTS: usize = 30;

/// What an environment has now, and what is on its way there.
#[derive(Default)]
pub struct EnvironmentState {
    pub name: String,
    pub current: Option<DeploymentView>,
    /// Whether `current` is missing because its run was deleted.
    pub is_current_deleted: bool,
    /// The last success of another commit.
    pub previous: Option<DeploymentView>,
    /// Whether `previous` had a later commit of the same branch, or a later tag, as after a rollback or a slow build.
    pub has_gone_back: bool,
    /// A deployment that has not succeeded, of the last run that has deployed or tried to.
    pub broken: Option<DeploymentView>,
    /// Newest first.
    pub open: Vec<DeploymentView>,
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
        (self.job.finished_at, self.id)
    }
}

impl Runs<'_> {
    /// Returns the registered environments and those that jobs name, sorted by name. Needs a role in the repository.
    pub async fn environment_states(
        &self,
        repo: RepoId,
        only: Option<&str>,
    ) -> Result<Vec<EnvironmentState>, Problem> {
        self.known.require(domain::Right::Read, domain::Subject::Repo(repo))?;
        let only = only.map(str::to_lowercase);
        let old =
            RunQuery::Deployments { repo, environment: only.clone(), end: None, limit: MAX_OLD_DEPLOYMENTS };
        let mut all =
            self.load(vec![old]).await?.scan(move |queries| queries.environment_states(repo)).await?;
        all.retain(|one| only.as_ref().is_none_or(|name| *name == one.name.to_lowercase()));
        Ok(all)
    }

    /// Lists the deployments to one environment or to all, newest first.
    pub(crate) async fn deployment_page(
        &self,
        repo: RepoId,
        environment: Option<String>,
        page: PageRequest<JobId>,
    ) -> Result<Page<DeploymentView>, Problem> {
        let old = RunQuery::Deployments {
            repo,
            environment: environment.as_deref().map(str::to_lowercase),
            end: page.cursor,
            // The cursor's own deployment is among those found.
            limit: page.limit + 2,
        };
        let queries = self.load(vec![old]).await?;
        queries.scan(move |queries| queries.deployment_page(repo, environment.as_deref(), &page)).await
    }
}

impl RunQueries {
    /// Newest first. Cost: O(jobs of the repository).
    fn deployments(&self, repo: RepoId) -> Vec<Deployment<'_>> {
        let mut all = Vec::new();
        for (run_id, run) in self.state.runs_of([repo], Bound::Unbounded) {
            let jobs = self.jobs_of(run_id).filter(|(id, job)| history::is_deployment(&self.state, *id, job));
            all.extend(jobs.map(|(id, job)| {
                let environment = job.environment.as_deref().unwrap_or_default().to_lowercase();
                Deployment { id, job, run, environment }
            }));
        }
        all.sort_by_key(|one| Reverse(one.id));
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

    fn deployment_page(
        &self,
        repo: RepoId,
        environment: Option<&str>,
        page: &PageRequest<JobId>,
    ) -> Page<DeploymentView> {
        let wanted = environment.map(str::to_lowercase);
        let all = self.deployments(repo);
        let current = self.current_deployments(repo, &all);
        let listed = all.iter().filter(|one| {
            wanted.as_ref().is_none_or(|wanted| *wanted == one.environment)
                && page.cursor.is_none_or(|cursor| one.id < cursor)
        });
        let is_current = |id| current.values().any(|last| last.id == id);
        Page::take(page.limit, listed.map(|one| (one.id, self.deployment_view(one, is_current(one.id)))))
    }

    fn environment_states(&self, repo: RepoId) -> Vec<EnvironmentState> {
        let all = self.deployments(repo);
        let current = self.current_deployments(repo, &all);
        let mut by_name = BTreeMap::from_iter(
            self.environments(repo).map(|one| (one.name.to_lowercase(), (&*one.name, Vec::new()))),
        );
        for one in &all {
            let name = one.job.environment.as_deref().unwrap_or_default();
            by_name.entry(one.environment.clone()).or_insert((name, Vec::new())).1.push(one);
        }
        let states = by_name.iter().map(|(key, (name, own))| {
            self.environment_state(repo, name, own, current.get(key.as_str()).copied())
        });
        states.collect()
    }

    fn environment_state(
        &self,
        repo: RepoId,
        name: &str,
        own: &[&Deployment<'_>],
        current: Option<&Deployment<'_>>,
    ) -> EnvironmentState {
        let last = |is_wanted: &dyn Fn(&Deployment<'_>) -> bool| {
            own.iter().copied().filter(|one| is_wanted(one)).max_by_key(|one| one.end())
        };
        let previous = current.and_then(|current| {
            last(&|one| one.has_succeeded() && one.run.event.commit != current.run.event.commit)
        });
        let last_tried = last(&|one| one.job.outcome().is_some() && one.job.attempts > 0);
        // One region of a matrix may have failed or been rejected, although the last one has succeeded.
        let broken = last_tried.and_then(|tried| {
            last(&|one| one.id.run == tried.id.run && one.job.outcome().is_some() && !one.has_succeeded())
        });
        let has_gone_back = current.zip(previous).is_some_and(|(current, previous)| {
            let refs = [current, previous].map(|one| &one.run.event.git_ref);
            (refs[0] == refs[1] || refs.iter().all(|name| name.starts_with("refs/tags/")))
                && self.first_run_id(current.id.run) < self.first_run_id(previous.id.run)
        });
        let view = |one: &Deployment<'_>| self.deployment_view(one, false);
        EnvironmentState {
            name: name.to_owned(),
            current: current.map(|one| self.deployment_view(one, true)),
            is_current_deleted: current.is_none()
                && self.state.deleted_deployments.contains(&(repo, name.to_lowercase().into())),
            previous: previous.map(view),
            has_gone_back,
            broken: broken.map(view),
            open: own.iter().copied().filter(|one| one.job.outcome().is_none()).map(view).collect(),
        }
    }

    /// Returns whether running this job would deploy.
    pub fn is_deploying_job(&self, id: JobId) -> bool {
        self.job(id).is_some_and(|job| job.environment.is_some() && job.form == JobForm::Job)
            && self.state.purpose(id.run).may_get_credentials()
            && !self.state.skips_deployment(id)
    }

    /// Returns the job itself if it has an environment. A group whose members all have the same one has its first member.
    pub fn job_with_environment(&self, id: JobId) -> Option<JobId> {
        let mut members = self.group_members(id);
        let (first, job) = members.next().or_else(|| Some((id, self.job(id)?)))?;
        (job.environment.is_some() && members.all(|(_, other)| other.environment == job.environment))
            .then_some(first)
    }

    /// Fails for a matrix or a called workflow, and names its members.
    pub(crate) fn refuse_group(&self, id: JobId) -> Result<(), Problem> {
        let keys = Vec::from_iter(self.group_members(id).map(|(_, job)| &*job.key));
        if keys.is_empty() {
            return Ok(());
        }
        let keys = common::text::shorten(&keys.join(", "), 300);
        Err(Problem::new(Code::Conflict, format!("job {id} is a group; name one of its jobs: {keys}")))
    }

    /// Returns whether a job downloads an artifact of its run that is not there. Ignores steps with a condition.
    pub(crate) fn lacks_artifact(&self, id: JobId) -> bool {
        self.step_specs(id).iter().any(|step| {
            let Action::Native { what: BuiltinAction::DownloadArtifact, with, .. } = &step.action else {
                return false;
            };
            let input = |wanted| {
                with.iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
            };
            let name = input("name").filter(|name| !name.is_empty() && !name.contains("${{"));
            ["", "success()"].contains(&step.condition.as_str())
                && input("run-id").is_none()
                && !self
                    .run_artifacts(id.run)
                    .any(|one| name.is_none_or(|name| one.name.eq_ignore_ascii_case(name)))
        })
    }

    /// Returns the commit of the run that began a `workflow_run` chain, or else the run's own.
    pub(crate) fn root_commit<'a>(&'a self, run: &'a Run) -> &'a str {
        &self.state.root_run(run).event.commit
    }

    fn deployment_view(&self, deployment: &Deployment<'_>, is_current: bool) -> DeploymentView {
        let Deployment { id, job, run, .. } = *deployment;
        let approval = self.state.approval_of(id);
        DeploymentView {
            job: id.to_string(),
            name: job.name.to_string(),
            environment: job.environment.as_deref().unwrap_or_default().to_owned(),
            run_number: run.number,
            title: if run.title.is_empty() { run.event.title.clone() } else { run.title.to_string() },
            git_ref: run.event.git_ref.clone(),
            commit: run.event.commit.clone(),
            sender: self.sender_name(run.rerun_by.as_deref().unwrap_or(&run.event.sender)).to_owned(),
            approved_by: approval.map(|review| self.sender_name(&review.by).to_owned()),
            comment: approval.and_then(domain::Review::written_comment),
            url: self
                .attempt(job.attempt_id(id))
                .and_then(domain::Attempt::environment_url)
                .map(str::to_owned),
            status: job.outcome().map_or(job.state.as_str(), Outcome::as_str).to_owned(),
            is_current,
            finished_at: job.outcome().map(|_| job.finished_at.0),
        }
    }
}
