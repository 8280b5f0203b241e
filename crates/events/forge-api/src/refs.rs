//! Lists a repository's branches, tags and open pull requests, and asks who has changed them.

use forge::Person;
use serde::Deserialize;
use serde_json::Value;

use crate::request::{Call, if_allowed, if_found};
use crate::{Error, ForgeApi, ForgeRef, ForgeRepo, OpenPullRequest};

/// A name that only a rule for all branches matches.
const UNUSED_BRANCH: &str = "zz-no-such-branch";

#[derive(Deserialize)]
struct Listed {
    #[serde(default)]
    name: String,
    commit: Commit,
    #[serde(default)]
    protected: bool,
    /// Only on GitHub: the branch's classic protection, as opposed to rulesets.
    protection: Option<Value>,
}

impl Listed {
    fn has_only_rulesets(&self) -> bool {
        self.protected && self.protection.as_ref().is_some_and(|classic| classic["enabled"] == false)
    }
}

#[derive(Deserialize)]
struct Commit {
    #[serde(alias = "sha")]
    id: String,
}

impl ForgeApi<'_> {
    /// Returns the branches. Also returns the tags of a forge that can lose their pushes for good.
    pub async fn refs(&self, repo: &ForgeRepo) -> Result<Vec<ForgeRef>, Error> {
        let conventions = self.conventions()?;
        let base = self.repo_path(&repo.full_name)?;
        let purpose = format!("list the branches and tags of {}", repo.full_name);
        let mut all = Vec::new();
        for (kind, list) in [("heads", Some(conventions.branches)), ("tags", conventions.tags)] {
            let Some(list) = list else { continue };
            let listed: Vec<Listed> = self.pages(&purpose, &format!("{base}/{list}")).all().await?;
            let is_in_doubt = |one: &Listed| one.has_only_rulesets() && one.name != repo.default_branch;
            let are_rules_general = listed.iter().any(is_in_doubt) && self.has_rules_for_all(&base).await?;
            all.extend(listed.into_iter().map(|one| ForgeRef {
                git_ref: format!("refs/{kind}/{}", one.name),
                is_protected: one.protected && !(are_rules_general && is_in_doubt(&one)),
                commit: one.commit.id,
            }));
        }
        Ok(all)
    }

    /// Returns the commit of a branch. None if there is no such branch, as in an empty repository.
    pub async fn branch_head(&self, repo: &ForgeRepo, branch: &str) -> Result<Option<String>, Error> {
        let path = self.platform()?.branch_path(&self.repo_path(&repo.full_name)?, branch);
        let purpose = format!("read the branch {branch:?} of {}", repo.full_name);
        let found: Option<Listed> = if_found(self.json(Call::get(&purpose, &path)).await)?;
        Ok(found.map(|branch| branch.commit.id))
    }

    /// GitHub calls every branch protected once a ruleset covers them all, even one that only checks their names.
    async fn has_rules_for_all(&self, repo_path: &str) -> Result<bool, Error> {
        let path = format!("{repo_path}/rules/branches/{UNUSED_BRANCH}");
        let rules: Option<Vec<Value>> =
            if_allowed(self.json(Call::get("read the rules of branches", &path)).await)?;
        Ok(rules.is_none_or(|rules| !rules.is_empty()))
    }

    /// Returns None if the forge refuses, as it does for a repository that has switched pull requests off.
    pub async fn open_pull_requests(&self, repo: &ForgeRepo) -> Result<Option<Vec<OpenPullRequest>>, Error> {
        let purpose = format!("list the pull requests of {}", repo.full_name);
        if_allowed(self.platform()?.pull_requests(self, &purpose, repo).await)
    }

    /// Returns who has pushed this commit to a full ref, if the forge tells.
    pub async fn pusher(
        &self,
        full_name: &str,
        git_ref: &str,
        commit: &str,
    ) -> Result<Option<Person>, Error> {
        Ok(if_allowed(self.platform()?.pusher(self, &self.repo_path(full_name)?, git_ref, commit).await)?
            .flatten())
    }

    /// Returns false for an organisation, and for a login that the forge does not know.
    pub async fn may_push(&self, full_name: &str, login: &str) -> Result<bool, Error> {
        let answer = self.platform()?.may_push(self, &self.repo_path(full_name)?, login).await;
        Ok(if_found(answer)?.unwrap_or(false))
    }
}
