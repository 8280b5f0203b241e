//! Finds the deployments of a repository among its jobs.

use std::collections::BTreeMap;
use std::ops::Bound;

use domain::{Job, JobId, Outcome, RepoId, Run, Timestamp};
use history::RunQuery;

use super::{RunQueries, Runs};
use crate::dto::DeploymentView;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;

impl Runs<'_> {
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
    /// Cost: O(jobs of the repository).
    fn deployment_page(
        &self,
        repo: RepoId,
        environment: Option<&str>,
        page: &PageRequest<JobId>,
    ) -> Page<DeploymentView> {
        let wanted = environment.map(str::to_lowercase);
        let (mut listed, mut current) = (Vec::new(), BTreeMap::<String, (Timestamp, JobId)>::new());
        for (run_id, run) in self.state.runs_of([repo], Bound::Unbounded) {
            let jobs = Vec::from_iter(
                self.jobs_of(run_id).filter(|(id, job)| history::is_deployment(&self.state, *id, job)),
            );
            for (id, job) in jobs.into_iter().rev() {
                let name = job.environment.as_deref().unwrap_or_default().to_lowercase();
                if wanted.as_ref().is_some_and(|wanted| *wanted != name) {
                    continue;
                }
                if listed.len() <= page.limit && page.cursor.is_none_or(|cursor| id < cursor) {
                    listed.push((id, job, run));
                }
                // An older run may have been approved later.
                if job.outcome() == Some(Outcome::Succeeded) {
                    let last = current.entry(name).or_insert((job.finished_at, id));
                    *last = (job.finished_at, id).max(*last);
                }
            }
        }
        current.retain(|name, (end, _)| {
            self.state
                .deleted_deployments
                .get(&(repo, name.as_str().into()))
                .is_none_or(|deleted| *deleted < *end)
        });
        let is_current = |id| current.values().any(|(_, last)| *last == id);
        Page::take(
            page.limit,
            listed.into_iter().map(|(id, job, run)| (id, self.deployment_view(id, job, run, is_current(id)))),
        )
    }

    fn deployment_view(&self, id: JobId, job: &Job, run: &Run, is_current: bool) -> DeploymentView {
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
            status: job.outcome().map_or(job.state.as_str(), Outcome::as_str).to_owned(),
            is_current,
            finished_at: job.outcome().map(|_| job.finished_at.0),
        }
    }
}
