//! Makes the requests that take one commit status to its forge.
//!
//! Most statuses need one request. A GitHub App needs one for each check, and GitLab one for each ref. The
//! caller gets a single response, which is a success only if all were.

use std::time::Duration;

use forge::status::{RetryDecision, Status};
use forge_api::github::CommitChecks;
use forge_api::{CheckDetails, FailureComment, ForgeApi, ForgeClient, ForgeResponse};

use super::known_checks::SharedChecks;
use super::message::{Check, Message};
use super::subject::Subject;

/// GitHub may refuse an App's new token for five seconds, until all of its servers know it.
const NEW_TOKEN_DELAYS: [Duration; 3] =
    [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(3)];

/// What sending a message needs beyond the message.
pub(super) struct Extras {
    /// None if the message has no checks.
    pub(super) known_checks: Option<SharedChecks>,
    /// For each check, whether only this leader can have sent it before.
    pub(super) are_checks_own: Vec<bool>,
    pub(super) comments: Vec<FailureComment>,
}

pub(super) async fn send_message(
    client: &ForgeClient,
    message: &Message,
    extras: &Extras,
    token: &str,
    base_url: &str,
    app_id: u64,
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

    if let Some(response) = send_checks(client, &status, &message.checks, extras, app_id).await {
        response
    } else if let Some(response) = send_for_refs(client, &status, message).await {
        response
    } else {
        client.send_status(&status, None).await
    }
}

/// Sends the comments until one fails. Returns the last response, or None if there are no comments.
pub(super) async fn send_comments(
    client: &ForgeClient,
    message: &Message,
    comments: &[FailureComment],
    token: &str,
) -> Option<ForgeResponse> {
    let api = ForgeApi { client, forge: message.forge, api_url: &message.api_url, token };
    let mut last = None;
    for comment in comments {
        let response = last.insert(api.send_comment(&message.repository, comment).await);
        if !matches!(response.next, RetryDecision::Done) {
            break;
        }
    }
    last
}

/// Sends the checks until one fails. Returns the last response, or None if there are no checks.
async fn send_checks(
    client: &ForgeClient,
    status: &Status<'_>,
    checks: &[Check],
    extras: &Extras,
    app_id: u64,
) -> Option<ForgeResponse> {
    let mut known = extras.known_checks.as_ref()?.lock().await;
    let mut last = None;
    for (check, is_own) in checks.iter().zip(&extras.are_checks_own) {
        let response = send_check(client, status, check, *is_own, app_id, &mut known).await;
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
    is_own: bool,
    app_id: u64,
    known: &mut CommitChecks,
) -> ForgeResponse {
    let Check { subject, state, description, summary, annotations, clears_older } = check;
    let status = Status { state: *state, description, ..*status };
    let external_id = subject.map_or_else(|| status.commit.to_owned(), Subject::id);

    let mut delays = NEW_TOKEN_DELAYS.into_iter();
    loop {
        let details = CheckDetails {
            app_id,
            external_id: &external_id,
            summary,
            annotations,
            is_own,
            clears_older: *clears_older,
            known,
        };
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
