//! Creates an App's tokens for jobs: for one repository, and with no more permissions than the job wants.

use forge::github::Permissions;
use forge::status::encode_path;
use serde::Deserialize;
use serde_json::json;

use super::app::{App, Installation, tokens_path};
use super::unix_seconds;
use crate::request::Call;
use crate::{Error, FailedCall, now_seconds};

/// How long GitHub says that a token lasts.
const LIFETIME_SECONDS: u64 = 3600;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobToken {
    pub token: String,
    pub lifetime_seconds: u64,
    /// What the job wanted to write, but the App may not.
    pub denied_writes: Vec<String>,
}

#[derive(Deserialize)]
struct Created {
    token: String,
    #[serde(default, deserialize_with = "unix_seconds")]
    expires_at: u64,
}

impl App {
    /// Creates a token for one repository. Returns `None` if the App is not installed there.
    pub async fn job_token(
        &self,
        repository: &str,
        wanted: &Permissions,
    ) -> Result<Option<JobToken>, FailedCall> {
        let purpose = format!("get a token of the GitHub App for {repository}");
        let jwt = self.jwt()?;
        let api = self.api(&jwt);
        let path = format!("/repos/{}/installation", encode_path(repository));
        let installation: Installation = match api.send_keeping_response(Call::get(&purpose, &path)).await {
            Err(FailedCall { error: Error::NotFound(_), .. }) => return Ok(None),
            reply => api.parse(&purpose, &reply?)?,
        };
        let name = repository.rsplit('/').next().unwrap_or(repository);
        let permissions = limit_to_granted(wanted, &installation.permissions);
        let body = json!({ "repositories": [name], "permissions": permissions });
        let reply =
            api.send_keeping_response(Call::post(&purpose, &tokens_path(installation.id), &body)).await?;
        let Created { token, expires_at } = api.parse(&purpose, &reply)?;
        // Identity tokens come from the cluster.
        let is_denied = |(name, level): &(&String, &String)| {
            *level == "write"
                && *name != domain::IDENTITY_PERMISSION
                && permissions.get(&name.replace('-', "_")) != Some(level)
        };
        Ok(Some(JobToken {
            token,
            lifetime_seconds: match expires_at.saturating_sub(now_seconds()) {
                0 => LIFETIME_SECONDS,
                seconds => seconds.min(LIFETIME_SECONDS),
            },
            denied_writes: wanted.iter().filter(is_denied).map(|(name, _)| name.clone()).collect(),
        }))
    }
}

/// GitHub rejects a request for more than the owner has granted.
fn limit_to_granted(wanted: &Permissions, granted: &Permissions) -> Permissions {
    // Always request `metadata`, which every token can read anyway. GitHub treats an empty set as a request for all
    // permissions.
    let mut permissions = Permissions::from([("metadata".to_owned(), "read".to_owned())]);
    for (name, level) in wanted {
        // Workflow files write `pull-requests`, but the API expects `pull_requests`.
        let name = name.replace('-', "_");
        match granted.get(&name).map(String::as_str) {
            None => {}
            Some("read") => drop(permissions.insert(name, "read".to_owned())),
            Some(_) => drop(permissions.insert(name, level.clone())),
        }
    }
    permissions
}
