//! Keeps the connection's current token in each of its repositories.

use std::collections::HashSet;

use domain::{CloneCredential, ForgeAccess, Repo, RepoId, StatusApi};
use futures::future::join_all;
use secrets::Purpose;
use state_machine::UpdateLinkedRepo;

use crate::{Error, Server};

/// Updates that are proposed together share a write to disk. One by one, a slow cluster would not reach the last
/// repository before an App's token expires.
const UPDATES_AT_ONCE: usize = 100;

impl Server {
    /// Gives the current token to each repository that lacks it. Returns the different problems.
    pub(crate) async fn update_access(&self) -> Vec<String> {
        let state = self.connector.state();
        let mut problems = Vec::new();
        let mut updates = Vec::new();
        let mut failed_owners = HashSet::new();
        for (_, id) in state.repos_of_connection(&self.name) {
            let Some(record) = state.repos.get(&id) else { continue };
            let owner = record.name.as_str().split('/').next();
            if failed_owners.contains(&owner) {
                continue;
            }
            match self.access_update(id, record).await {
                Ok(update) => updates.extend(update),
                Err(error) => {
                    failed_owners.insert(owner);
                    problems.push(error.to_string());
                }
            }
        }
        for some in updates.chunks(UPDATES_AT_ONCE) {
            let results = join_all(some.iter().map(|update| self.connector.commit(update.clone()))).await;
            for problem in results.into_iter().filter_map(Result::err).map(|error| error.to_string()) {
                if !problems.contains(&problem) {
                    problems.push(problem);
                }
            }
        }
        problems
    }

    /// Returns None if the repository has the current token already.
    async fn access_update(&self, repo: RepoId, record: &Repo) -> Result<Option<UpdateLinkedRepo>, Error> {
        let token = self.token_for(record.name.as_str()).await?;
        if self.stored_token(record).is_some_and(|stored| stored == token) {
            return Ok(None);
        }
        let access = Some(self.seal_access(record.sealing_name(), &token)?);
        Ok(Some(UpdateLinkedRepo {
            repo,
            facts: None,
            is_missing: false,
            access,
            pushes_checked_until: None,
        }))
    }

    fn stored_token(&self, record: &Repo) -> Option<String> {
        let sealed = &record.access.status.as_ref()?.token;
        self.connector.open(record.sealing_name(), Purpose::Statuses, sealed).ok()
    }

    pub(crate) fn seal_access(&self, scope: &str, token: &str) -> Result<ForgeAccess, Error> {
        let status = StatusApi {
            forge: self.api(token)?.forge.as_str().to_owned(),
            api_url: self.settings.api_url.clone(),
            token: self.connector.seal(scope, Purpose::Statuses, token)?,
        };
        let clone = CloneCredential::Token(self.connector.seal(scope, Purpose::Fetching, token)?);
        Ok(ForgeAccess { clone, status: Some(status) })
    }
}

#[cfg(test)]
mod tests;
