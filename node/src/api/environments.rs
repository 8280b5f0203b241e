//! Environments of repositories, and reviews of jobs that wait for one.

use domain::{ClusterState, Command, Environment, JobId, Reply, RepoId};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{EnvironmentPut, EnvironmentRemoved, EnvironmentView, PutEnvironment, Reviewed};
use super::page::Page;
use super::repos::repo_id;
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json, unexpected};

pub(super) fn list(api: &Api, request: &Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    let state = api.store.state();
    let items = state.environments_of(repo).map(EnvironmentView::of).collect();
    json(StatusCode::OK, &Page { items, next: None })
}

/// The repository's environment with this name, in upper or lower case.
pub(super) fn find<'a>(state: &'a ClusterState, repo: RepoId, name: &str) -> Option<&'a Environment> {
    state.environments_of(repo).find(|known| known.name.to_lowercase() == name.to_lowercase())
}

pub(super) async fn put(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    let name: String = request.id("environment")?;
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let PutEnvironment { approval, prevent_self_review, refs, wait_seconds } = request::json(&body)?;
    if approval.is_none() {
        // Another node may just have turned it on.
        api.store.linearizable().await?;
    }
    let known = find(&api.store.state(), repo, &name).map(|known| known.approval);
    let existed = known.is_some();
    let command = Command::PutEnvironment {
        repo,
        name: name.clone(),
        approval: approval.or(known).unwrap_or(false),
        prevent_self_review: prevent_self_review.into(),
        refs: refs.into(),
        wait_seconds: wait_seconds.into(),
    };
    match api.change(caller, command).await? {
        Reply::Done => {
            let status = if existed { StatusCode::OK } else { StatusCode::CREATED };
            json(status, &EnvironmentPut { name, existed })
        }
        other => Err(unexpected(other)),
    }
}

pub(super) async fn remove(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    let name: String = request.id("environment")?;
    match api.change(caller, Command::RemoveEnvironment { repo, name: name.clone() }).await? {
        Reply::Done => json(StatusCode::OK, &EnvironmentRemoved { removed: name }),
        other => Err(unexpected(other)),
    }
}

/// Approves a job that waits for a review, or rejects it, which ends it as failed.
pub(super) async fn review(api: &Api, caller: &Caller, request: &Request, approve: bool) -> Answer {
    let job: JobId = super::runs::job_named(api, request)?;
    match api.change(caller, Command::ReviewJob { job, approve, sender: caller.sender() }).await? {
        Reply::Done => json(StatusCode::ACCEPTED, &Reviewed { job: job.to_string(), approved: approve }),
        other => Err(unexpected(other)),
    }
}
