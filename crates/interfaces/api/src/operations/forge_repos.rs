//! Lists, enables and disables the repositories of a connected forge.

use std::collections::BTreeSet;

use cluster_state::{Inactivity, ValueScope};
use domain::{PersonId, Reply, RepoName, Right, Subject};
use forge_api::ForgeRepo;
use forge_sync::{Enabling, Server};

use crate::call::Call;
use crate::context::Context;
use crate::dto::{ForgeRepoView, RepoDisabled, RepoEnabled};
use crate::endpoint::endpoint;
use crate::migration::left_behind;
use crate::page::Page;
use crate::problem::{Code, IntoProblem as _, OrProblem as _, Problem};
pub use api_model::operations::forge_repos::{DisableRepo, EnableRepo, ListForgeRepos};

/// Who asks about a forge's repositories.
enum Asker {
    /// The forge is asked with the connection's token.
    Administrator,
    /// The forge is asked with this person's token.
    Person(PersonId),
}

async fn open(call: &Context<'_>) -> Result<(Server, Asker), Problem> {
    let name = call.request.path_values.get("connection");
    let queries = call.queries();
    let asker = if queries.has_right(Right::Admin, Subject::Cluster) {
        Asker::Administrator
    } else {
        Asker::Person(call.person()?)
    };
    if queries.me_view().is_some_and(|me| me.token.repos.is_some()) {
        return Err(Problem::new(
            Code::Forbidden,
            "a token that is limited to some repositories cannot enable any",
        ));
    }
    if !queries.own_forges().contains(&name) {
        return Err(Problem::new(
            Code::NotFound,
            format!("you have no connection to a forge named {name:.40?}"),
        ));
    }
    Ok((call.api.connector.server(name).await.or_problem()?, asker))
}

endpoint!(ListForgeRepos => list_forge_repos);

async fn list_forge_repos(call: &Call<'_, ListForgeRepos>) -> Result<Page<ForgeRepoView>, Problem> {
    let (server, asker) = open(call).await?;
    let mut repos = match asker {
        Asker::Administrator => repos_of_organizations(&server).await?,
        Asker::Person(person) => server
            .repos_of(person)
            .await
            .or_problem()?
            .into_iter()
            .filter(|repo| may_enable(&server, repo))
            .collect(),
    };
    repos.sort_by_cached_key(|repo| repo.full_name.to_lowercase());
    let queries = call.queries();
    let view = |repo: ForgeRepo| ForgeRepoView {
        enabled: queries
            .linked_repo(&server.name, repo.id)
            .is_some_and(|id| queries.inactivity(id) != Some(Inactivity::Disabled)),
        name: repo.full_name,
        public: repo.is_public,
    };
    Ok(Page::complete(repos.into_iter().map(view).collect()))
}

fn may_enable(server: &Server, repo: &ForgeRepo) -> bool {
    repo.right == Some(Right::Admin) && server.settings.lists_owner_of(&repo.full_name)
}

/// Leaves out an organisation that the connection cannot see, unless it sees none.
async fn repos_of_organizations(server: &Server) -> Result<Vec<ForgeRepo>, Problem> {
    let organizations: BTreeSet<_> =
        server.settings.groups.iter().filter_map(|group| group.split('/').next()).collect();
    let mut repos = Vec::new();
    let mut missing = None;
    for organization in organizations {
        match server.organization_repos(organization).await {
            Err(error @ forge_sync::Error::Server(forge_api::Error::NotFound(_))) => missing = Some(error),
            found => repos.extend(found.or_problem()?),
        }
    }
    missing.filter(|_| repos.is_empty()).map_or(Ok(repos), |error| Err(error.into_problem()))
}

endpoint!(EnableRepo => enable_repo);

async fn enable_repo(call: &Call<'_, EnableRepo>) -> Result<RepoEnabled, Problem> {
    let (server, repo) = open_repo(call).await?;
    let mut enabled = enable(call, &server, &repo, Enabling::WithForgeRules(None)).await?;
    let queries = call.queries();
    if queries.linked_repo(&server.name, repo.id).is_some_and(|id| queries.shadow(id).is_some()) {
        enabled
            .warnings
            .push("it is in shadow, and reports nothing; `troupe migrate --apply` ends that".to_owned());
    }
    enabled.warnings.extend(name_left_behind(call, &server, &repo).await.unwrap_or_default());
    Ok(enabled)
}

/// Returns None if the forge does not list its values. Enabling needs no right to them.
async fn name_left_behind(call: &Context<'_>, server: &Server, repo: &ForgeRepo) -> Option<Vec<String>> {
    let token = server.token_for(&repo.full_name).await.ok()?;
    let in_forge = server.api(&token).ok()?.actions_values(repo).await.ok()?;
    let queries = call.queries();
    let scope = ValueScope::Repo(queries.linked_repo(&server.name, repo.id)?);
    Some(left_behind::warnings(&queries, &repo.full_name, &scope, &in_forge))
}

/// Finds the repository of the path in its forge, if the caller may enable it.
pub(super) async fn open_repo(call: &Context<'_>) -> Result<(Server, ForgeRepo), Problem> {
    let name: RepoName = call.request.path_param("repo")?;
    let (server, asker) = open(call).await?;
    let seen = match asker {
        Asker::Person(person) => Some(server.repo_as_seen_by(person, name.as_str()).await.or_problem()?),
        Asker::Administrator => None,
    };
    if seen.as_ref().is_some_and(|repo| !may_enable(&server, repo)) {
        let why = format!(
            "you can enable only repositories that you administer, in the organisations of {}",
            server.name
        );
        return Err(Problem::new(Code::Forbidden, why));
    }
    call.api.check_can_seal()?;
    let repo = server.repo(name.as_str()).await.map_err(|error| match error {
        forge_sync::Error::Server(forge_api::Error::NotFound(why)) if seen.is_some() => {
            Problem::new(Code::Conflict, format!("the connection {} cannot see {name}: {why}", server.name))
        }
        other => other.into_problem(),
    })?;
    if seen.is_some_and(|seen| seen.id != repo.id) {
        return Err(Problem::new(Code::Conflict, "the repository was renamed a moment ago; try again"));
    }
    call.api.store.linearizable().await.or_problem()?;
    Ok((server, repo))
}

pub(crate) async fn enable(
    call: &Context<'_>,
    server: &Server,
    repo: &ForgeRepo,
    how: Enabling,
) -> Result<RepoEnabled, Problem> {
    let is_enabled = || call.queries().linked_repo(&server.name, repo.id).is_some();
    let was_enabled = is_enabled();
    let (command, mut warnings) = server.enable_command(repo, how).await.or_problem()?;
    let (id, existed) = match call.propose_and_apply(command.into()).await {
        Ok(Reply::Repo { id, existed }) => (id, existed),
        Ok(other) => return Err(Problem::unexpected_reply(other)),
        // Another request was faster, as after a double click.
        Err(problem) if problem.code == Code::Conflict && !was_enabled && is_enabled() => {
            return Ok(RepoEnabled { name: repo.full_name.clone(), existed: true, warnings: Vec::new() });
        }
        Err(problem) => return Err(problem),
    };
    let warning = server
        .set_up(id, repo)
        .await
        .err()
        .map(|error| format!("it is not set up completely; enable it again: {error}"));
    warnings.extend(warning);
    if !was_enabled {
        warnings.extend(server.take_over(id, repo).await);
    }
    if !existed && call.queries().is_public_repo(id) {
        warnings
            .push("its runs are public, as its code is; `troupe repo visibility` changes that".to_owned());
    }
    Ok(RepoEnabled { name: repo.full_name.clone(), existed, warnings })
}

endpoint!(DisableRepo => disable_repo);

async fn disable_repo(call: &Call<'_, DisableRepo>) -> Result<RepoDisabled, Problem> {
    let repo = call.path_repo()?;
    let values = &call.request.path_values;
    let connection = values.get("connection");
    let name = values.get("repo");
    if call.queries().repo_link(repo).is_none_or(|link| &*link.connection != connection) {
        return Err(Problem::new(Code::Conflict, format!("{name} was not enabled through this connection")));
    }
    call.commit(state_machine::DisableRepo { repo }.into()).await?;
    let warnings = Vec::from_iter(remove_webhook(call, connection, repo, name).await);
    Ok(RepoDisabled { disabled: name.to_owned(), removed: String::new(), warnings })
}

/// Returns a warning if the webhook is still there.
pub(crate) async fn remove_webhook(
    call: &Context<'_>,
    connection: &str,
    id: domain::RepoId,
    name: &str,
) -> Option<String> {
    let removal = async { call.api.connector.server(connection).await?.remove_webhook(id, name).await };
    removal.await.err().map(|error| format!("remove its webhook in the forge yourself: {error}"))
}
