//! Gives what a GitHub App needs for its reports, beyond the token that each repository stores.

use std::collections::HashMap;

use domain::{RepoId, Sealed};
use parking_lot::Mutex;

use crate::job_tokens::app_connection;
use crate::{Connector, Error};

/// The number of each App, by its connection's sealed secrets. It never changes.
pub(crate) type AppIds = Mutex<HashMap<Sealed, u64>>;

impl Connector {
    /// Returns the number of the App that sends a repository's checks.
    pub async fn app_id(&self, repo: RepoId) -> Result<u64, Error> {
        let name =
            app_connection(&self.state(), repo).ok_or_else(|| Error::not_found("App of repository", repo))?;
        let server = self.server(&name).await?;
        if let Some(id) = self.0.app_ids.lock().get(&server.settings.secrets) {
            return Ok(*id);
        }

        let id = server.app()?.numeric_id().await?;
        self.0.app_ids.lock().insert(server.settings.secrets.clone(), id);
        Ok(id)
    }

    /// Returns the token for a repository's comments. `stored` is its token for statuses, which serves unless it is an App's.
    pub async fn comment_token(&self, repo: RepoId, stored: &str) -> Result<String, Error> {
        let state = self.state();
        match app_connection(&state, repo).zip(state.repos.get(&repo)) {
            Some((name, record)) => self.server(&name).await?.comment_token_for(record.name.as_str()).await,
            None => Ok(stored.to_owned()),
        }
    }
}
