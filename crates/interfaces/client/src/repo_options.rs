//! Chooses the operation for `troupe repo add`, because maintainers may change only some options.

use api_model::Code;
use api_model::dto::stored_settings::RepoOptions;
use api_model::dto::{self, PutRepoReply};
use api_model::operations::repos::{GetRepo, PutRepo};
use api_model::operations::stored_settings::PutRepoOptions;
use domain::RepoName;
use serde_json::json;

use super::api_client::Reply;
use super::{Client, Failure};

pub async fn put_repo(
    client: &Client,
    name: &RepoName,
    body: &dto::PutRepo,
) -> Result<Reply<PutRepoReply>, Failure> {
    let repo = name.to_string();
    // An administrator's request must also work with older nodes, so it goes first.
    let refusal = match client.call_with(&PutRepo { repo: repo.clone() }, body).await {
        Err(failure) if failure.has_code(Code::Forbidden) => failure,
        answer => return answer,
    };
    let Some(options) = only_options(body) else { return Err(refusal) };
    if !client.get(&GetRepo { repo: repo.clone() }).await.is_ok_and(|known| known.clone_url == body.clone_url)
    {
        return Err(refusal);
    }
    let answer = client.call_with(&PutRepoOptions { repo }, &options).await;
    answer.map_err(|failure| if failure.has_code(Code::NoRoute) { refusal } else { failure })
}

/// Returns None if the request has anything else, apart from its URL.
fn only_options(body: &dto::PutRepo) -> Option<RepoOptions> {
    let mut fields = json!(body);
    fields.as_object_mut()?.remove("clone_url");
    serde_json::from_value(fields).ok().filter(|options| *options != RepoOptions::default())
}
