//! Lists, registers and removes repositories, and lists their workflows.

use std::time::Duration;

use clock::now;
use cluster_state::ValueScope;
use domain::{Reply, RepoName};
use state_machine::Command;

use super::registration;
use crate::call::Call;
use crate::context::Context;
use crate::conversions;
use crate::dto;
use crate::dto::{PutRepoReply, RepoRemoved, RepoSwitch, RepoView, Visibility, WorkflowView};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::{Code, OrProblem as _, Problem};
pub use api_model::operations::repos::{
    GetRepo, ListRepos, ListWorkflows, PutRepo, PutVisibility, RemoveRepo, SwitchRepo,
};

const FIRST_POLL_TIMEOUT: Duration = Duration::from_secs(15);

endpoint!(ListRepos => list_repos);

async fn list_repos(call: &Call<'_, ListRepos>) -> Result<Page<RepoView>, Problem> {
    let params = call.params();
    let input = PageRequest::<RepoName>::parse(&params.limit, &params.cursor)?;
    let queries = call.queries();
    let entries = queries
        .repo_names()
        .filter(|(name, _)| input.cursor.as_ref().is_none_or(|cursor| *name > cursor))
        .filter_map(|(name, id)| Some((name, queries.view_of_repo(*id, queries.repo(*id)?))));
    Ok(Page::take(input.limit, entries))
}

endpoint!(GetRepo => get_repo);

async fn get_repo(call: &Call<'_, GetRepo>) -> Result<RepoView, Problem> {
    call.queries().repo_view(&call.request.path_param("repo")?)
}

endpoint!(ListWorkflows => list_workflows);

async fn list_workflows(call: &Call<'_, ListWorkflows>) -> Result<Page<WorkflowView>, Problem> {
    let repo = call.path_repo()?;
    let queries = call.queries();
    let triggers = queries.triggers(repo).cloned().unwrap_or_default();
    let view = |one: &domain::WorkflowSummary| {
        let is_disabled = queries.is_workflow_disabled(repo, &one.path);
        let result = queries.result_on_ref(repo, &one.path, &triggers.git_ref).map(str::to_owned);
        WorkflowView { result, ..conversions::workflow_view(one, &triggers.schedules, is_disabled, now()) }
    };
    Ok(Page::complete(triggers.workflows.iter().map(view).collect()))
}

endpoint!(PutRepo => put_repo);

async fn put_repo(call: &mut Call<'_, PutRepo>) -> Result<PutRepoReply, Problem> {
    let name: RepoName = call.request.path_param("repo")?;
    let mut input: dto::PutRepo = call.body().await?;
    // Catch up first, so that omitted fields keep their latest values. The command is refused if the
    // repository changes between this read and the commit.
    call.api.store.linearizable().await.or_problem()?;
    let (old_id, before) = call.queries().find_repo(&name).map(|(id, repo)| (id, repo.clone())).unzip();
    if input.renamed && before.is_none() {
        return Err(Problem::invalid(
            "renamed",
            format!("there is no repository {name}; give its present name in Troupe"),
        ));
    }
    let has_credentials = input.token.is_some() || input.ssh_key.is_some() || input.statuses.is_some();
    if let Some(link) = old_id.and_then(|id| call.queries().repo_link(id).cloned()) {
        let is_other_url = before.as_ref().is_some_and(|before| before.clone_url != input.clone_url);
        if has_credentials || is_other_url {
            let why = format!("{name} gets its URL and credentials from the connection {}", link.connection);
            return Err(Problem::new(Code::Conflict, why));
        }
        if input.poll_seconds.is_some_and(|seconds| seconds > 0) {
            let why = format!(
                "the connection {} already asks the forge for the changes of {name}",
                link.connection
            );
            return Err(Problem::new(Code::Conflict, why));
        }
        // The forge has the secret that the connection chose. The command line sends one with every change.
        input.webhook_secret = None;
    }
    if input.renamed && input.replace {
        return Err(Problem::invalid("replace", "a repository is either renamed or replaced"));
    }
    let is_intended = input.renamed || input.replace;
    let old_secrets = secret_names(call, &name);
    let command = registration::put_command(call.api, &name, input, before.as_ref())?;
    if let Some(old) =
        before.filter(|old| !is_intended && !domain::is_same_source(&old.clone_url, &command.clone_url))
    {
        let why = format!(
            "{name} has the URL {}, so nothing was changed\n\
             hint: if it has moved, add --renamed; for another repository add --replace, which deletes its secrets, \
             variables and caches",
            old.clone_url
        );
        return Err(Problem::new(Code::Conflict, why));
    }
    let is_polled = *command.poll_seconds > 0;
    match call.propose_and_apply(command.into()).await? {
        Reply::Repo { id, existed } => {
            if is_polled && !call.queries().has_seen_all_refs(id) {
                // Whatever is pushed after the answer must count as a change. The leader tries again if this fails.
                let first_list = Box::pin(call.api.connector.poll(&call.api.mirrors, id));
                drop(tokio::time::timeout(FIRST_POLL_TIMEOUT, first_list).await);
            }
            let new_secrets = secret_names(call, &name);
            let dropped_secrets =
                old_secrets.into_iter().filter(|secret| !new_secrets.contains(secret)).collect();
            let replaced = old_id.is_some_and(|old| old != id);
            Ok(PutRepoReply { name: name.to_string(), existed, dropped_secrets, replaced })
        }
        other => Err(Problem::unexpected_reply(other)),
    }
}

/// Returns the names of a repository's secrets, with environment secrets as `ENVIRONMENT/NAME`.
fn secret_names(call: &Context<'_>, name: &RepoName) -> Vec<String> {
    let queries = call.queries();
    let Some((repo, _)) = queries.find_repo(name) else { return Vec::new() };
    let mut all = queries.secret_names(&ValueScope::Repo(repo));
    for environment in queries.environments(repo) {
        let own = queries.secret_names(&ValueScope::Environment(repo, environment.name.to_string()));
        all.extend(own.into_iter().map(|secret| format!("{}/{secret}", environment.name)));
    }
    all
}

endpoint!(RemoveRepo => remove_repo);

async fn remove_repo(call: &Call<'_, RemoveRepo>) -> Result<RepoRemoved, Problem> {
    let name: RepoName = call.request.path_param("repo")?;
    let repo = call.queries().resolve_repo(&name)?;
    let link = call.queries().repo_link(repo).cloned();
    call.commit(Command::from(state_machine::RemoveRepo { id: repo })).await?;
    if let Some(link) = link
        && let Some(warning) =
            super::forge_repos::remove_webhook(call, &link.connection, repo, name.as_str()).await
    {
        tracing::warn!(repository = %name, warning, "removed a repository, but not its webhook");
    }
    Ok(RepoRemoved { removed: name.to_string() })
}

endpoint!(PutVisibility => put_visibility);

async fn put_visibility(call: &mut Call<'_, PutVisibility>) -> Result<Visibility, Problem> {
    let repo = call.path_repo()?;
    let visibility: Visibility = call.body().await?;
    call.commit(state_machine::SetPublic { repo, is_public: visibility.public }.into()).await?;
    Ok(visibility)
}

endpoint!(SwitchRepo => switch_repo);

async fn switch_repo(call: &mut Call<'_, SwitchRepo>) -> Result<RepoSwitch, Problem> {
    let repo = call.path_repo()?;
    let switch: RepoSwitch = call.body().await?;
    if let Some(name) = &switch.workflow {
        let path = find_workflow(call, repo, name)?;
        let command =
            state_machine::SwitchWorkflow { repo, path: path.as_str().into(), is_enabled: switch.enabled };
        call.commit(command.into()).await?;
        return Ok(RepoSwitch { workflow: Some(path), ..switch });
    }
    if let Some(link) = call.queries().repo_link(repo) {
        let why =
            format!("it has a webhook from the connection {}; enable or disable it there", link.connection);
        return Err(Problem::new(Code::Conflict, why));
    }
    call.commit(state_machine::SwitchRepo { repo, is_enabled: switch.enabled }.into()).await?;
    Ok(switch)
}

/// Returns the path of a workflow of the default branch, or of a disabled one. `name` is its path or its file's name.
fn find_workflow(call: &Call<'_, SwitchRepo>, repo: domain::RepoId, name: &str) -> Result<String, Problem> {
    let queries = call.queries();
    let listed = queries.triggers(repo).into_iter().flat_map(|triggers| triggers.workflows.iter());
    let mut paths = listed.map(|workflow| workflow.path.as_str()).chain(queries.disabled_workflows(repo));
    let found = paths.find(|path| *path == name || path.rsplit('/').next() == Some(name)).map(str::to_owned);
    let why = || {
        format!(
            "cannot find the workflow {name:?} on the default branch; `troupe workflow list` shows the files"
        )
    };
    found.ok_or_else(|| Problem::new(Code::NotFound, why()))
}
