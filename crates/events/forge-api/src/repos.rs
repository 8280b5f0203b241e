//! Asks a forge about the repositories that a token sees.

use serde::de::IgnoredAny;

use crate::forges::platform;
use crate::request::Call;
use crate::{Error, ForgeApi, ForgeRepo, MissedPush};

impl ForgeApi<'_> {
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
        let path = format!("{}/{id}", self.conventions()?.repos_by_id);
        self.repo(&format!("read the repository with the id {id}"), &path).await
    }

    /// Returns the paths of a repository's workflow files that are switched off in the forge's own CI.
    pub async fn disabled_workflows(&self, repo: &ForgeRepo) -> Result<Vec<String>, Error> {
        self.platform()?.disabled_workflows(self, repo).await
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
