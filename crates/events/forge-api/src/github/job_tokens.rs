//! Creates an App's tokens for jobs: for one repository, and with no more permissions than the job wants.

use std::time::{Duration, Instant};

use forge::github::Permissions;
use forge::status::encode_path;
use serde::Deserialize;
use serde_json::json;

use super::app::{App, tokens_path};
use super::installations::Installation;
use super::timestamps::unix_seconds;
use crate::model::denied_writes;
use crate::request::Call;
use crate::{Error, FailedCall, ForgeApi, JobToken, now_seconds};

/// How long GitHub says that a token lasts.
const LIFETIME_SECONDS: u64 = 3600;

/// How long an owner's new permissions may go unnoticed.
const INSTALLATION_LIFETIME: Duration = Duration::from_secs(300);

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
        let owner = repository.split('/').next().unwrap_or_default();
        let key = [self.api_url(), self.id(), owner].map(str::to_owned);
        let known = {
            let mut all = api.client.installations.lock();
            all.retain(|_, (_, at)| at.elapsed() < INSTALLATION_LIFETIME);
            all.get(&key).cloned()
        };
        if let Some((installation, _)) = known {
            match create(&api, &purpose, &installation, repository, wanted).await {
                // The installation has changed, or does not cover this repository.
                Err(failed) if failed.retry_after().is_none() => {
                    drop(api.client.installations.lock().remove(&key))
                }
                created => return created.map(Some),
            }
        }
        let path = format!("/repos/{}/installation", encode_path(repository));
        let installation: Installation = match api.send_keeping_response(Call::get(&purpose, &path)).await {
            Err(FailedCall { error: Error::NotFound(_), .. }) => return Ok(None),
            reply => api.parse(&purpose, &reply?)?,
        };
        let token = create(&api, &purpose, &installation, repository, wanted).await?;
        // Whoever grants what the log has asked for must not wait.
        if token.denied_writes.is_empty() {
            api.client.installations.lock().insert(key, (installation, Instant::now()));
        }
        Ok(Some(token))
    }
}

async fn create(
    api: &ForgeApi<'_>,
    purpose: &str,
    installation: &Installation,
    repository: &str,
    wanted: &Permissions,
) -> Result<JobToken, FailedCall> {
    let name = repository.rsplit('/').next().unwrap_or(repository);
    let permissions = limit_to_granted(wanted, &installation.permissions);
    let body = json!({ "repositories": [name], "permissions": permissions });
    let reply = api.send_keeping_response(Call::post(purpose, &tokens_path(installation.id), &body)).await?;
    let Created { token, expires_at } = api.parse(purpose, &reply)?;
    let is_granted =
        |name: &str| permissions.get(&name.replace('-', "_")).is_some_and(|level| level == "write");
    Ok(JobToken {
        token,
        lifetime_seconds: match expires_at.saturating_sub(now_seconds()) {
            0 => LIFETIME_SECONDS,
            seconds => seconds.min(LIFETIME_SECONDS),
        },
        denied_writes: denied_writes(wanted, is_granted),
    })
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
