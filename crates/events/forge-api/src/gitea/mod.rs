//! The API of Gitea and Forgejo.

mod activity_feed;
pub(crate) mod conventions;
mod job_accounts;

use domain::Right;
use forge::Person;
use forge::status::encode_segment;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::github_format::{self, Repository};
use crate::platform::{ApiFuture, Platform};
use crate::request::{if_allowed, if_permitted};
use crate::webhooks::NewWebhook;
use crate::{Error, ForgeApi, ForgeRepo, JobAccount, JobToken, JobTokenRequest, MissedPush};

/// `issues` and `pull_request` include their comments, labels and reviews. Unknown names are ignored.
const WEBHOOK_EVENTS: [&str; 10] =
    ["push", "create", "delete", "pull_request", "issues", "release", "fork", "wiki", "package", "status"];

/// Gitea or Forgejo, which have the same API.
pub(crate) struct Gitea;

impl Platform for Gitea {
    fn branch_path(&self, repo_path: &str, branch: &str) -> String {
        github_format::branch_path(repo_path, branch)
    }

    fn visibility_probe(&self, _api_url: &str) -> Option<&'static str> {
        Some("/version")
    }

    /// Gitea would accept an empty object, and answer 500 for the unknown commit.
    fn status_probe(&self) -> Value {
        json!([])
    }

    fn oauth_application(&self, name: &str, redirect_urls: &[String]) -> Option<(&'static str, Value)> {
        let body = json!({ "name": name, "redirect_uris": redirect_urls, "confidential_client": true });
        Some(("/user/applications/oauth2", body))
    }

    fn edits_applications(&self) -> bool {
        true
    }

    fn new_webhook(&self, NewWebhook { url, secret, .. }: &NewWebhook<'_>) -> Option<Value> {
        let config = json!({ "url": url, "content_type": "json", "secret": secret });
        Some(json!({ "type": "gitea", "active": true, "events": WEBHOOK_EVENTS, "config": config }))
    }

    fn organizations<'a>(&self, api: &'a ForgeApi<'a>) -> ApiFuture<'a, Vec<(String, u64)>> {
        Box::pin(organizations(api))
    }

    fn own_repos<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str) -> ApiFuture<'a, Vec<ForgeRepo>> {
        Box::pin(own_repos(api, purpose))
    }

    fn organization_repos<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        purpose: &'a str,
        organization: &'a str,
    ) -> ApiFuture<'a, Vec<ForgeRepo>> {
        Box::pin(organization_repos(api, purpose, organization))
    }

    fn repo<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str, path: &'a str) -> ApiFuture<'a, ForgeRepo> {
        Box::pin(github_format::read_repo(api, purpose, path))
    }

    /// Forgejo and Gitea before 1.24 have no such list.
    fn disabled_workflows<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        repo: &'a ForgeRepo,
    ) -> ApiFuture<'a, Vec<String>> {
        Box::pin(async {
            // Gitea answers 500 for the workflows of an empty repository.
            if api.branch_head(repo, &repo.default_branch).await?.is_none() {
                return Ok(Vec::new());
            }
            if_permitted(github_format::disabled_workflows(api, repo).await)
        })
    }

    fn pusher<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        repo_path: &'a str,
        git_ref: &'a str,
        commit: &'a str,
    ) -> ApiFuture<'a, Option<Person>> {
        Box::pin(activity_feed::pusher(api, repo_path, git_ref, commit))
    }

    fn may_push<'a>(&self, api: &'a ForgeApi<'a>, repo_path: &'a str, login: &'a str) -> ApiFuture<'a, bool> {
        Box::pin(may_push(api, repo_path, login))
    }

    fn job_token<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        request: &'a JobTokenRequest<'a>,
    ) -> ApiFuture<'a, JobToken> {
        Box::pin(job_accounts::create_token(api, request))
    }

    fn revoke_job_token<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        account: &'a JobAccount,
        token: &'a str,
    ) -> ApiFuture<'a, ()> {
        Box::pin(job_accounts::revoke_token(api, account, token))
    }

    fn recent_pushes<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        repo_id: u64,
        since_seconds: u64,
    ) -> ApiFuture<'a, Vec<MissedPush>> {
        Box::pin(activity_feed::recent_pushes(api, repo_id, since_seconds))
    }
}

#[derive(Deserialize)]
struct Organization {
    id: u64,
    name: String,
}

#[derive(Deserialize)]
struct Team {
    name: String,
    organization: Organization,
}

/// Gitea names a team's lowest right as a collaborator's permission. Only a site administrator can ask for the right to
/// the code, by reading the repository as that user.
async fn may_push(api: &ForgeApi<'_>, repo_path: &str, login: &str) -> Result<bool, Error> {
    let path = format!("{repo_path}?sudo={}", encode_segment(login));
    match if_allowed(github_format::read_repo(api, "find out who may push", &path).await)? {
        Some(seen) => Ok(seen.right >= Some(Right::Submit)),
        None => github_format::may_push(api, repo_path, login).await,
    }
}

async fn organizations(api: &ForgeApi<'_>) -> Result<Vec<(String, u64)>, Error> {
    let organizations: Vec<Organization> =
        api.pages("list the account's organizations", "/user/orgs").all().await?;
    let teams: Vec<Team> = if_permitted(api.pages("list the account's teams", "/user/teams").all().await)?;
    let teams = teams
        .into_iter()
        .map(|team| (format!("{}/{}", team.organization.name, team.name), team.organization.id));
    Ok(organizations.into_iter().map(|one| (one.name, one.id)).chain(teams).collect())
}

async fn own_repos(api: &ForgeApi<'_>, purpose: &str) -> Result<Vec<ForgeRepo>, Error> {
    let repos: Vec<Repository> = api.pages(purpose, "/user/repos").all().await?;
    Ok(repos.into_iter().map(ForgeRepo::from).collect())
}

async fn organization_repos(
    api: &ForgeApi<'_>,
    purpose: &str,
    organization: &str,
) -> Result<Vec<ForgeRepo>, Error> {
    let path = format!("/orgs/{}/repos", encode_segment(organization));
    let repos: Vec<Repository> = api.pages(purpose, &path).all().await?;
    Ok(repos.into_iter().filter(|repo| !repo.archived).map(ForgeRepo::from).collect())
}
