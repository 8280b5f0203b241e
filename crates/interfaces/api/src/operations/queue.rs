//! Shows the queue, and explains why jobs wait or would wait. Changes nothing.

use clock::now;
use cluster_state::Denial;
use domain::{RepoName, Subject};

use super::runs::new_run;
use crate::call::Call;
use crate::dto::{PlanView, QueueView, WhyView};
use crate::endpoint::endpoint;
use crate::page::parse_limit;
use crate::problem::{Code, Problem};
pub use api_model::operations::queue::{ExplainJob, GetQueue, PlanJob};

endpoint!(GetQueue => get_queue);

async fn get_queue(call: &Call<'_, GetQueue>) -> Result<QueueView, Problem> {
    let limit = parse_limit(&call.params().limit)?;
    let absences = call.api.unavailable_nodes().await;
    call.queries().scan(move |queries| queries.queue_view(now(), absences, limit)).await
}

endpoint!(ExplainJob => explain_job);

async fn explain_job(call: &Call<'_, ExplainJob>) -> Result<WhyView, Problem> {
    // Catch up with the leader: the job may have been submitted through another node a moment ago.
    let (id, queries) = call.path_job_catching_up(|queries, id| queries.job(id).is_some()).await?;
    let why = call.api.explain_job(&queries, id).await?;
    why.ok_or_else(|| Problem::not_found("job", &id))
}

endpoint!(PlanJob => plan_job);

async fn plan_job(call: &mut Call<'_, PlanJob>) -> Result<PlanView, Problem> {
    let job = new_run(call.body().await?)?.jobs.remove(0);
    let queries = call.queries();

    let repo = call.params().repo.parse::<RepoName>()?.map(|name| queries.resolve_repo(&name)).transpose()?;
    if !queries.can_see(Subject::owner(repo)) {
        return Err(Problem::new(Code::Forbidden, Denial::NoAdHocJobs.to_string()));
    }
    let accepted = call.api.admit_new_jobs().and_then(|()| queries.check_open_limits(repo, 1));
    let refusal = accepted.err().map(|problem| problem.detail);
    let absences = call.api.unavailable_nodes().await;
    queries.scan(move |queries| queries.plan_view(repo, &job, now(), absences, refusal)).await
}
