//! Lists and shows jobs and their attempts, and approves or rejects jobs that wait for a review.

use clock::now;
use domain::{Attempt, AttemptId, JobId};
use futures::future::join_all;
use state_machine::Command;

use super::artifacts;
use crate::call::Call;
use crate::context::Context;
use crate::dto::names::JOB_STATES;
use crate::dto::{AttemptView, JobView, ReviewReply};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;
use crate::query::RunQueries;
use crate::services::Api;
pub use api_model::operations::jobs::{ApproveJob, GetAttempt, GetJob, ListAttempts, ListJobs, RejectJob};

endpoint!(ListJobs => list_jobs);

async fn list_jobs(call: &Call<'_, ListJobs>) -> Result<Page<JobView>, Problem> {
    let params = call.params();
    let page = PageRequest::<JobId>::parse(&params.limit, &params.cursor)?;
    let filter = params.state.one_of(&JOB_STATES)?;
    let to_review = params.to_review.is_true()?;
    call.runs().job_page(page, filter, to_review).await
}

endpoint!(GetJob => get_job);

async fn get_job(call: &Call<'_, GetJob>) -> Result<JobView, Problem> {
    let (id, queries) = call.path_job().await?;
    let job = queries.job(id).ok_or_else(|| Problem::not_found("job", &id))?;
    let overrun = queries.overrun(call.api, id).await;
    Ok(JobView { overrun, ..queries.job_view_builder(now())(id, job) })
}

endpoint!(ListAttempts => list_attempts);

async fn list_attempts(call: &Call<'_, ListAttempts>) -> Result<Page<AttemptView>, Problem> {
    let (job, queries) = call.path_job().await?;
    if queries.job(job).is_none() {
        return Err(Problem::not_found("job", &job));
    }
    let views: Vec<_> =
        queries.attempts_of(job).map(|(id, attempt)| view(&queries, call.api, *id, attempt)).collect();
    Ok(Page::complete(join_all(views).await))
}

endpoint!(GetAttempt => get_attempt);

async fn get_attempt(call: &Call<'_, GetAttempt>) -> Result<AttemptView, Problem> {
    let (id, queries) = call.path_attempt().await?;
    let attempt = queries.attempt(id).ok_or_else(|| Problem::not_found("attempt", &id))?;
    Ok(view(&queries, call.api, id, attempt).await)
}

async fn view(queries: &RunQueries, api: &Api, id: AttemptId, attempt: &Attempt) -> AttemptView {
    let (artifacts, artifacts_incomplete) = artifacts::list_first_page(queries, api, id).await;
    AttemptView { artifacts, artifacts_incomplete, ..queries.attempt_view(id, attempt) }
}

endpoint!(ApproveJob => approve_job);

async fn approve_job(call: &Call<'_, ApproveJob>) -> Result<ReviewReply, Problem> {
    review(call, true, call.params().comment.text()).await
}

endpoint!(RejectJob => reject_job);

async fn reject_job(call: &Call<'_, RejectJob>) -> Result<ReviewReply, Problem> {
    review(call, false, call.params().comment.text()).await
}

async fn review(call: &Context<'_>, approve: bool, comment: Option<String>) -> Result<ReviewReply, Problem> {
    let job = call.visible_path_job().await?;
    call.queries().open_work().refuse_group(job)?;
    call.runs().check_reviewer(job, approve).await?;
    // Terminals and commit statuses show the comment too.
    let comment = common::text::one_line(&comment.unwrap_or_default()).into();
    call.commit(Command::from(state_machine::ReviewJob {
        job,
        approve,
        sender: call.caller.sender(),
        comment,
    }))
    .await?;
    Ok(ReviewReply { job: job.to_string(), approved: approve })
}
