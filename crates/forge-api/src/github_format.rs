//! The form in which GitHub, Gitea and Forgejo address and describe a repository.

use domain::Right;
use forge::status::encode_path;
use serde::Deserialize;

use crate::request::Call;
use crate::{Error, ForgeApi, ForgeRepo};

pub(crate) fn repo_path(full_name: &str) -> Option<String> {
    (full_name.matches('/').count() == 1).then(|| format!("/repos/{}", encode_path(full_name)))
}

pub(crate) fn branch_path(repo_path: &str, branch: &str) -> String {
    format!("{repo_path}/branches/{}", encode_path(branch))
}

pub(crate) async fn read_repo(api: &ForgeApi<'_>, purpose: &str, path: &str) -> Result<ForgeRepo, Error> {
    Ok(api.json::<Repository>(Call::get(purpose, path)).await?.into())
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
