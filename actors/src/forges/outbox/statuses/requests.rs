//! Makes the requests that take one commit status to its forge.
//!
//! Most statuses need one request. A GitHub App needs one for each check, and GitLab one for each ref. The
//! caller gets a single response, which is a success only if all were.

use std::time::Duration;

use forge::status::{RetryDecision, Status};
use forge_api::github::KnownCheck;
use forge_api::{CheckDetails, ForgeClient, ForgeResponse};

use super::known_checks::SharedCheck;
use super::message::{Check, Message};
use super::subject::Subject;

/// GitHub may refuse an App's new token for five seconds, until all of its servers know it.
const NEW_TOKEN_DELAYS: [Duration; 3] =
    [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(3)];

/// Sends a message. `known_checks` has one entry for each of its checks.
pub(super) async fn send_message(
    client: &ForgeClient,
    message: &Message,
    known_checks: &[SharedCheck],
    token: &str,
    base_url: &str,
) -> ForgeResponse {
    let content = &message.content;
    let status = Status {
        forge: message.forge,
        api_url: &message.api_url,
        repository: &message.repository,
        commit: &message.commit,
        git_ref: None,
        state: content.state,
        context: &content.context,
        description: &content.description,
        target_url: &format!("{base_url}/{}", content.page),
        token,
    };

    let response = if let Some(response) = send_checks(client, &status, &message.checks, known_checks).await {
        response
    } else if let Some(response) = send_for_refs(client, &status, message).await {
        response
    } else {
        client.send_status(&status, None).await
    };

    // The second status, under the workflow's path, follows only if the forge has accepted the first.
    let (RetryDecision::Done, Some(path_content)) = (&response.next, &message.path_status) else {
        return response;
    };
    let path_status = Status {
        state: path_content.state,
        context: &path_content.context,
        description: &path_content.description,
        target_url: &format!("{base_url}/{}", path_content.page),
        ..status
    };
    client.send_status(&path_status, None).await
}

/// Sends the checks until one fails. Returns the last response, or None if there are no checks.
async fn send_checks(
    client: &ForgeClient,
    status: &Status<'_>,
    checks: &[Check],
    known_checks: &[SharedCheck],
) -> Option<ForgeResponse> {
    let mut last = None;
    for (check, known) in checks.iter().zip(known_checks) {
        let response = send_check(client, status, check, &mut *known.lock().await).await;
        if !matches!(response.next, RetryDecision::Done) {
            return Some(response);
        }
        last = Some(response);
    }
    last
}

async fn send_check(
    client: &ForgeClient,
    status: &Status<'_>,
    check: &Check,
    known: &mut KnownCheck,
) -> ForgeResponse {
    let Check { subject, state, description, annotations } = check;
    let status = Status { state: *state, description, ..*status };
    let external_id = subject.map_or_else(|| status.commit.to_owned(), Subject::id);

    let mut delays = NEW_TOKEN_DELAYS.into_iter();
    loop {
        let details = CheckDetails { external_id: &external_id, annotations, known };
        let response = client.send_status(&status, Some(details)).await;

        let is_unauthorized = response.code == 401;
        match delays.next() {
            Some(delay) if is_unauthorized => tokio::time::sleep(delay).await,
            _ => return response,
        }
    }
}

/// Sends the status for each of the message's refs. Returns the worst response, or None if there are no refs.
async fn send_for_refs(
    client: &ForgeClient,
    status: &Status<'_>,
    message: &Message,
) -> Option<ForgeResponse> {
    let mut worst = None;
    for name in &message.refs {
        let response = client.send_status(&Status { git_ref: Some(name), ..*status }, None).await;
        match response.next {
            RetryDecision::Retry { .. } => return Some(response),
            // Go on with the other refs: the token may lack the right for one protected branch only.
            RetryDecision::GiveUp { .. } => worst = Some(response),
            RetryDecision::Done => worst = worst.or(Some(response)),
        }
    }
    worst
}
