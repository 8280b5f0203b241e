//! The form in which GitHub, Gitea and Forgejo address and describe a repository, and the calls that they share.

use domain::Right;
use forge::status::{encode_path, encode_segment};
use serde::Deserialize;
use serde_json::Value;

use crate::request::Call;
use crate::{Error, ForgeApi, ForgeRepo, OpenPullRequest};

pub(crate) fn branch_path(repo_path: &str, branch: &str) -> String {
    format!("{repo_path}/branches/{}", encode_path(branch))
}

pub(crate) async fn read_repo(api: &ForgeApi<'_>, purpose: &str, path: &str) -> Result<ForgeRepo, Error> {
    Ok(api.json::<Repository>(Call::get(purpose, path)).await?.into())
}

pub(crate) async fn pull_requests(
    api: &ForgeApi<'_>,
    purpose: &str,
    repo: &ForgeRepo,
) -> Result<Vec<OpenPullRequest>, Error> {
    let path = format!("{}/pulls?state=open", api.repo_path(&repo.full_name)?);
    let describe = |description: Value| {
        let git_ref = format!("refs/pull/{}/head", description["number"].as_u64()?);
        Some(OpenPullRequest {
            git_ref,
            commit: description["head"]["sha"].as_str()?.to_owned(),
            description,
        })
    };
    Ok(api.pages(purpose, &path).all().await?.into_iter().filter_map(describe).collect())
}

pub(crate) async fn may_push(api: &ForgeApi<'_>, repo_path: &str, login: &str) -> Result<bool, Error> {
    let path = format!("{repo_path}/collaborators/{}/permission", encode_segment(login));
    let answer: Value = api.json(Call::get("find out who may push", &path)).await?;
    Ok(matches!(answer["permission"].as_str(), Some("write" | "admin" | "owner")))
}

pub(crate) async fn disabled_workflows(api: &ForgeApi<'_>, repo: &ForgeRepo) -> Result<Vec<String>, Error> {
    #[derive(Deserialize)]
    struct Workflow {
        path: String,
        state: String,
    }
    let path = format!("{}/actions/workflows", api.repo_path(&repo.full_name)?);
    let all: Vec<Workflow> =
        api.pages("read which workflows are disabled", &path).in_field("workflows").all().await?;
    // GitHub also disables the workflows of forks, and schedules after two months without activity.
    Ok(all.into_iter().filter(|one| one.state.starts_with("disabled")).map(|one| one.path).collect())
}

#[derive(Deserialize)]
pub(crate) struct Repository {
    id: u64,
    pub owner: Owner,
    full_name: String,
    clone_url: String,
    default_branch: String,
    private: bool,
    /// Only on GitHub: `public`, `internal` or `private`.
    visibility: Option<String>,
    #[serde(default)]
    pub archived: bool,
    permissions: Option<Permissions>,
}

#[derive(Deserialize)]
pub(crate) struct Owner {
    id: u64,
    pub login: String,
    /// Only on Gitea: `public`, `limited` or `private`. It also hides repositories that are not private.
    visibility: Option<String>,
}

/// On Gitea, `pull` and `push` refer to the code, so a team that only has issues gets neither.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Permissions {
    admin: bool,
    push: bool,
    pull: bool,
}

impl From<Repository> for ForgeRepo {
    fn from(repo: Repository) -> Self {
        let is_open = |visibility: &Option<String>| visibility.as_deref().is_none_or(|name| name == "public");
        let right = match repo.permissions.unwrap_or_default() {
            Permissions { admin: true, .. } => Some(Right::Admin),
            Permissions { push: true, .. } => Some(Right::Submit),
            Permissions { pull: true, .. } => Some(Right::Read),
            _ => None,
        };
        Self {
            id: repo.id,
            owner_id: repo.owner.id,
            is_archived: repo.archived,
            is_public: !repo.private && is_open(&repo.visibility) && is_open(&repo.owner.visibility),
            full_name: repo.full_name,
            clone_url: repo.clone_url,
            default_branch: repo.default_branch,
            right,
        }
    }
}
