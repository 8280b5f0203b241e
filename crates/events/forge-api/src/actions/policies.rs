//! Reads the limits that GitHub puts on a repository's Actions.

use serde::Deserialize;

use crate::conventions::OwnCi;
use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, ForgeRepo};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ActionsLimits {
    /// Patterns for the actions that workflows may use, besides those of the repository's owner. None allows all.
    pub allowed_actions: Option<Vec<String>>,
    pub needs_pinned_actions: bool,
    /// Whether the pull requests of forks get no runs. Only a private repository can choose that.
    pub ignores_forks: bool,
}

/// A rule about who and what may start workflows.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct ActionsPolicy {
    pub name: String,
    enforcement: String,
}

#[derive(Deserialize)]
struct Permissions {
    #[serde(default)]
    allowed_actions: String,
    #[serde(default)]
    sha_pinning_required: bool,
}

#[derive(Deserialize)]
struct SelectedActions {
    #[serde(default)]
    github_owned_allowed: bool,
    #[serde(default)]
    patterns_allowed: Vec<String>,
}

#[derive(Deserialize)]
struct ForkRules {
    run_workflows_from_fork_pull_requests: bool,
}

impl ForgeApi<'_> {
    /// Needs the permission to read the repository's administration. Other forges have no such limits.
    pub async fn actions_limits(&self, repo: &ForgeRepo) -> Result<ActionsLimits, Error> {
        if self.own_ci()? != OwnCi::GitHubActions {
            return Ok(ActionsLimits::default());
        }
        let purpose = "read the permissions of Actions";
        let path = format!("{}/actions/permissions", self.repo_path(&repo.full_name)?);
        let permissions: Permissions = self.json(Call::get(purpose, &path)).await?;

        let allowed_actions = match permissions.allowed_actions.as_str() {
            "local_only" => Some(Vec::new()),
            "selected" => {
                let selected: SelectedActions =
                    self.json(Call::get(purpose, &format!("{path}/selected-actions"))).await?;
                let of_github =
                    ["actions/*", "github/*"].into_iter().filter(|_| selected.github_owned_allowed);
                Some(of_github.map(str::to_owned).chain(selected.patterns_allowed).collect())
            }
            _ => None,
        };

        let forks = self
            .json::<ForkRules>(Call::get(purpose, &format!("{path}/fork-pr-workflows-private-repos")))
            .await;
        let forks = match forks {
            // A public repository has no such rules.
            Err(Error::Forbidden(_) | Error::Invalid(_)) => None,
            read => if_found(read)?,
        };
        Ok(ActionsLimits {
            allowed_actions,
            needs_pinned_actions: permissions.sha_pinning_required,
            ignores_forks: forks.is_some_and(|rules| !rules.run_workflows_from_fork_pull_requests),
        })
    }

    /// Returns the policies that GitHub enforces, with those of the organisation. GitHub shows them only to those who
    /// may change the repository's administration.
    pub async fn actions_policies(&self, repo: &ForgeRepo) -> Result<Vec<ActionsPolicy>, Error> {
        if self.own_ci()? != OwnCi::GitHubActions {
            return Ok(Vec::new());
        }
        let path = format!("{}/actions/", self.repo_path(&repo.full_name)?);
        let all: Option<Vec<ActionsPolicy>> = if_found(self.actions_list(&path, "policies").await)?;
        Ok(all.into_iter().flatten().filter(|policy| policy.enforcement == "active").collect())
    }
}
