//! Asks git whether a deployment has commits that were rolled back, rejected, or taken off their branch.

use domain::RepoId;

use super::changes::{self, Error};
use super::warnings::Warning;
use crate::dto::DeploymentView;
use crate::query::EnvironmentState;
use crate::services::Api;

pub(super) struct Candidate<'a> {
    pub(super) api: &'a Api,
    pub(super) repo: RepoId,
    pub(super) git_ref: &'a str,
    pub(super) commit: &'a str,
    pub(super) environment: &'a EnvironmentState,
}

impl Candidate<'_> {
    /// Warns of the commits that the environment would get, and that a rollback has removed or a reviewer has rejected.
    pub(super) async fn warnings(&self) -> Result<Vec<Warning>, Error> {
        let mut all = Vec::new();
        for (rollback, removed) in &self.environment.rollbacks {
            if let Some(warning) = self.brings_back(rollback, removed).await? {
                all.push(warning);
                break;
            }
        }
        if !self.environment.rejected.is_empty() {
            // This fetches the candidate, and with it every commit that it can add.
            self.count_beyond(&[(self.git_ref, self.commit)]).await?;
        }
        for rejected in &self.environment.rejected {
            if self.adds(rejected).await? {
                let why = rejected.fate.as_ref().map(|fate| fate.message.clone()).unwrap_or_default();
                all.push(Warning::HasRejectedCommit { commit: rejected.commit.clone(), why });
                break;
            }
        }
        Ok(all)
    }

    /// `head` is None if the branch was deleted.
    pub(super) async fn has_left_branch(&self, head: Option<&str>) -> Result<bool, Error> {
        let Some(head) = head else { return Ok(true) };
        Ok(head != self.commit && self.count_beyond(&[(self.git_ref, head)]).await? > 0)
    }

    async fn brings_back(
        &self,
        rollback: &DeploymentView,
        removed: &DeploymentView,
    ) -> Result<Option<Warning>, Error> {
        let kept = Vec::from_iter(self.environment.current.iter().chain([rollback]).map(source));
        let new = self.count_beyond(&kept).await?;
        let fresh = self.count_beyond(&[&kept[..], &[source(removed)]].concat()).await?;

        let reason = rollback.rollback.as_ref().map(|one| one.reason.clone()).unwrap_or_default();
        Ok((new > fresh).then(|| Warning::BringsBack { has_newer: fresh > 0, commits: new - fresh, reason }))
    }

    async fn adds(&self, other: &DeploymentView) -> Result<bool, Error> {
        let mirrors = &self.api.mirrors;
        let is_deployed = match &self.environment.current {
            Some(current) => {
                mirrors.history_contains(self.repo, current.deployed_commit(), &other.commit).await
            }
            None => false,
        };
        Ok(!is_deployed && mirrors.history_contains(self.repo, self.commit, &other.commit).await)
    }

    /// Counts the candidate's commits that none of `others` has. Each of those comes with its ref.
    async fn count_beyond(&self, others: &[(&str, &str)]) -> Result<u64, Error> {
        let commits = Vec::from_iter(others.iter().map(|(_, commit)| *commit));
        let count = || self.api.mirrors.count_own_commits(self.repo, self.commit, &commits);
        if let Ok(count) = count().await {
            return Ok(count);
        }

        let own = (self.git_ref, self.commit);
        changes::fetch(self.api, self.repo, &[&[own], others].concat()).await?;
        Ok(count().await?)
    }
}

fn source(deployment: &DeploymentView) -> (&str, &str) {
    (&deployment.git_ref, deployment.deployed_commit())
}
