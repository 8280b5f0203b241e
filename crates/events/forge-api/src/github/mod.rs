//! GitHub's API, and what only GitHub has: Apps and their checks.

mod app;
mod check_runs;
pub(crate) mod conventions;
mod deliveries;
mod deployments;
mod events;
pub(crate) mod installations;
mod job_tokens;
mod manifest;
pub(crate) mod rate_limits;
pub(crate) mod status_checks;
mod timestamps;

use forge::Person;
use forge::status::{State, encode_segment};
use serde::Deserialize;
use serde_json::{Value, json};

pub use self::app::{App, AppSettings, TokenUse};
pub use self::check_runs::{AnnotationLevel, CheckAnnotation, CheckRun, CommitChecks};
use self::conventions::API_URL;
pub use self::deliveries::AppDelivery;
pub use self::events::{RerunRequest, RerunTarget, repository_id, rerun_request};
pub use self::manifest::{
    AccountKind, CreatedApp, accepted_webhook_url, account_kind, app_name, convert_manifest, manifest,
    manifest_form_url, missing_events, missing_permissions,
};
use crate::github_format::{self, Repository};
use crate::platform::{ApiFuture, Platform};
use crate::request::{Call, if_permitted};
use crate::webhooks::NewWebhook;
use crate::{Deployment, Error, FailedCall, ForgeApi, ForgeRepo};

pub(crate) struct GitHub;

impl Platform for GitHub {
    fn separate_api_url(&self, web_url: &str) -> Option<String> {
        let host = web_url.split_once("://").map_or(web_url, |(_, host)| host).to_ascii_lowercase();
        match host.as_str() {
            "github.com" | "www.github.com" => Some(API_URL.to_owned()),
            // GitHub's cloud with data residency.
            _ if host.ends_with(".ghe.com") => Some(format!("https://api.{host}")),
            _ => None,
        }
    }

    fn branch_path(&self, repo_path: &str, branch: &str) -> String {
        github_format::branch_path(repo_path, branch)
    }

    fn visibility_probe(&self, api_url: &str) -> Option<&'static str> {
        (api_url.trim_end_matches('/') != API_URL).then_some("/meta")
    }

    /// The body lacks a state.
    fn status_probe(&self) -> Value {
        json!({})
    }

    fn oauth_application(&self, _name: &str, _redirect_urls: &[String]) -> Option<(&'static str, Value)> {
        None
    }

    fn new_webhook(&self, _webhook: &NewWebhook<'_>) -> Option<Value> {
        None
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

    fn disabled_workflows<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        repo: &'a ForgeRepo,
    ) -> ApiFuture<'a, Vec<String>> {
        Box::pin(github_format::disabled_workflows(api, repo))
    }

    fn takes_deployment(&self, _state: State) -> bool {
        true
    }

    fn send_deployment<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        purpose: &'a str,
        path: &'a str,
        deployment: &'a Deployment,
    ) -> ApiFuture<'a, (), FailedCall> {
        Box::pin(deployments::send(api, purpose, path, deployment))
    }

    fn pusher<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        repo_path: &'a str,
        git_ref: &'a str,
        commit: &'a str,
    ) -> ApiFuture<'a, Option<Person>> {
        Box::pin(pusher(api, repo_path, git_ref, commit))
    }

    fn repo<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str, path: &'a str) -> ApiFuture<'a, ForgeRepo> {
        Box::pin(github_format::read_repo(api, purpose, path))
    }
}

#[derive(Deserialize)]
struct Organization {
    id: u64,
    login: String,
}

#[derive(Deserialize)]
struct Membership {
    organization: Organization,
}

#[derive(Deserialize)]
struct Team {
    slug: String,
    organization: Organization,
}

#[derive(Deserialize)]
struct Installation {
    id: u64,
}

async fn organizations(api: &ForgeApi<'_>) -> Result<Vec<(String, u64)>, Error> {
    // `/user/orgs` is empty for fine-grained tokens. Without the state, open invitations would count.
    let memberships: Vec<Membership> =
        api.pages("list the account's organizations", "/user/memberships/orgs?state=active").all().await?;
    let teams: Vec<Team> = if_permitted(api.pages("list the account's teams", "/user/teams").all().await)?;
    let teams = teams
        .into_iter()
        .map(|team| (format!("{}/{}", team.organization.login, team.slug), team.organization.id));
    let organizations = memberships.into_iter().map(|membership| membership.organization);
    Ok(organizations.map(|one| (one.login, one.id)).chain(teams).collect())
}

async fn own_repos(api: &ForgeApi<'_>, purpose: &str) -> Result<Vec<ForgeRepo>, Error> {
    let installations: Vec<Installation> =
        api.pages(purpose, "/user/installations").in_field("installations").all().await?;
    let mut all = Vec::new();
    for Installation { id } in installations {
        let path = format!("/user/installations/{id}/repositories");
        // An organization that suspended the App or requires single sign-on must not block the others.
        let repos: Vec<Repository> =
            if_permitted(api.pages(purpose, &path).in_field("repositories").all().await)?;
        all.extend(repos.into_iter().map(ForgeRepo::from));
    }
    Ok(all)
}

async fn organization_repos(
    api: &ForgeApi<'_>,
    purpose: &str,
    organization: &str,
) -> Result<Vec<ForgeRepo>, Error> {
    // The organization's own list would include public repositories where the App is not installed.
    let mut repos: Vec<Repository> =
        api.pages(purpose, "/installation/repositories").in_field("repositories").all().await?;
    repos.retain(|repo| !repo.archived && repo.owner.login.eq_ignore_ascii_case(organization));
    Ok(repos.into_iter().map(ForgeRepo::from).collect())
}

async fn pusher(
    api: &ForgeApi<'_>,
    repo_path: &str,
    git_ref: &str,
    commit: &str,
) -> Result<Option<Person>, Error> {
    let path = format!("{repo_path}/activity?ref={}", encode_segment(git_ref));
    let latest: Vec<Value> = api.json(Call::get("find out who has pushed", &path)).await?;
    let push = latest.iter().find(|one| one["after"] == commit);
    Ok(push.and_then(|push| push["actor"]["login"].as_str()).map(|login| Person::new(login, "")))
}
