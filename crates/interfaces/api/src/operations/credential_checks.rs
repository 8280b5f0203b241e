//! Tries a repository's stored credentials, so that a wrong token shows before the next push.

use std::time::Duration;

use cluster_state::options::FAILURE_COMMENT;
use domain::{ContactKind, Repo, RepoId, StatusApi};
use forge::Forge;
use forge_api::ForgeApi;
use job_context::contexts::urls::name_at_forge;
use secrets::Purpose;

use crate::call::Call;
use crate::dto::CredentialCheck;
use crate::endpoint::endpoint;
use crate::problem::{OrProblem as _, Problem};
use crate::services::Api;
pub use api_model::operations::credential_checks::CheckCredentials;

const FETCH_TIMEOUT: Duration = Duration::from_secs(15);

endpoint!(CheckCredentials => check_credentials);

async fn check_credentials(call: &Call<'_, CheckCredentials>) -> Result<CredentialCheck, Problem> {
    call.api.store.linearizable().await.or_problem()?;
    let id = call.path_repo()?;
    let queries = call.queries();
    let repo = queries.repo(id).ok_or_else(|| Problem::not_found("repository", &id))?;
    let fetch = async {
        let answer = tokio::time::timeout(FETCH_TIMEOUT, call.api.mirrors.try_credentials(repo)).await;
        match answer {
            Ok(tried) => tried.err().map(|error| error.to_string()),
            Err(_) => Some("the git server did not answer in time".to_owned()),
        }
    };
    let try_for = async |kind| try_token(call.api, id, repo, repo.access.status.as_ref()?, kind).await.err();
    let comment =
        async { if FAILURE_COMMENT.get(repo) { try_for(ContactKind::Comment).await } else { None } };
    let (fetch_error, status_error, comment_error) =
        tokio::join!(Box::pin(fetch), Box::pin(try_for(ContactKind::Status)), Box::pin(comment));
    call.api.connector.report_contact(id, ContactKind::Fetch, fetch_error.clone()).await;
    if repo.access.status.is_some() {
        call.api.connector.report_contact(id, ContactKind::Status, status_error.clone()).await;
    }
    Ok(CredentialCheck { fetch_error, status_error, comment_error })
}

async fn try_token(
    api: &Api,
    id: RepoId,
    repo: &Repo,
    status: &StatusApi,
    kind: ContactKind,
) -> Result<(), String> {
    let Some(forge) = Forge::from_name(&status.forge) else {
        return Ok(());
    };
    let token = api
        .vault
        .open(repo.sealing_name(), Purpose::Statuses, &status.token.0)
        .map_err(|why| why.to_string())?;
    let client = api.connector.client().await.map_err(|error| error.to_string())?;
    let name = name_at_forge(repo, forge);
    let of_statuses = ForgeApi { client: &client, forge, api_url: &status.api_url, token: &token };
    if kind == ContactKind::Status {
        return of_statuses.check_status_token(&name).await.map_err(|error| error.to_string());
    }

    let token = api.connector.comment_token(id, &token).await.map_err(|error| error.to_string())?;
    ForgeApi { token: &token, ..of_statuses }
        .check_comment_token(&name)
        .await
        .map_err(|error| error.to_string())
}
