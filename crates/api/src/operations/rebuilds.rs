//! Rebuilds jobs, and compares runs.

use clock::now;
use domain::{Right, RunId, Subject};
use tokio::sync::Semaphore;

use super::runs::created_run;
use crate::call::Call;
use crate::dto::{ComparisonView, CreatedRun};
use crate::endpoint::endpoint;
use crate::problem::{Code, Problem};
pub use api_model::operations::rebuilds::{CompareRuns, RebuildJob};

/// A comparison holds the lists of two artifacts in memory.
static COMPARISON_PERMITS: Semaphore = Semaphore::const_new(2);

endpoint!(RebuildJob => rebuild_job);

async fn rebuild_job(call: &Call<'_, RebuildJob>) -> Result<CreatedRun, Problem> {
    let job = call.path_job()?;
    if !call.can_see(Subject::Run(job.run)).await? {
        return Err(Problem::not_found("job", &job));
    }
    call.api.admit_new_jobs()?;
    let command = domain::RebuildJob {
        id: RunId::from_parts(now(), rand::random()),
        job,
        with_secrets: call.request.param("with_secrets")?.unwrap_or(false),
        on_any_node: call.request.param("any_node")?.unwrap_or(false),
        sender: Some(call.caller.sender()),
        key: call.request.idempotency_key(call.caller.token)?,
    };
    created_run(call.propose_and_apply(command.into()).await?)
}

endpoint!(CompareRuns => compare_runs);

async fn compare_runs(call: &Call<'_, CompareRuns>) -> Result<ComparisonView, Problem> {
    let run = call.path_run().await?;
    // The values of variables are not public.
    call.queries().require(Right::Read, Subject::Run(run))?;
    let base = match call.request.param("base")? {
        Some(key) => call.api.resolve_run(call.caller, key).await?,
        None => {
            let none = || {
                Problem::new(
                    Code::NotFound,
                    "found no earlier run of this workflow and ref; name the run to compare with",
                )
            };
            let queries = call.queries().with_previous_run(call.api, run).await;
            queries.scan(move |queries| queries.default_base(run)).await?.ok_or_else(none)?
        }
    };
    let queries = call.queries().with_named(call.api, &[base.into(), run.into()]).await?;
    queries.require(Right::Read, Subject::Run(base))?;
    let _permit = COMPARISON_PERMITS.acquire().await.map_err(Problem::internal)?;
    queries.compare(&queries.storage(call.api), [base, run]).await
}
