//! Makes a token for each job as a GitHub App, and revokes it when the job has ended.
//!
//! Must not depend on how steps get the token.

use std::time::Duration;

use domain::Repo;
use forge::Forge;
use forge::app::{self, Installation, Permissions, Token};
use forge::status::{Next, Request};
use serde::de::DeserializeOwned;
use tokio_util::task::TaskTracker;
use vault::SigningKey;

use crate::clock;
use crate::contexts::urls;
use crate::post::Post;

/// Limit for one request.
const PATIENCE: Duration = Duration::from_secs(10);
/// Pauses before asking again.
const PAUSES: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];
/// Maximum bytes shown of an answer.
const MAX_SHOWN: usize = 300;

/// A GitHub App. Cheap to clone.
#[derive(Debug, Clone)]
pub struct App {
    api_url: String,
    /// Its client id or id.
    id: String,
    key: SigningKey,
    post: Post,
    revocations: TaskTracker,
}

impl App {
    /// # Errors
    /// The certificates of this machine cannot be read.
    pub fn new(api_url: String, id: String, key: SigningKey) -> Result<Self, reqwest::Error> {
        Ok(Self { api_url, id, key, post: Post::new(PATIENCE)?, revocations: TaskTracker::new() })
    }

    /// Whether a repository is on the server of this app.
    #[must_use]
    pub(crate) fn serves(&self, repo: &Repo) -> bool {
        let is_beside = |host| urls::host_of_api(&self.api_url) == Some(host);
        urls::of(repo).api == self.api_url || urls::host(&repo.clone_url).is_some_and(is_beside)
    }

    /// Makes a token for one repository. None if the app is not installed there. The error is a message for people.
    pub(crate) async fn token(
        &self,
        repository: &str,
        wanted: &Permissions,
    ) -> Result<Option<String>, String> {
        let unsigned = app::unsigned(&self.id, clock::now().0 / 1000);
        let signature = self.key.sign(&unsigned).ok_or("this machine has no random numbers")?;
        let jwt = app::signed(&unsigned, &signature);
        let found = self.ask::<Installation>(app::installation(&self.api_url, repository, &jwt)).await?;
        let Some(installation) = found else { return Ok(None) };
        let token = self.ask::<Token>(installation.token(&self.api_url, repository, wanted, &jwt)).await?;
        token
            .map(|token| Some(token.token))
            .ok_or_else(|| "the installation of the GitHub App was just removed".to_owned())
    }

    /// Revokes a token in the background. If that fails, it expires an hour after it was made.
    pub(crate) fn revoke(&self, token: &str) {
        let (post, request) = (self.post.clone(), app::revocation(&self.api_url, token));
        self.revocations.spawn(async move {
            let (answer, _) = post.ask(Forge::GitHub, request).await;
            if answer.next != Next::Done {
                tracing::info!(next = ?answer.next, why = answer.why, "cannot revoke the token of a job; it will expire");
            }
        });
    }

    /// None if GitHub answers 404. Asks again if it has trouble.
    async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<Option<T>, String> {
        let mut pauses = PAUSES.into_iter();
        loop {
            let (answer, body) = self.post.ask(Forge::GitHub, request.clone()).await;
            match answer.next {
                Next::Done => {
                    return serde_json::from_slice(&body).map(Some).map_err(|error| error.to_string());
                }
                Next::Never { .. } if answer.code == 404 => return Ok(None),
                Next::Never { why } if answer.code == 0 => return Err(why),
                Next::Never { .. } => {
                    let said = String::from_utf8_lossy(&body[..body.len().min(MAX_SHOWN)]);
                    return Err(format!("GitHub answered {}: {said}", answer.code));
                }
                Next::Again { .. } => match pauses.next() {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => return Err(answer.why),
                },
            }
        }
    }
}
