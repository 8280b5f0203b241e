//! A forge's API with one token: its account, and the repositories that it sees.

use std::collections::BTreeMap;

use domain::Right;
use forge::{Delivery, Forge};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::platform::{Platform, platform};
use crate::refs::Listed;
use crate::request::{Call, if_found};
use crate::{Error, ForgeClient};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Account {
    /// The forge's number of the account, which survives a rename.
    pub id: String,
    /// The login.
    pub name: String,
    /// GitHub names only an address that the person has made public.
    pub mail: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgeRepo {
    /// Survives renames and transfers.
    pub id: u64,
    /// The id of the user or organization; on GitLab, of the namespace.
    pub owner_id: u64,
    pub full_name: String,
    pub clone_url: String,
    pub default_branch: String,
    /// Whether anyone can read the code without signing in.
    pub is_public: bool,
    pub is_archived: bool,
    /// What the token's account may do with the code. On GitLab only membership counts, even for the
    /// instance's administrators. Means nothing for an installation token of a GitHub App.
    pub right: Option<Right>,
}

/// A push that was found in the forge's API. Its webhook may not have arrived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissedPush {
    /// Unix time, by the forge's clock.
    pub at_seconds: u64,
    /// Its key and digest stay the same for this feed entry, but differ from those of the push's webhook.
    pub delivery: Delivery,
}

/// A forge's API, called with one token. The forge is GitHub, Gitea, Forgejo or GitLab.
#[derive(Clone, Copy)]
pub struct ForgeApi<'a> {
    pub client: &'a ForgeClient,
    pub forge: Forge,
    pub api_url: &'a str,
    pub token: &'a str,
}

impl ForgeApi<'_> {
    pub async fn account(&self) -> Result<Account, Error> {
        #[derive(Deserialize)]
        struct User {
            id: u64,
            login: Option<String>,
            /// GitLab's name for `login`. Gitea sends both.
            username: Option<String>,
            email: Option<String>,
        }
        let user: User = self.json(Call::get("read the account", "/user")).await?;
        let name = user.login.or(user.username).filter(|name| !name.is_empty());
        let name =
            name.ok_or_else(|| Error::Invalid("cannot read the account: it has no login".to_owned()))?;
        Ok(Account { id: user.id.to_string(), name, mail: user.email })
    }

    /// Returns the account's organizations, and its teams as `organization/team`, in lower case. Each has the id of the
    /// organization. On GitLab these are the full paths and ids of its groups. A GitHub App sees only where it is installed.
    pub async fn organizations(&self) -> Result<BTreeMap<String, u64>, Error> {
        let all = self.platform()?.organizations(self).await?;
        Ok(all.into_iter().map(|(name, id)| (name.to_ascii_lowercase(), id)).collect())
    }

    /// Returns the repositories where the account has a role that lets it read the code. On GitHub, the token
    /// must be a user's token of an App.
    pub async fn own_repos(&self) -> Result<Vec<ForgeRepo>, Error> {
        let purpose = "list the account's repositories";
        let mut repos = self.platform()?.own_repos(self, purpose).await?;
        repos.retain(|repo| repo.right.is_some());
        self.apply_forge_visibility(&mut repos).await?;
        Ok(repos)
    }

    /// Returns the repositories of an organization that are not archived; on GitLab also those of subgroups.
    /// On GitHub, the token must be that of the App's installation there.
    pub async fn organization_repos(&self, organization: &str) -> Result<Vec<ForgeRepo>, Error> {
        let purpose = format!("list the repositories of {organization:?}");
        let mut repos = self.platform()?.organization_repos(self, &purpose, organization).await?;
        self.apply_forge_visibility(&mut repos).await?;
        Ok(repos)
    }

    pub async fn repo_by_name(&self, full_name: &str) -> Result<ForgeRepo, Error> {
        self.repo(&format!("read the repository {full_name}"), &self.repo_path(full_name)?).await
    }

    /// Finds a repository even after it was renamed or transferred.
    pub async fn repo_by_id(&self, id: u64) -> Result<ForgeRepo, Error> {
        let path = format!("{}/{id}", self.platform()?.conventions().repos_by_id);
        self.repo(&format!("read the repository with the id {id}"), &path).await
    }

    /// Returns the commit of a branch. None if there is no such branch, as in an empty repository.
    pub async fn branch_head(&self, repo: &ForgeRepo, branch: &str) -> Result<Option<String>, Error> {
        let path = self.platform()?.branch_path(&self.repo_path(&repo.full_name)?, branch);
        let purpose = format!("read the branch {branch:?} of {}", repo.full_name);
        let found: Option<Listed> = if_found(self.json(Call::get(&purpose, &path)).await)?;
        Ok(found.map(|branch| branch.commit.id))
    }

    /// Returns the paths of a repository's workflow files that are switched off in the forge's own CI.
    pub async fn disabled_workflows(&self, repo: &ForgeRepo) -> Result<Vec<String>, Error> {
        self.platform()?.disabled_workflows(self, repo).await
    }

    /// Registers an application for signing in, and returns its client id and secret. On GitLab only the
    /// instance's administrators may do this.
    pub async fn create_oauth_application(
        &self,
        name: &str,
        redirect_url: &str,
    ) -> Result<(String, String), Error> {
        #[derive(Deserialize)]
        struct Application {
            #[serde(alias = "application_id")]
            client_id: String,
            #[serde(alias = "secret")]
            client_secret: String,
        }
        let purpose = "create an OAuth application";
        let platform = self.platform()?;
        let Some((path, body)) = platform.oauth_application(name, redirect_url) else {
            return Err(Error::Invalid(format!(
                "cannot {purpose}: {} needs an App instead",
                platform.title()
            )));
        };
        let created: Application = self.json(Call::post(purpose, path, &body)).await?;
        Ok((created.client_id, created.client_secret))
    }

    /// Checks that the token can set commit statuses, by sending one that the forge refuses only after it has
    /// checked the token's rights. Succeeds without a request for other forges than the four.
    pub async fn check_status_token(&self, full_name: &str) -> Result<(), Error> {
        let Some(platform) = platform(self.forge) else { return Ok(()) };
        let body = platform.status_probe();
        let purpose = format!("set commit statuses on {full_name}");
        let path = format!("{}/statuses/{}", self.repo_path(full_name)?, "0".repeat(40));
        let reply = self.exchange(Call::post(&purpose, &path, &body)).await?;
        if platform.has_passed_status_probe(&reply) { Ok(()) } else { Err(self.refusal(&purpose, &reply)) }
    }

    /// Returns the pushes of branches and tags after a Unix time, oldest first, whether or not their webhooks
    /// arrived. Empty for a forge that can resend webhooks instead.
    pub async fn recent_pushes(&self, repo_id: u64, since_seconds: u64) -> Result<Vec<MissedPush>, Error> {
        self.platform()?.recent_pushes(self, repo_id, since_seconds).await
    }

    pub(crate) fn platform(&self) -> Result<&'static dyn Platform, Error> {
        platform(self.forge)
            .ok_or_else(|| Error::Invalid(format!("cannot call the API of {}", self.forge.as_str())))
    }

    pub(crate) fn repo_path(&self, full_name: &str) -> Result<String, Error> {
        self.platform()?.repo_path(full_name).ok_or_else(|| {
            Error::Invalid(format!("{full_name:?} is not a repository's name; expected OWNER/NAME"))
        })
    }

    async fn repo(&self, purpose: &str, path: &str) -> Result<ForgeRepo, Error> {
        let mut repo = self.platform()?.repo(self, purpose, path).await?;
        self.apply_forge_visibility(std::slice::from_mut(&mut repo)).await?;
        Ok(repo)
    }

    /// Marks all repositories as not public if the whole forge requires signing in. Gitea and GitHub
    /// Enterprise Server still call them public then.
    async fn apply_forge_visibility(&self, repos: &mut [ForgeRepo]) -> Result<(), Error> {
        let Some(path) = self.platform()?.visibility_probe(self.api_url) else { return Ok(()) };
        if repos.iter().any(|repo| repo.is_public) {
            let anonymous = ForgeApi { token: "", ..*self };
            match anonymous.json::<IgnoredAny>(Call::get("find out whether the forge is public", path)).await
            {
                Ok(_) => {}
                Err(error @ (Error::Unavailable(_) | Error::RateLimited(_))) => return Err(error),
                Err(_) => repos.iter_mut().for_each(|repo| repo.is_public = false),
            }
        }
        Ok(())
    }
}
