//! Lists and shows jobs and their attempts, and approves or rejects jobs that wait for a review.

use clock::now;
use domain::{Attempt, AttemptId, Command, JobId, Subject};
use futures::future::join_all;

use super::artifacts;
use crate::call::Call;
use crate::context::Context;
use crate::dto::names::JOB_STATES;
use crate::dto::{AttemptView, JobView, ReviewReply};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;
pub use api_model::operations::jobs::{ApproveJob, GetAttempt, GetJob, ListAttempts, ListJobs, RejectJob};

endpoint!(ListJobs => list_jobs);

async fn list_jobs(call: &Call<'_, ListJobs>) -> Result<Page<JobView>, Problem> {
    let page = PageRequest::<JobId>::from_request(call.request)?;
    let filter = call.request.choice("state", &JOB_STATES)?;
    let to_review = call.request.param("to_review")?.unwrap_or(false);
    let mut queries = call.queries();
    if queries.has_old_runs() && filter.is_none_or(|name| name == "finished") && !to_review {
        queries = queries.with_job_page(call.api, page).await?;
    }
    queries.scan(move |queries| queries.job_page(page, filter, to_review, now())).await
}

endpoint!(GetJob => get_job);

async fn get_job(call: &Call<'_, GetJob>) -> Result<JobView, Problem> {
    let id = call.path_job()?;
    let queries = call.queries();
    let job = queries.job(id).ok_or_else(|| Problem::not_found("job", &id))?;
    Ok(queries.job_view_builder(now())(id, job))
}

endpoint!(ListAttempts => list_attempts);

async fn list_attempts(call: &Call<'_, ListAttempts>) -> Result<Page<AttemptView>, Problem> {
    let job = call.path_job()?;
    let queries = call.queries();
    if queries.job(job).is_none() {
        return Err(Problem::not_found("job", &job));
    }
    let views: Vec<_> = queries.attempts_of(job).map(|(id, attempt)| view(call, *id, attempt)).collect();
    Ok(Page::complete(join_all(views).await))
}

endpoint!(GetAttempt => get_attempt);

async fn get_attempt(call: &Call<'_, GetAttempt>) -> Result<AttemptView, Problem> {
    let (id, queries) = (call.path_attempt()?, call.queries());
    let attempt = queries.attempt(id).ok_or_else(|| Problem::not_found("attempt", &id))?;
    Ok(view(call, id, attempt).await)
}

async fn view(call: &Context<'_>, id: AttemptId, attempt: &Attempt) -> AttemptView {
    let (artifacts, artifacts_incomplete) = artifacts::list_first_page(call, id).await;
    AttemptView { artifacts, artifacts_incomplete, ..call.queries().attempt_view(id, attempt) }
}

endpoint!(ApproveJob => approve_job);

async fn approve_job(call: &Call<'_, ApproveJob>) -> Result<ReviewReply, Problem> {
    review(call, true).await
}

endpoint!(RejectJob => reject_job);

async fn reject_job(call: &Call<'_, RejectJob>) -> Result<ReviewReply, Problem> {
    review(call, false).await
}

async fn review(call: &Context<'_>, approve: bool) -> Result<ReviewReply, Problem> {
    let job = call.path_job()?;
    if !call.can_see(Subject::Run(job.run)).await? {
        return Err(Problem::not_found("job", &job));
    }
    // Whoever has pushed the commit must not approve, also if the run of that push has left memory.
    let queries = call.queries();
    if let Some(run) = queries.run(job.run).filter(|run| run.outcome.is_none() && queries.has_old_runs())
        && let Some(repo) = run.repo
    {
        queries
            .with_runs_of_commit(call.api, repo, run.event.status_commit())
            .await?
            .check_reviewer(job, approve)?;
    }
    call.commit(Command::from(domain::ReviewJob { job, approve, sender: call.caller.sender() })).await?;
    Ok(ReviewReply { job: job.to_string(), approved: approve })
}
