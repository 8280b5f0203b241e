//! Creates a job's deployment on GitHub, and sets its state.

use forge::github::OWN_NAME_PREFIX;
use forge::status::{State, encode_segment};
use serde::Deserialize;
use serde_json::json;

use crate::request::Call;
use crate::{Deployment, FailedCall, ForgeApi};

#[derive(Deserialize)]
struct Listed {
    id: u64,
    description: Option<String>,
}

/// `path` is that of the repository's deployments.
pub(crate) async fn send(
    api: &ForgeApi<'_>,
    purpose: &str,
    path: &str,
    deployment: &Deployment,
) -> Result<(), FailedCall> {
    let id = find_or_create(api, purpose, path, deployment).await?;
    let state = match deployment.state {
        State::Pending | State::Running => "in_progress",
        State::Success | State::PartialSuccess => "success",
        State::Failure => "failure",
        State::Error | State::Cancelled => "error",
    };
    let mut body = json!({ "state": state, "log_url": deployment.log_url });
    if let Some(url) = &deployment.environment_url {
        body["environment_url"] = url.as_str().into();
    }
    api.send_keeping_response(Call::post(purpose, &format!("{path}/{id}/statuses"), &body)).await.map(drop)
}

/// An earlier try, or an earlier leader, may have created the deployment.
async fn find_or_create(
    api: &ForgeApi<'_>,
    purpose: &str,
    path: &str,
    Deployment { environment, commit, job, .. }: &Deployment,
) -> Result<u64, FailedCall> {
    let description = format!("{OWN_NAME_PREFIX}{job}");
    let of_commit = format!("{path}?sha={}", encode_segment(commit));
    let listed: Vec<Listed> = api.pages(purpose, &of_commit).all_keeping_response().await?;
    if let Some(known) = listed.iter().find(|one| one.description.as_ref() == Some(&description)) {
        return Ok(known.id);
    }
    // A branch may have moved on, so the ref is the commit. By default GitHub would merge the default branch into the
    // ref, and would refuse a commit with a pending status, such as that of this very job.
    let body = json!({
        "ref": commit,
        "environment": environment,
        "description": description,
        "auto_merge": false,
        "required_contexts": [],
    });
    let created = api.send_keeping_response(Call::post(purpose, path, &body)).await?;
    Ok(api.parse::<Listed>(purpose, &created)?.id)
}
