//! Rebuilds jobs, and compares runs.

use clock::now;
use domain::{Right, RunId, Subject};
use tokio::sync::Semaphore;

use super::runs::created_run;
use crate::call::Call;
use crate::declaration::operation;
use crate::declaration::parameters::{IDEMPOTENCY_KEY, RUN, flag, text};
use crate::dto::names::RUN_KEY;
use crate::dto::{ComparisonView, CreatedRun};
use crate::problem::{Code, Problem};

/// A comparison holds the lists of two artifacts in memory.
static COMPARISON_PERMITS: Semaphore = Semaphore::const_new(2);

operation! {
    /// Rebuild a job to check its artifacts
    ///
    /// A new run repeats the job on another node, from the recorded commits and images, without caches. Its field
    /// `rebuilds` has the result.
    RebuildJob: POST "/v1/jobs/{job}/rebuild" { job: String },
    access: Submit,
    limited_tokens: true,
    tag: "jobs",
    query: {
        with_secrets: bool = flag("True to give it the job's secrets, environment and permissions. It may then deploy."),
        any_node: bool = flag("True to allow the node that ran the job."),
    },
    headers: [IDEMPOTENCY_KEY],
    answer: CreatedRun {
        201 => "The new run was committed by a quorum.",
        200 if |run| run.duplicate => "The key was used before; this is the run created then.",
    },
    errors: [NotFound, Conflict, QueueFull],
    handler: rebuild_job,
}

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

operation! {
    /// Compare a run with another
    CompareRuns: GET "/v1/runs/{run}/comparison" { run: String },
    access: Read,
    limited_tokens: true,
    tag: "runs",
    query: {
        base: String = text(
            "ID of the other run. Default: the run that this one repeats, or else the previous of its workflow and ref.",
            RUN_KEY,
            RUN,
        ),
    },
    answer: ComparisonView { 200 => "What differs." },
    errors: [NotFound, Unavailable, OutputUnavailable],
    handler: compare_runs,
}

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
