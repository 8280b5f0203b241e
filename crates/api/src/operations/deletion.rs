//! Deletes runs, logs and artifacts, for example because they show a password.

use crate::call::Call;
use crate::declaration::operation;
use crate::declaration::parameters::{JOB, any_text, text};
use crate::dto::Deleted;
use crate::dto::names::JOB_ID;
use crate::problem::Problem;

operation! {
    /// Delete a finished run with its logs and artifacts
    ///
    /// Also deletes its reruns and the run that they repeat, and their snapshot runs and rebuilds.
    DeleteRun: DELETE "/v1/runs/{run}" { run: String },
    access: Admin,
    limited_tokens: true,
    tag: "runs",
    answer: Deleted { 200 => "The runs were deleted." },
    errors: [NotFound, Conflict],
    handler: delete_run,
}

async fn delete_run(call: &Call<'_, DeleteRun>) -> Result<Deleted, Problem> {
    let run = call.path_run().await?;
    call.api.store.linearizable().await?;
    let deleted = call.queries().runs_deleted_with(run).iter().map(ToString::to_string).collect();
    call.commit(domain::DeleteRun { run }.into()).await?;
    Ok(Deleted { deleted })
}

operation! {
    /// Delete the logs of a run or of one of its jobs
    ///
    /// Also deletes their annotations, summaries and failed tests, and the copies that partial reruns have.
    DeleteLogs: DELETE "/v1/runs/{run}/logs" { run: String },
    access: Admin,
    limited_tokens: true,
    tag: "runs",
    query: { job: String = text("ID of one job of the run. Default: all jobs.", JOB_ID, JOB) },
    answer: Deleted { 200 => "The logs were deleted." },
    errors: [NotFound, Conflict],
    handler: delete_logs,
}

async fn delete_logs(call: &Call<'_, DeleteLogs>) -> Result<Deleted, Problem> {
    let run = call.path_run().await?;
    let job =
        call.request.param::<String>("job")?.map(|text| call.queries().resolve_job(&text)).transpose()?;
    if let Some(job) = job.filter(|job| job.run != run) {
        return Err(Problem::invalid("job", format!("{job} is not a job of run {run}")));
    }
    let command = domain::DeleteLogs { run, job: job.map(|job| job.index) };
    call.commit(command.clone().into()).await?;
    Ok(Deleted {
        deleted: call.queries().logs_deleted_by(&command).iter().map(ToString::to_string).collect(),
    })
}

operation! {
    /// Delete an artifact of a finished run
    ///
    /// Also deletes the run's earlier uploads of that name, and the copies that partial reruns and rebuilds have.
    DeleteArtifact: DELETE "/v1/runs/{run}/artifacts" { run: String },
    access: Admin,
    limited_tokens: true,
    tag: "runs",
    query: { name: String = any_text("Name of the artifact. Omit it for the files of `x-troupe.artifacts`.", "build") },
    answer: Deleted { 200 => "The artifact was deleted." },
    errors: [NotFound, Conflict],
    handler: delete_artifact,
}

async fn delete_artifact(call: &Call<'_, DeleteArtifact>) -> Result<Deleted, Problem> {
    let run = call.path_run().await?;
    let name = call.request.param::<String>("name")?.unwrap_or_default();
    call.commit(domain::DeleteRunArtifact { run, name: name.as_str().into() }.into()).await?;
    Ok(Deleted { deleted: vec![name] })
}
