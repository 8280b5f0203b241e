//! Gives jobs tokens on Gitea and Forgejo. A token there reaches all that its account does, so each repository gets an
//! account of its own, which is restricted to it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::model::denied_writes;
use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, JobAccount, JobToken, JobTokenRequest};

/// The tokens do not expire, so they need no renewal within any job's time.
const LIFETIME_SECONDS: u64 = 365 * 24 * 3600;

#[derive(Deserialize)]
struct Token {
    id: u64,
    name: String,
    token_last_eight: String,
}

/// Tokens are managed only with a password.
fn login(account: &JobAccount) -> String {
    format!("Basic {}", STANDARD.encode(format!("{}:{}", account.name, account.password)))
}

fn tokens_path(account: &JobAccount) -> String {
    format!("/users/{}/tokens", account.name)
}

/// `write:repository` also pushes, so a job gets it only with `contents: write`.
fn scopes(request: &JobTokenRequest<'_>) -> Vec<&'static str> {
    let reads = |name| request.reads(name);
    let writes = |name| request.writes(name);
    let all = [
        ("write:repository", writes("contents")),
        ("read:repository", reads("contents") || reads("pull-requests") || reads("statuses")),
        ("write:issue", writes("issues") || writes("pull-requests")),
        ("read:issue", reads("issues") || reads("pull-requests")),
        // A token needs at least one scope.
        ("read:misc", true),
    ];
    all.into_iter().filter_map(|(scope, is_wanted)| is_wanted.then_some(scope)).collect()
}

pub(super) async fn create_token(
    api: &ForgeApi<'_>,
    request: &JobTokenRequest<'_>,
) -> Result<JobToken, Error> {
    let JobTokenRequest { repository, account, label, has_ended, .. } = *request;
    let purpose = format!("get a token for the jobs of {repository}");
    let path = format!("{}/collaborators/{}", api.repo_path(repository)?, account.name);
    let role = json!({ "permission": "write" });
    let add_to_repo = Call { method: "PUT", ..Call::post(&purpose, &path, &role) };
    match api.exchange(add_to_repo).await? {
        reply if reply.head.code == 422 => {
            create_account(api, account, repository).await?;
            api.send(add_to_repo).await?;
        }
        reply if reply.head.code == 204 => {}
        reply => return Err(api.refusal(&purpose, &reply)),
    }
    // A node that has died has left its tokens behind.
    let is_left_over = |token: &Token| has_ended(token.name.split(' ').next().unwrap_or_default());
    match remove_tokens(api, &purpose, account, is_left_over).await {
        // The password changes with the connection's token.
        Err(Error::Rejected(_)) => set_password(api, account).await?,
        removed => removed?,
    }
    let body = json!({ "name": format!("{label} {:08x}", rand::random::<u32>()), "scopes": scopes(request) });
    let login = login(account);
    let path = tokens_path(account);
    let created: Value = api.json(Call { login: Some(&login), ..Call::post(&purpose, &path, &body) }).await?;
    let token = created["sha1"]
        .as_str()
        .ok_or_else(|| Error::Invalid(format!("cannot {purpose}: the answer has none")))?;
    let is_granted = |name: &str| {
        matches!(name, "contents" | "issues" | "pull-requests")
            || name == "statuses" && request.writes("contents")
    };
    Ok(JobToken {
        token: token.to_owned(),
        lifetime_seconds: LIFETIME_SECONDS,
        denied_writes: denied_writes(request.wanted, is_granted),
    })
}

pub(super) async fn revoke_token(api: &ForgeApi<'_>, account: &JobAccount, token: &str) -> Result<(), Error> {
    let is_same =
        |listed: &Token| listed.token_last_eight.len() == 8 && token.ends_with(&listed.token_last_eight);
    remove_tokens(api, "revoke the token of a job", account, is_same).await
}

async fn remove_tokens(
    api: &ForgeApi<'_>,
    purpose: &str,
    account: &JobAccount,
    is_wanted: impl Fn(&Token) -> bool,
) -> Result<(), Error> {
    let login = login(account);
    let list = tokens_path(account);
    let mut all: Vec<Token> = api.pages(purpose, &list).with_login(&login).all().await?;
    all.retain(is_wanted);
    for token in all {
        let path = format!("{list}/{}", token.id);
        if_found(api.send(Call { login: Some(&login), ..Call::delete(purpose, &path) }).await)?;
    }
    Ok(())
}

async fn create_account(api: &ForgeApi<'_>, account: &JobAccount, repository: &str) -> Result<(), Error> {
    let purpose = format!("create an account for the jobs of {repository}");
    let body = json!({
        "username": account.name,
        "full_name": "Troupe job",
        "email": format!("{}@noreply.invalid", account.name),
        "password": account.password,
        "must_change_password": false,
        "restricted": true,
        "visibility": "private",
    });
    match api.exchange(Call::post(&purpose, "/admin/users", &body)).await? {
        // Another job may have been faster.
        reply if reply.head.code == 201 || reply.message().contains("already") => {
            set_password(api, account).await
        }
        reply if reply.head.code == 403 => Err(Error::Forbidden(format!(
            "cannot {purpose}: the connection needs the token of a site administrator, with the scope write:admin"
        ))),
        reply => Err(api.refusal(&purpose, &reply)),
    }
}

/// Also keeps the account from creating anything of its own.
async fn set_password(api: &ForgeApi<'_>, account: &JobAccount) -> Result<(), Error> {
    let body = json!({
        "login_name": account.name,
        "source_id": 0,
        "password": account.password,
        "must_change_password": false,
        "max_repo_creation": 0,
        "allow_create_organization": false,
    });
    let path = format!("/admin/users/{}", account.name);
    api.send(Call { method: "PATCH", ..Call::post("set up the account for jobs", &path, &body) })
        .await
        .map(drop)
}
