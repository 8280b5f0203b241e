//! Lists, stores and removes the environments of a repository.

use domain::{JobId, Outcome};
use state_machine::Command;

use crate::call::Call;
use crate::dto;
use crate::dto::{EnvironmentRemoved, EnvironmentView, PutEnvironmentReply};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::{OrProblem as _, Problem};
pub use api_model::operations::environments::{ListEnvironments, PutEnvironment, RemoveEnvironment};

endpoint!(ListEnvironments => list_environments);

async fn list_environments(call: &Call<'_, ListEnvironments>) -> Result<Page<EnvironmentView>, Problem> {
    let repo = call.path_repo()?;
    let queries = call.queries();
    let items = queries.environments(repo).map(|one| queries.environment_view(repo, one)).collect();
    Ok(Page::complete(items))
}

endpoint!(PutEnvironment => put_environment);

async fn put_environment(call: &mut Call<'_, PutEnvironment>) -> Result<PutEnvironmentReply, Problem> {
    let repo = call.path_repo()?;
    let name: String = call.request.path_param("environment")?;
    let dto::PutEnvironment { approval, prevent_self_review, refs, wait_seconds, reviewers } =
        call.body().await?;
    if approval.is_none() {
        // The stored `approval` is kept, so read its latest value: another node may just have turned it on.
        call.api.store.linearizable().await.or_problem()?;
    }
    let queries = call.queries();
    let stored = queries.environment(repo, &name);
    // Keep a reviewer whose person or token was removed if the list still has them. Otherwise an edit could not
    // save the list that it has read.
    let resolve = |text: &String| {
        let mut listed = stored.iter().flat_map(|stored| stored.reviewers.iter());
        let same = listed.find(|one| queries.principal_name(one) == *text).cloned();
        same.map_or_else(|| queries.resolve_principal("reviewers", text), Ok)
    };
    let reviewers: Option<Vec<_>> = reviewers.map(|all| all.iter().map(resolve).collect()).transpose()?;
    let has_reviewers = reviewers.as_ref().is_some_and(|all| !all.is_empty());
    if has_reviewers && approval == Some(false) {
        return Err(Problem::invalid("reviewers", "an environment with reviewers needs approval"));
    }
    let approval = approval.or(has_reviewers.then_some(true));
    let known = stored.map(|known| known.approval);
    let existed = known.is_some();
    let command = Command::from(state_machine::PutEnvironment {
        repo,
        name: name.clone(),
        approval: approval.or(known).unwrap_or(false),
        prevent_self_review: prevent_self_review.into(),
        refs: refs.into(),
        wait_seconds: wait_seconds.into(),
        reviewers: reviewers.into(),
    });
    let waiting = queries.jobs_in_review(repo, &name);
    call.commit(command).await?;
    let queries = call.queries().open_work();
    let mut warnings = queries.environment_warnings(repo, &name);
    let has_failed =
        |id: &&JobId| queries.job(**id).is_some_and(|job| job.outcome() == Some(Outcome::Failed));
    let failed = waiting.iter().filter(has_failed);
    warnings.extend(failed.map(|job| format!("job {job} was waiting, and has failed under the new rules")));
    Ok(PutEnvironmentReply { name, existed, warnings })
}

endpoint!(RemoveEnvironment => remove_environment);

async fn remove_environment(call: &Call<'_, RemoveEnvironment>) -> Result<EnvironmentRemoved, Problem> {
    let repo = call.path_repo()?;
    let name: String = call.request.path_param("environment")?;
    let ready = call.queries().ready_jobs_of_environment(repo, &name);
    call.commit(Command::from(state_machine::RemoveEnvironment { repo, name: name.clone() })).await?;
    let queries = call.queries().open_work();
    let failed = ready
        .into_iter()
        .filter(|id| queries.job(*id).is_some_and(|job| job.outcome() == Some(Outcome::Failed)));
    let warnings =
        failed.map(|job| format!("job {job} was waiting, and has failed without its environment")).collect();
    Ok(EnvironmentRemoved { removed: name, warnings })
}
