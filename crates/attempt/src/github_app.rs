//! Creates a GitHub App installation token for each job, and revokes it when the job ends.

use std::time::Duration;

use connections::ForgeClient;
use connections::github_app::sign_jwt;
use domain::Repo;
use expansion::contexts::urls;
use forge::Forge;
use forge::app::{self, Installation, Permissions, Token};
use forge::status::{Request, RetryDecision};
use secrets::SigningKey;
use serde::de::DeserializeOwned;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before each retry.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(3)];
/// Maximum bytes of a response body to quote in an error.
const MAX_ERROR_BYTES: usize = 300;

/// A GitHub App. Cheap to clone.
#[derive(Debug, Clone)]
pub struct App {
    api_url: String,
    /// The app's client id or numeric id.
    id: String,
    key: SigningKey,
    client: ForgeClient,
    revocations: TaskTracker,
}

impl App {
    /// # Errors
    /// Fails if this machine's certificates cannot be read.
    pub fn new(api_url: String, id: String, key: SigningKey) -> Result<Self, reqwest::Error> {
        Ok(Self {
            api_url,
            id,
            key,
            client: ForgeClient::new(REQUEST_TIMEOUT)?,
            revocations: TaskTracker::new(),
        })
    }

    /// Returns whether a repository is hosted on this app's GitHub server.
    #[must_use]
    pub(crate) fn serves(&self, repo: &Repo) -> bool {
        let is_same_host = |host| urls::host_of_api(&self.api_url) == Some(host);
        urls::forge_urls(repo).api == self.api_url || urls::host(&repo.clone_url).is_some_and(is_same_host)
    }

    /// Creates a token for one repository. Returns `None` if the app is not installed there. The error is a
    /// message for the user.
    pub(crate) async fn create_token(
        &self,
        repository: &str,
        wanted: &Permissions,
    ) -> Result<Option<String>, String> {
        let jwt = sign_jwt(&self.id, &self.key).map_err(|error| error.to_string())?;
        let found = self
            .request_json::<Installation>(app::installation_request(&self.api_url, repository, &jwt))
            .await?;
        let Some(installation) = found else { return Ok(None) };
        let token = self
            .request_json::<Token>(installation.token_request(&self.api_url, repository, wanted, &jwt))
            .await?;
        token
            .map(|token| Some(token.token))
            .ok_or_else(|| "the installation of the GitHub App was just removed".to_owned())
    }

    /// Revokes a token in the background. If revoking fails, the token still expires an hour after its
    /// creation.
    pub(crate) fn revoke(&self, token: &str) {
        let (client, request) = (self.client.clone(), app::revocation_request(&self.api_url, token));
        let task = async move {
            let (answer, _) = client.fetch(Forge::GitHub, request).await;
            if answer.next != RetryDecision::Done {
                tracing::info!(next = ?answer.next, why = answer.why, "cannot revoke the token of a job; it will expire");
            }
        };
        self.revocations.spawn(task.in_current_span());
    }

    /// Sends a request and parses the JSON response, retrying transient errors. Returns `None` on a 404.
    async fn request_json<T: DeserializeOwned>(&self, request: Request) -> Result<Option<T>, String> {
        let mut pauses = RETRY_DELAYS.into_iter();
        loop {
            let (answer, body) = self.client.fetch(Forge::GitHub, request.clone()).await;
            match answer.next {
                RetryDecision::Done => {
                    return serde_json::from_slice(&body).map(Some).map_err(|error| error.to_string());
                }
                RetryDecision::GiveUp { .. } if answer.code == 404 => return Ok(None),
                RetryDecision::GiveUp { why } if answer.code == 0 => return Err(why),
                RetryDecision::GiveUp { .. } => {
                    let text = String::from_utf8_lossy(&body[..body.len().min(MAX_ERROR_BYTES)]);
                    return Err(format!("GitHub answered {}: {text}", answer.code));
                }
                RetryDecision::Retry { .. } => match pauses.next() {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => return Err(answer.why),
                },
            }
        }
    }
}
