//! Lists a repository's deployments, says what one would change, and rolls back to one.

mod changes;
mod setbacks;
mod warnings;

use domain::{JobId, Run, RunId};

use self::warnings::Warning;
use super::runs::created_run;
use crate::call::Call;
use crate::dto::{CreatedRun, DeploymentPreview, DeploymentView, DeploymentWarning};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::{Code, Problem};
use crate::query::Runs;
pub use api_model::operations::deployments::{ListDeployments, PreviewDeployment, RollBack};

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
    let plan = call.params().rollback.is_true()?.then(|| queries.plan_rollback(id)).transpose()?;
    let id = queries.job_with_environment(id).unwrap_or(id);
    let (job, run) =
        queries.job(id).zip(queries.run(id.run)).ok_or_else(|| Problem::not_found("job", &id))?;
    let Some((repo, name)) = run.repo.zip(job.environment.as_deref()) else {
        queries.refuse_group(id)?;
        let why = if job.form == domain::JobForm::Undecided {
            ", or none yet: it depends on the jobs that it needs"
        } else {
            ""
        };
        return Err(Problem::new(Code::Conflict, format!("job {id} has no environment{why}")));
    };
    let runs = call.runs();
    let state = runs.environment_state(repo, name).await?.unwrap_or_default();
    let (verdict, of_commit) = runs.verdict_view(repo, run.event.commit.clone()).await?;
    let changes = match &state.current {
        _ if !queries.is_deploying_job(id) => None,
        Some(current) => Some(Box::pin(changes::between(call.api, repo, current, &run.event)).await),
        None => state.is_current_deleted.then_some(Err(changes::Error::DeletedRun)),
    };
    let rollback = plan.as_ref().map(|plan| &plan.rollback).or(run.rollback.as_deref());

    let mut all = warnings::about_checks(&of_commit, id, &verdict);
    let of_changes = changes.as_ref().and_then(|changes| warnings::about_changes(name, changes));
    // Going back is what a rollback is for, unless something else was deployed while it waited.
    let is_overtaken =
        plan.is_none() && state.current.as_ref().is_some_and(|one| one.finished_at > Some(run.created_at.0));
    let is_meant = rollback.is_some() && !is_overtaken;
    all.extend(of_changes.filter(|warning| !is_meant || !matches!(warning, Warning::GoesBack { .. })));
    all.extend(warnings::about_others(&queries, id, run, &state));
    all.extend(queries.lacks_approver(id, plan.is_some()).then_some(Warning::NoApprover));
    if plan.is_none() && job.outcome().is_some() {
        let (environments, followers) = queries.side_effects_of_rerun(id);
        all.extend((!environments.is_empty()).then_some(Warning::OtherEnvironments(environments)));
        all.extend((!followers.is_empty()).then_some(Warning::StartsFollowers(followers)));
    }
    if queries.is_deploying_job(id) && !matches!(changes, Some(Err(_))) {
        let candidate = setbacks::Candidate { api: call.api, repo, event: &run.event, environment: &state };
        let head = queries.head_of_branch(run).filter(|_| rollback.is_none());
        let found = Box::pin(about_setbacks(&candidate, head)).await;
        all.extend(found.unwrap_or_else(|error| vec![Warning::ChangesUnknown(error.to_string())]));
    }
    all.sort();

    let started = plan.iter().flat_map(|plan| &plan.jobs).filter_map(|id| queries.job(*id));
    Ok(DeploymentPreview {
        environment: name.to_owned(),
        verdict,
        current: state.current,
        changes: changes.and_then(Result::ok),
        warnings: all.iter().map(Warning::view).collect(),
        rollback: rollback.map(Into::into),
        starts: started.map(|job| job.name.to_string()).collect(),
        outputs: queries.needed_outputs(id),
    })
}

async fn about_setbacks(
    candidate: &setbacks::Candidate<'_>,
    head_of_branch: Option<Option<&str>>,
) -> Result<Vec<Warning>, changes::Error> {
    let mut all = candidate.warnings().await?;
    if let Some(head) = head_of_branch
        && candidate.has_left_branch(head).await?
    {
        all.push(Warning::LeftBranch(candidate.event.git_ref.trim_start_matches("refs/heads/").to_owned()));
    }
    Ok(all)
}

endpoint!(RollBack => roll_back);

async fn roll_back(call: &Call<'_, RollBack>) -> Result<CreatedRun, Problem> {
    let to = call.visible_path_job().await?;
    call.api.admit_new_jobs()?;
    let command = state_machine::StartRollback {
        id: RunId::from_parts(clock::now(), rand::random()),
        to,
        reason: common::text::one_line(&call.params().reason.text().unwrap_or_default()),
        sender: call.caller.sender(),
        key: call.request.idempotency_key(call.caller.token)?,
    };
    created_run(call.propose_and_apply(command.into()).await?)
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
    Ok(all.iter().map(Warning::view).collect())
}
