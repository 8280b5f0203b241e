//! Lists a repository's deployments, says what one would change, and rolls back to one.

mod changes;
mod setbacks;
mod warnings;

use std::collections::BTreeSet;

use cluster_state::RollbackPlan;
use domain::{JobId, Material, Rollback, Run, RunId};

use self::warnings::Warning;
use super::runs::created_run;
use crate::call::Call;
use crate::dto::{CreatedRun, DeploymentPreview, DeploymentRecord, DeploymentView, DeploymentWarning};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::{Code, Problem};
use crate::query::{RunQueries, Runs};
use crate::services::Api;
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
    if let Some(plan) = &plan {
        Box::pin(check_commits(call.api, &queries, id.run, &plan.rollback)).await?;
    }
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
    let (mut state, replaced) = Box::pin(runs.state_before(&queries, id, repo, name)).await?;
    // A rollback repeats all regions, so it also replaces a run that has reached only some of them.
    if plan.is_none() || replaced.as_ref().is_some_and(|one| one.is_current) {
        state.current = replaced;
    }
    let is_repeated = plan.is_some() || queries.reruns_as_rollback(id);
    let is_running = job.attempts > 0 && job.outcome().is_none();
    let record = if is_repeated || is_running {
        queries.deployment_record(id)
    } else {
        Box::pin(planned_record(&runs, id, state.current.as_ref())).await
    };
    let commit = record.commit.as_ref().unwrap_or(&run.event.commit);
    let (verdict, of_commit) = runs.verdict_view(repo, commit.clone()).await?;
    let changes = match &state.current {
        _ if !queries.is_deploying_job(id) => None,
        Some(current) => {
            let from = (current.git_ref.as_str(), current.deployed_commit());
            Some(Box::pin(changes::between(call.api, repo, from, (&run.event.git_ref, commit))).await)
        }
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
    all.extend(queries.missing_approver(id, plan.is_some()).map(Warning::NoApprover));
    if plan.is_none() && job.outcome().is_some() {
        let (environments, followers) = queries.side_effects_of_rerun(id);
        all.extend((!environments.is_empty()).then_some(Warning::OtherEnvironments(environments)));
        all.extend((!followers.is_empty()).then_some(Warning::StartsFollowers(followers)));
    }
    all.extend(about_variables(&queries, plan.as_ref(), run));
    let repeated_run = if plan.is_some() { Some(id.run) } else { rollback.map(|one| one.to.run) };
    all.extend(repeated_run.and_then(|run| warnings::about_repeated_run(&queries, run, name)));
    if !is_repeated && !is_running {
        all.extend(warnings::about_refs(&queries, id, &record));
    }
    if queries.is_deploying_job(id) && !matches!(changes, Some(Err(_))) {
        let candidate = setbacks::Candidate {
            api: call.api,
            repo,
            git_ref: &run.event.git_ref,
            commit,
            environment: &state,
        };
        let head = queries.head_of_branch(run).filter(|_| rollback.is_none() && record.commit.is_none());
        let found = Box::pin(about_setbacks(&candidate, head)).await;
        all.extend(found.unwrap_or_else(|error| vec![Warning::ChangesUnknown(error.to_string())]));
    }
    all.sort();

    let started = plan.iter().flat_map(|plan| &plan.jobs);
    Ok(DeploymentPreview {
        environment: name.to_owned(),
        verdict,
        current: state.current,
        changes: changes.and_then(Result::ok),
        warnings: all.iter().map(Warning::view).collect(),
        rollback: rollback.map(Into::into),
        starts: started.map(|id| queries.full_job_name(*id)).collect(),
        outputs: queries.needed_outputs(id),
        record,
    })
}

/// The previous deployment may be an old one, so this loads its run.
async fn planned_record(runs: &Runs<'_>, id: JobId, previous: Option<&DeploymentView>) -> DeploymentRecord {
    let previous = previous.and_then(|one| one.job.parse::<JobId>().ok());
    let wanted = Vec::from_iter(previous.into_iter().chain([id]).map(|job| job.run));
    runs.find_available(&wanted).await.planned_record(id, previous)
}

/// Warns of the changed variables of a planned rollback, or of one that has begun.
fn about_variables(queries: &RunQueries, plan: Option<&RollbackPlan>, run: &Run) -> Option<Warning> {
    let repeated = match plan {
        Some(plan) => plan.jobs.clone(),
        None => vec![run.rollback.as_ref()?.to],
    };
    let names = BTreeSet::from_iter(repeated.into_iter().flat_map(|id| queries.changed_variables(id)));
    (!names.is_empty()).then_some(Warning::VariablesChanged(names))
}

/// Fails if a commit that a rollback needs of its own repository is gone. Otherwise one job might deploy before the next
/// one finds that out. Only a job can ask for another repository, and it also reports a forge that does not answer.
async fn check_commits(
    api: &Api,
    queries: &RunQueries,
    run: RunId,
    rollback: &Rollback,
) -> Result<(), Problem> {
    let Some((repo, run)) = queries.run(run).and_then(|run| Some((run.repo?, run))) else { return Ok(()) };
    // A node makes the merge of a pull request itself.
    let is_merge =
        |one: &Material| run.event.merge.as_deref().is_some_and(|merge| merge.commit == one.digest);
    let all = rollback.jobs.iter().flat_map(|job| &job.checkouts);
    let own = all.filter(|one| one.repository_and_ref().0 == Material::OWN_REPOSITORY && !is_merge(one));
    let commits =
        Vec::from_iter(BTreeSet::from_iter(own.map(|one| (one.resolved_ref(), one.digest.as_str()))));
    if commits.is_empty() {
        return Ok(());
    }

    match changes::fetch(api, repo, &commits).await {
        Err(changes::Error::Git(git::Error::NoSuchCommit { wanted: Some(commit), .. })) => Err(Problem::new(
            Code::Conflict,
            format!("cannot roll back: the repository no longer has the deployment's commit {commit}"),
        )),
        _ => Ok(()),
    }
}

async fn about_setbacks(
    candidate: &setbacks::Candidate<'_>,
    head_of_branch: Option<Option<&str>>,
) -> Result<Vec<Warning>, changes::Error> {
    let mut all = candidate.warnings().await?;
    if let Some(head) = head_of_branch
        && candidate.has_left_branch(head).await?
    {
        all.push(Warning::LeftBranch(candidate.git_ref.trim_start_matches("refs/heads/").to_owned()));
    }
    Ok(all)
}

endpoint!(RollBack => roll_back);

async fn roll_back(call: &Call<'_, RollBack>) -> Result<CreatedRun, Problem> {
    let to = call.visible_path_job().await?;
    call.api.admit_new_jobs()?;
    // The command makes the plan again, and gives all other refusals.
    let queries = call.runs().find_available(&[to.run]).await;
    if let Ok(plan) = queries.plan_rollback(to) {
        Box::pin(check_commits(call.api, &queries, to.run, &plan.rollback)).await?;
    }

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
