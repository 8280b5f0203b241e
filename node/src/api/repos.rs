//! Repositories.

use std::time::Duration;

use domain::{Command, Labels, Node, Release, Reply, RepoId, RepoName};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::names::check_labels;
use super::dto::{PutRepo, RepoPut, RepoRemoved, RepoView, WorkflowView};
use super::page::{Page, Wanted};
use super::problem::Problem;
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json, now, registration, secrets, unexpected};

const RELEASE_WITHIN: Duration = Duration::from_secs(5);

pub(super) fn list(api: &Api, request: &Request) -> Answer {
    let wanted = Wanted::<RepoName>::of(request)?;
    let state = api.store.state();
    let entries = state
        .repo_names
        .iter()
        .filter(|(name, _)| wanted.cursor.as_ref().is_none_or(|cursor| *name > cursor))
        .filter_map(|(name, id)| Some((name, RepoView::of(*id, state.repos.get(id)?))));
    json(StatusCode::OK, &Page::take(wanted.limit, entries))
}

pub(super) fn get(api: &Api, request: &Request) -> Answer {
    let name: RepoName = request.id("repo")?;
    let state = api.store.state();
    let (id, repo) = state.find_repo(&name).ok_or_else(|| Problem::not_found("repository", &name))?;
    json(StatusCode::OK, &RepoView::of(id, repo))
}

pub(super) fn workflows(api: &Api, request: &Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    let triggers = api.store.state().triggers.get(&repo).cloned().unwrap_or_default();
    let items =
        triggers.workflows.iter().map(|one| WorkflowView::of(one, &triggers.schedules, now())).collect();
    json(StatusCode::OK, &Page { items, next: None })
}

pub(super) async fn put(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let name: RepoName = request.id("repo")?;
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let wanted: PutRepo = request::json(&body)?;
    check_labels(wanted.labels.as_deref().unwrap_or_default())
        .map_err(|why| Problem::invalid("labels", why))?;
    // Omitted fields keep their current values, even if another node changed them last. If the repository is
    // changed in the meantime, the command is refused.
    api.store.linearizable().await?;
    await_first_release(api).await;
    let (old_id, before) = api.store.state().find_repo(&name).map(|(id, repo)| (id, repo.clone())).unzip();
    if wanted.renamed && before.is_none() {
        return Err(Problem::invalid(
            "renamed",
            format!("there is no repository {name}; give its present name in Troupe"),
        ));
    }
    let renamed = wanted.renamed.into();
    let had = secret_names(api, &name);
    let labels = match (&wanted.labels, &before) {
        (Some(labels), _) => labels.iter().cloned().collect(),
        (None, Some(before)) => before.labels.clone(),
        (None, None) => Labels::default(),
    };
    let facts = registration::of(api, &name, wanted, before.as_ref())?;
    let command = Command::PutRepo {
        id: RepoId::from_parts(now(), rand::random()),
        name: name.clone(),
        clone_url: facts.clone_url,
        webhook_secret: facts.webhook_secret,
        labels,
        access: facts.access,
        approve_forks: facts.approve_forks,
        docker: facts.docker.into(),
        shares_actions: facts.shares_actions.into(),
        public_badges: facts.public_badges.into(),
        checks: facts.checks.into(),
        trust: facts.trust.into(),
        renamed,
        over: before.map(|repo| repo.version),
    };
    match api.change(caller, command).await? {
        Reply::Repo { id, existed } => {
            let status = if existed { StatusCode::OK } else { StatusCode::CREATED };
            let has = secret_names(api, &name);
            let dropped_secrets = had.into_iter().filter(|secret| !has.contains(secret)).collect();
            let replaced = old_id.is_some_and(|old| old != id);
            json(status, &RepoPut { name: name.to_string(), existed, dropped_secrets, replaced })
        }
        other => Err(unexpected(other)),
    }
}

/// A new cluster agrees on its release a moment after it is ready. A repository that is registered before that would
/// keep the open settings of the first release.
async fn await_first_release(api: &Api) {
    let is_about_to_agree = || {
        let state = api.store.state();
        let is_current = |node: &Node| !node.lost && Release::of(&node.version) == Release::present();
        state.release == Release::FIRST && state.nodes.iter().all(|(_, node)| is_current(node))
    };
    let mut applied = api.store.applied();
    if tokio::time::timeout(RELEASE_WITHIN, applied.wait_for(|_| !is_about_to_agree())).await.is_err() {
        tracing::warn!("registering a repository before the cluster has agreed on its release");
    }
}

/// Names of the secrets of a repository and its environments.
fn secret_names(api: &Api, name: &RepoName) -> Vec<String> {
    let state = api.store.state();
    let Some((repo, _)) = state.find_repo(name) else { return Vec::new() };
    let mut all = secrets::names(&state, repo, None);
    for environment in state.environments_of(repo) {
        let own = secrets::names(&state, repo, Some(&environment.name));
        all.extend(own.into_iter().map(|secret| format!("{}/{secret}", environment.name)));
    }
    all
}

pub(super) async fn remove(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let name: RepoName = request.id("repo")?;
    let repo = repo_id(api, &name)?;
    match api.change(caller, Command::RemoveRepo { id: repo }).await? {
        Reply::Done => json(StatusCode::OK, &RepoRemoved { removed: name.to_string() }),
        other => Err(unexpected(other)),
    }
}

pub(super) fn repo_id(api: &Api, name: &RepoName) -> Result<RepoId, Problem> {
    let state = api.store.state();
    state.find_repo(name).map(|(id, _)| id).ok_or_else(|| Problem::not_found("repository", name))
}
