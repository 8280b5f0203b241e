//! GitLab's API.
//!
//! A project's `permissions` field misses roles that come from an invited group, and in some versions those
//! from a parent group. The filter `min_access_level` counts all of them, so roles are found by listing.

mod activity;
pub(crate) mod conventions;
mod deployments;
mod job_tokens;
mod roles;

use std::collections::BTreeMap;

use domain::Right;
use forge::Person;
use forge::status::{State, encode_segment};
use serde::Deserialize;
use serde_json::{Value, json};

use self::roles::{ACCESS_LEVELS, GUEST, REPORTER};
use crate::platform::{ApiFuture, Platform};
use crate::request::{Call, Reply};
use crate::webhooks::NewWebhook;
use crate::{
    Deployment, Error, FailedCall, ForgeApi, ForgeRepo, JobAccount, JobToken, JobTokenRequest,
    OpenPullRequest,
};

/// The default order, newest first, would shift the pages when a project is created meanwhile.
const ORDER: &str = "order_by=id&sort=asc";
/// Confidential issues and comments are left out, because everyone who sees a run sees its event.
const WEBHOOK_EVENTS: [&str; 8] =
    ["push", "tag_push", "merge_requests", "issues", "note", "releases", "wiki_page", "milestone"];

pub(crate) struct GitLab;

impl Platform for GitLab {
    fn branch_path(&self, repo_path: &str, branch: &str) -> String {
        format!("{repo_path}/repository/branches/{}", encode_segment(branch))
    }

    fn visibility_probe(&self, _api_url: &str) -> Option<&'static str> {
        None
    }

    /// GitLab checks the body before the role, so only the commit is wrong.
    fn status_probe(&self) -> Value {
        json!({ "state": "success" })
    }

    fn has_passed_status_probe(&self, reply: &Reply) -> bool {
        reply.head.code == 422 || reply.head.code == 404 && reply.message().contains("Commit Not Found")
    }

    fn oauth_application(&self, name: &str, redirect_urls: &[String]) -> Option<(&'static str, Value)> {
        let body = json!({ "name": name, "redirect_uri": redirect_urls.join("\n"), "scopes": "read_api", "confidential": true });
        Some(("/applications", body))
    }

    fn new_webhook(&self, NewWebhook { url, secret, checks_certificate }: &NewWebhook<'_>) -> Option<Value> {
        let mut hook = json!({ "url": url, "token": secret, "enable_ssl_verification": checks_certificate });
        for event in WEBHOOK_EVENTS {
            hook[format!("{event}_events")] = true.into();
        }
        Some(hook)
    }

    fn organizations<'a>(&self, api: &'a ForgeApi<'a>) -> ApiFuture<'a, Vec<(String, u64)>> {
        Box::pin(groups(api))
    }

    fn has_owner<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str, name: &'a str) -> ApiFuture<'a, bool> {
        Box::pin(async move {
            let name = encode_segment(name);
            if api.exists(purpose, &format!("/groups/{name}?with_projects=false")).await? {
                return Ok(true);
            }
            let users: Vec<Value> = api.json(Call::get(purpose, &format!("/users?username={name}"))).await?;
            Ok(!users.is_empty())
        })
    }

    fn own_repos<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str) -> ApiFuture<'a, Vec<ForgeRepo>> {
        Box::pin(own_projects(api, purpose))
    }

    fn organization_repos<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        purpose: &'a str,
        organization: &'a str,
    ) -> ApiFuture<'a, Vec<ForgeRepo>> {
        Box::pin(group_projects(api, purpose, organization))
    }

    fn repo<'a>(&self, api: &'a ForgeApi<'a>, purpose: &'a str, path: &'a str) -> ApiFuture<'a, ForgeRepo> {
        Box::pin(project(api, purpose, path))
    }

    fn pull_requests<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        purpose: &'a str,
        repo: &'a ForgeRepo,
    ) -> ApiFuture<'a, Vec<OpenPullRequest>> {
        Box::pin(activity::merge_requests(api, purpose, repo))
    }

    /// GitLab hears only of the end. Its deployments have no field by which a new leader could find a running one again.
    fn takes_deployment(&self, state: State) -> bool {
        state != State::Running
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
        Box::pin(activity::pusher(api, repo_path, git_ref, commit))
    }

    fn may_push<'a>(&self, api: &'a ForgeApi<'a>, repo_path: &'a str, login: &'a str) -> ApiFuture<'a, bool> {
        Box::pin(activity::may_push(api, repo_path, login))
    }

    fn job_token<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        request: &'a JobTokenRequest<'a>,
    ) -> ApiFuture<'a, JobToken> {
        Box::pin(job_tokens::create(api, request))
    }

    fn revoke_job_token<'a>(
        &self,
        api: &'a ForgeApi<'a>,
        _account: &'a JobAccount,
        token: &'a str,
    ) -> ApiFuture<'a, ()> {
        Box::pin(job_tokens::revoke(api, token))
    }
}

#[derive(Deserialize)]
struct Project {
    id: u64,
    namespace: Id,
    path_with_namespace: String,
    http_url_to_repo: String,
    /// Missing if the token may not read the code, and null for an empty project in old versions.
    default_branch: Option<String>,
    visibility: Option<String>,
    #[serde(default)]
    archived: bool,
    /// A public project can keep its code for members.
    repository_access_level: Option<String>,
}

#[derive(Deserialize)]
struct Id {
    id: u64,
}

#[derive(Deserialize)]
struct Group {
    id: u64,
    full_path: String,
}

impl Project {
    fn into_repo(self, rights: &BTreeMap<u64, Right>) -> ForgeRepo {
        let is_code_open = self.repository_access_level.is_none_or(|level| level == "enabled");
        ForgeRepo {
            id: self.id,
            owner_id: self.namespace.id,
            full_name: self.path_with_namespace,
            clone_url: self.http_url_to_repo,
            default_branch: self.default_branch.unwrap_or_else(|| "main".to_owned()),
            is_archived: self.archived,
            is_public: is_code_open && self.visibility.as_deref() == Some("public"),
            right: rights.get(&self.id).copied(),
        }
    }
}

async fn groups(api: &ForgeApi<'_>) -> Result<Vec<(String, u64)>, Error> {
    // Without a level, an administrator would get all groups, and others the parents of their own.
    let path = format!("/groups?min_access_level={GUEST}&{ORDER}");
    let groups: Vec<Group> = api.pages("list the account's groups", &path).all().await?;
    Ok(groups.into_iter().map(|group| (group.full_path, group.id)).collect())
}

async fn own_projects(api: &ForgeApi<'_>, purpose: &str) -> Result<Vec<ForgeRepo>, Error> {
    let list = format!("/projects?{ORDER}");
    let projects: Vec<Project> =
        api.pages(purpose, &format!("{list}&min_access_level={REPORTER}")).all().await?;
    let mut rights: BTreeMap<_, _> = projects.iter().map(|project| (project.id, Right::Read)).collect();
    rights.extend(rights_in(api, purpose, &list, &ACCESS_LEVELS[1..]).await?);
    Ok(projects.into_iter().map(|project| project.into_repo(&rights)).collect())
}

async fn group_projects(api: &ForgeApi<'_>, purpose: &str, group: &str) -> Result<Vec<ForgeRepo>, Error> {
    // Shared projects belong to other groups, whose owners could otherwise get them enabled.
    let filter = "include_subgroups=true&with_shared=false&archived=false";
    let list = format!("/groups/{}/projects?{filter}&{ORDER}", encode_segment(group));
    let projects: Vec<Project> = api.pages(purpose, &list).all().await?;
    let rights = rights_in(api, purpose, &list, &ACCESS_LEVELS).await?;
    Ok(projects.into_iter().map(|project| project.into_repo(&rights)).collect())
}

async fn project(api: &ForgeApi<'_>, purpose: &str, path: &str) -> Result<ForgeRepo, Error> {
    let project: Project = api.json(Call::get(purpose, path)).await?;
    let after = project.id.saturating_sub(1);
    let before = project.id.saturating_add(1);
    let list = format!("/projects?id_after={after}&id_before={before}");
    Ok(project.into_repo(&rights_in(api, purpose, &list, &ACCESS_LEVELS).await?))
}

/// Returns the account's right for each project of a list where it has one of the ascending `levels`.
async fn rights_in(
    api: &ForgeApi<'_>,
    purpose: &str,
    list: &str,
    levels: &[(u8, Right)],
) -> Result<BTreeMap<u64, Right>, Error> {
    let mut rights = BTreeMap::new();
    for (level, right) in levels {
        let path = format!("{list}&simple=true&min_access_level={level}");
        let projects: Vec<Id> = api.pages(purpose, &path).all().await?;
        if projects.is_empty() {
            break;
        }
        rights.extend(projects.into_iter().map(|project| (project.id, *right)));
    }
    Ok(rights)
}
