//! Gives jobs project access tokens.

use chrono::{Days, Utc};
use serde::Deserialize;
use serde_json::json;

use super::roles::{DEVELOPER, REPORTER};
use crate::model::denied_writes;
use crate::request::Call;
use crate::{Error, ForgeApi, JobToken, JobTokenRequest};

/// A token expires at the start of a day, so one that ends the day after tomorrow lasts at least this long.
const LIFETIME_SECONDS: u64 = 24 * 3600;
/// What a reporter can write. A developer can also push.
const REPORTER_WRITES: [&str; 2] = ["issues", "pull-requests"];
const DEVELOPER_WRITES: [&str; 3] = ["statuses", "packages", "deployments"];

pub(super) async fn create(api: &ForgeApi<'_>, request: &JobTokenRequest<'_>) -> Result<JobToken, Error> {
    #[derive(Deserialize)]
    struct Created {
        token: String,
    }
    let pushes = request.writes("contents");
    let is_granted =
        |name: &str| REPORTER_WRITES.contains(&name) || pushes && DEVELOPER_WRITES.contains(&name);
    let uses_api = request.wanted.keys().any(|name| request.writes(name) && is_granted(name));
    let body = json!({
        "name": request.account.name,
        "scopes": [if uses_api { "api" } else { "read_api" }, if pushes { "write_repository" } else { "read_repository" }],
        "access_level": if pushes { DEVELOPER } else { REPORTER },
        "expires_at": (Utc::now().date_naive() + Days::new(2)).to_string(),
    });
    let purpose = format!("create a project access token for {}", request.repository);
    let path = format!("{}/access_tokens", api.repo_path(request.repository)?);
    let Created { token } = api.json(Call::post(&purpose, &path, &body)).await?;
    let denied_writes = denied_writes(request.wanted, |name| name == "contents" || is_granted(name));
    Ok(JobToken { token, lifetime_seconds: LIFETIME_SECONDS, denied_writes })
}

/// A token of any scope may revoke itself.
pub(super) async fn revoke(api: &ForgeApi<'_>, token: &str) -> Result<(), Error> {
    let own = ForgeApi { token, ..*api };
    own.send(Call::delete("revoke the token of a job", "/personal_access_tokens/self")).await.map(drop)
}
