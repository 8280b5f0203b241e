//! Reads a project's open merge requests, and who pushes to it.

use forge::Person;
use forge::status::encode_segment;
use serde::Deserialize;
use serde_json::{Value, json};

use super::roles::DEVELOPER;
use crate::request::Call;
use crate::{Error, ForgeApi, ForgeRepo, OpenPullRequest};

#[derive(Deserialize)]
struct MergeRequest {
    iid: u64,
    title: String,
    description: Option<String>,
    /// None while its source branch is missing.
    sha: Option<String>,
    source_branch: String,
    target_branch: String,
    source_project_id: Option<u64>,
    #[serde(default)]
    draft: bool,
    #[serde(default)]
    labels: Vec<String>,
    #[serde(default)]
    author: Value,
    web_url: Option<String>,
}

pub(super) async fn merge_requests(
    api: &ForgeApi<'_>,
    purpose: &str,
    repo: &ForgeRepo,
) -> Result<Vec<OpenPullRequest>, Error> {
    let path = format!("/projects/{}/merge_requests?state=opened", repo.id);
    let all: Vec<MergeRequest> = api.pages(purpose, &path).all().await?;
    Ok(all.into_iter().filter_map(|request| request.in_form_of_github(repo)).collect())
}

impl MergeRequest {
    fn in_form_of_github(self, repo: &ForgeRepo) -> Option<OpenPullRequest> {
        let commit = self.sha?;
        let own = json!({ "id": repo.id, "full_name": repo.full_name });
        // The list does not name a fork. A head without a repository counts as one.
        let source = (self.source_project_id == Some(repo.id)).then_some(&own);
        let description = json!({
            "number": self.iid,
            "state": "open",
            "title": self.title,
            "body": self.description,
            "draft": self.draft,
            "labels": Vec::from_iter(self.labels.iter().map(|name| json!({ "name": name }))),
            "user": { "id": self.author["id"], "login": self.author["username"], "name": self.author["name"] },
            "html_url": self.web_url,
            "head": { "ref": self.source_branch, "sha": commit, "repo": source },
            "base": { "ref": self.target_branch, "repo": own },
        });
        Some(OpenPullRequest {
            git_ref: format!("refs/merge-requests/{}/head", self.iid),
            commit,
            description,
        })
    }
}

pub(super) async fn pusher(
    api: &ForgeApi<'_>,
    repo_path: &str,
    git_ref: &str,
    commit: &str,
) -> Result<Option<Person>, Error> {
    let path = format!("{repo_path}/events?action=pushed");
    let latest: Vec<Value> = api.pages("find out who has pushed", &path).next().await?.unwrap_or_default();
    let name = git_ref.splitn(3, '/').nth(2).unwrap_or_default();
    // For an annotated tag, the event has the id of the tag and not that of its commit.
    let is_wanted =
        |data: &Value| data["ref"] == name && (data["commit_to"] == commit || data["ref_type"] == "tag");
    let author = latest.iter().find(|event| is_wanted(&event["push_data"])).map(|event| &event["author"]);
    Ok(author.and_then(|author| Some(Person::new(author["username"].as_str()?, author["name"].as_str()?))))
}

pub(super) async fn may_push(api: &ForgeApi<'_>, repo_path: &str, login: &str) -> Result<bool, Error> {
    let purpose = "find out who may push";
    let users: Vec<Value> =
        api.json(Call::get(purpose, &format!("/users?username={}", encode_segment(login)))).await?;
    let Some(id) = users.first().and_then(|user| user["id"].as_u64()) else { return Ok(false) };
    let member: Value = api.json(Call::get(purpose, &format!("{repo_path}/members/all/{id}"))).await?;
    Ok(member["access_level"].as_u64() >= Some(DEVELOPER.into()))
}
