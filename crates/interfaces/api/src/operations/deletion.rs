//! Deletes runs, logs and artifacts, for example because they show a password.

use crate::call::Call;
use crate::dto::Deleted;
use crate::endpoint::endpoint;
use crate::problem::{OrProblem as _, Problem};
pub use api_model::operations::deletion::{DeleteArtifact, DeleteLogs, DeleteRun};

endpoint!(DeleteRun => delete_run);

async fn delete_run(call: &Call<'_, DeleteRun>) -> Result<Deleted, Problem> {
    let (run, _) = call.path_run().await?;
    call.api.store.linearizable().await.or_problem()?;
    let deleted =
        call.runs().find(run.into()).await?.runs_deleted_with(run).iter().map(ToString::to_string).collect();
    call.commit(state_machine::DeleteRun { run }.into()).await?;
    Ok(Deleted { deleted })
}

endpoint!(DeleteLogs => delete_logs);

async fn delete_logs(call: &Call<'_, DeleteLogs>) -> Result<Deleted, Problem> {
    let (run, _) = call.path_run().await?;
    let job = call.query_job(&call.params().job).await?;
    if let Some(job) = job.filter(|job| job.run != run) {
        return Err(Problem::invalid("job", format!("{job} is not a job of run {run}")));
    }
    let command = state_machine::DeleteLogs { run, job: job.map(|job| job.index) };
    call.commit(command.clone().into()).await?;
    let queries = call.runs().find(run.into()).await?;
    Ok(Deleted { deleted: queries.logs_deleted_by(&command).iter().map(ToString::to_string).collect() })
}

endpoint!(DeleteArtifact => delete_artifact);

async fn delete_artifact(call: &Call<'_, DeleteArtifact>) -> Result<Deleted, Problem> {
    let (run, _) = call.path_run().await?;
    let name = call.params().name.text().unwrap_or_default();
    call.commit(state_machine::DeleteRunArtifact { run, name: name.as_str().into() }.into()).await?;
    Ok(Deleted { deleted: vec![name] })
}
