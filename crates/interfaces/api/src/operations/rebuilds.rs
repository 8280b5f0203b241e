//! Rebuilds jobs, and compares runs.

use clock::now;
use domain::{Right, RunId};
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
    let job = call.visible_path_job().await?;
    call.api.admit_new_jobs()?;
    let params = call.params();
    let command = state_machine::RebuildJob {
        id: RunId::from_parts(now(), rand::random()),
        job,
        with_secrets: params.with_secrets.is_true()?,
        on_any_node: params.any_node.is_true()?,
        sender: Some(call.caller.sender()),
        key: call.request.idempotency_key(call.caller.token)?,
    };
    created_run(call.propose_and_apply(command.into()).await?)
}

endpoint!(CompareRuns => compare_runs);

async fn compare_runs(call: &Call<'_, CompareRuns>) -> Result<ComparisonView, Problem> {
    let (run, queries) = call.path_run().await?;
    // The values of variables are not public.
    queries.require_for_run(Right::Read, run)?;
    let base = match call.params().base.parse()? {
        Some(key) => call.runs().resolve_run(key).await?.0,
        None => {
            let none = || {
                Problem::new(
                    Code::NotFound,
                    "found no earlier run of this workflow and ref; name the run to compare with",
                )
            };
            queries.runs(call.api).default_base(run).await?.ok_or_else(none)?
        }
    };
    let queries = call.runs().find_all(&[base.into(), run.into()]).await?;
    queries.require_for_run(Right::Read, base)?;
    let _permit = COMPARISON_PERMITS.acquire().await.map_err(Problem::internal)?;
    queries.compare(&queries.storage(call.api), [base, run]).await
}
