//! Lists a repository's deployments, and says what one would change.

mod changes;
mod warnings;

use domain::{JobId, Run};

use crate::call::Call;
use crate::dto::{DeploymentPreview, DeploymentView, DeploymentWarning};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::{Code, Problem};
use crate::query::Runs;
pub use api_model::operations::deployments::{ListDeployments, PreviewDeployment};

endpoint!(ListDeployments => list_deployments);

async fn list_deployments(call: &Call<'_, ListDeployments>) -> Result<Page<DeploymentView>, Problem> {
    let params = call.params();
    let page = PageRequest::<JobId>::parse(&params.limit, &params.cursor)?;
    let repo = call.path_repo()?;
    let environment = params.environment.text();
    call.runs().deployment_page(repo, environment, page).await
}

endpoint!(PreviewDeployment => preview_deployment);

async fn preview_deployment(call: &Call<'_, PreviewDeployment>) -> Result<DeploymentPreview, Problem> {
    let (id, queries) = call.path_job().await?;
    let id = queries.job_with_environment(id).unwrap_or(id);
    let (job, run) =
        queries.job(id).zip(queries.run(id.run)).ok_or_else(|| Problem::not_found("job", &id))?;
    let Some((repo, name)) = run.repo.zip(job.environment.as_deref()) else {
        queries.refuse_group(id)?;
        return Err(Problem::new(Code::Conflict, format!("job {id} has no environment")));
    };
    let runs = call.runs();
    let state = runs.environment_state(repo, name).await?.unwrap_or_default();
    let (verdict, of_commit) = runs.verdict_view(repo, run.event.commit.clone()).await?;
    let changes = match &state.current {
        _ if !queries.is_deploying_job(id) => None,
        Some(current) => Some(Box::pin(changes::between(call.api, repo, current, &run.event)).await),
        None => state.is_current_deleted.then_some(Err(changes::Error::DeletedRun)),
    };
    let mut all = warnings::about_checks(&of_commit, id, &verdict);
    all.extend(changes.as_ref().and_then(|changes| warnings::about_changes(name, changes)));
    all.extend(warnings::about_others(&queries, id, run, &state));
    all.sort();
    Ok(DeploymentPreview {
        environment: name.to_owned(),
        verdict,
        current: state.current,
        changes: changes.and_then(Result::ok),
        warnings: all.iter().map(warnings::Warning::view).collect(),
    })
}

/// Returns the warnings about the checks of a job's commit. Unlike a preview, it asks neither git nor the forge.
pub async fn warnings_about_checks(
    runs: &Runs<'_>,
    job: JobId,
    run: &Run,
) -> Result<Vec<DeploymentWarning>, Problem> {
    let Some(repo) = run.repo else { return Ok(Vec::new()) };
    let (verdict, of_commit) = runs.verdict_view(repo, run.event.commit.clone()).await?;
    let mut all = warnings::about_checks(&of_commit, job, &verdict);
    all.sort();
    Ok(all.iter().map(warnings::Warning::view).collect())
}
