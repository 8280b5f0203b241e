//! Parses GitHub's webhooks and builds its commit status requests.
//!
//! Pitfalls:
//! - The commits of a push are cut off after 2048 without notice.
//! - Pushing more than three tags at once sends no event.
//! - A deleted ref is sent as a push with `deleted`, and again as `delete`.
//! - The head repository of a pull request is null when it was deleted.
//! - Comments on pull requests are events of issues.

use std::collections::BTreeMap;

use common::text::shorten;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::activity::{into_review, into_review_comment};
use crate::body::{ParsedBody, no_pull_request, no_run};
use crate::dialect::{Dialect, PayloadFormat, valid_delivery_id};
use crate::event::{Action, Event, PullRequest, Side, title_line};
use crate::github_format::{self, GitHubRepository, Label, User};
use crate::json::{self, Flag, List, Number, Object, Text};
use crate::refs::{self, CommitId};
use crate::signature::{SignedRequest, unauthorized};
use crate::status::{self, Request, RequestError, State, Status};
use crate::{Headers, ParsedEvent, WebhookError};

/// The permissions of an App or a token. Maps a name, such as `contents`, to its level: `read` or `write`.
pub type Permissions = BTreeMap<String, String>;

/// The description of the Apps that Troupe creates. Webhooks about checks repeat it, which tells Troupe's own.
pub const APP_DESCRIPTION: &str = "Runs workflows on a Troupe cluster.";
/// The start of the names of Troupe's own commit statuses, and of the descriptions of its deployments.
pub const OWN_NAME_PREFIX: &str = "troupe / ";

/// GitHub lists at most this many commits in a push payload.
const MAX_LISTED_COMMITS: usize = 2048;

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Body {
    pub action: Text,
    number: Number,
    before: Text,
    label: Object<Label>,
    pull_request: Object<GitHubPullRequest>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct GitHubPullRequest {
    number: Number,
    title: Text,
    body: Text,
    labels: List<Object<Label>>,
    user: Object<User>,
    head: Object<GitHubSide>,
    base: Object<GitHubSide>,
    draft: Flag,
    merged: Flag,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct GitHubSide {
    #[serde(rename = "ref")]
    branch: Text,
    label: Text,
    sha: Text,
    repo: Object<GitHubRepository>,
}

pub(crate) struct GitHub;

impl Dialect for GitHub {
    fn event_name<'a>(&self, headers: &'a dyn Headers) -> Option<&'a str> {
        headers.get("x-github-event")
    }

    fn check_signature<'a>(&self, request: &SignedRequest<'a>) -> Result<Option<&'a str>, WebhookError> {
        let provided = request.header("x-hub-signature-256", "X-Hub-Signature-256 is missing")?;
        let hex = provided
            .strip_prefix("sha256=")
            .ok_or(unauthorized("X-Hub-Signature-256 does not begin with sha256="))?;
        request.check_hex(hex).map(|()| None)
    }

    fn delivery_id(&self, headers: &dyn Headers, _digest: &[u8; 32]) -> Option<String> {
        valid_delivery_id(headers.get("x-github-delivery")?)
    }

    fn parse_webhook(&self, event: &str, json: &[u8]) -> Result<ParsedBody, WebhookError> {
        let parsed = match event {
            "push" => github_format::parse_push(json, |push| push.commits.items.len() < MAX_LISTED_COMMITS)?,
            "create" => github_format::parse_create(json)?,
            "delete" => github_format::parse_delete(json)?,
            "pull_request" => {
                let body: Body = json::read(json)?;
                let action = Action::from_name(&body.action);
                parse_pull_request(event, body, action)?
            }
            "pull_request_review" | "pull_request_review_comment" => {
                let body: Body = json::read(json)?;
                let action = body.action.to_string();
                let request = parse_pull_request(event, body, Action::from_name(&action))?;
                match event {
                    "pull_request_review" => into_review(request, &action, "", ""),
                    _ => into_review_comment(request, &action),
                }
            }
            "repository_dispatch" => github_format::dispatch::parse_repository_dispatch(json)?,
            "workflow_dispatch" => github_format::dispatch::parse_workflow_dispatch(json)?,
            "ping" => no_run("a ping: the webhook works"),
            other => github_format::activity::parse_event(other, json)?,
        };
        github_format::parse_envelope(json, vec![parsed])
    }

    fn payload_format(&self) -> PayloadFormat {
        PayloadFormat::GitHub
    }

    /// Builds the request for a commit status. GitHub has no states for "running" and "cancelled". It accepts at
    /// most 1000 statuses with the same name for a commit.
    fn status_request(&self, status: &Status<'_>) -> Result<Request, RequestError> {
        let path = format!("/repos/{}/statuses/{}", status::encode_path(status.repository), status.commit);
        // GitHub rejects descriptions that contain four-byte UTF-8 characters, such as emoji.
        let description: String = status.description.chars().filter(|c| c.len_utf8() < 4).collect();
        let body = status_body(&Status { description: &description, ..*status }, 140);
        Ok(status::post(status, &path, "Bearer", "application/vnd.github+json", &body))
    }

    fn connects_as_app(&self) -> bool {
        true
    }
}

/// Reads a pull request as GitHub, Gitea and Forgejo send it.
pub(crate) fn parse_pull_request(
    event: &str,
    body: Body,
    action: Action,
) -> Result<ParsedEvent, WebhookError> {
    let Some(pr) = body.pull_request.0 else { return Ok(no_pull_request(event)) };
    let Some(number) = pr.number.0.or(body.number.0) else { return Ok(no_pull_request(event)) };
    let head = pr.head.or_empty();
    // On Gitea and Forgejo, anyone with read access can open a pull request by pushing to `refs/for/...`.
    // Such a pull request appears to come from the same repository, but must be treated as a fork's.
    let is_agit = head.label.is_empty() && head.branch.starts_with("refs/pull/");
    let head = parse_side(head)?;
    let base = parse_side(pr.base.or_empty())?;
    Ok(ParsedEvent::Event(Event::PullRequest(Box::new(PullRequest {
        action,
        number,
        title: title_line(&pr.title),
        body: pr.body.into_string(),
        labels: github_format::label_names(pr.labels),
        label: title_line(&body.label.or_empty().name),
        author: pr.user.or_empty().into(),
        from_fork: is_agit || head.is_fork_of(&base),
        head,
        base,
        draft: pr.draft.0 == Some(true),
        merged: pr.merged.0 == Some(true),
        before: CommitId::parse(&body.before).or_empty(),
        fetch_ref: format!("refs/pull/{number}/head"),
    }))))
}

fn parse_side(side: GitHubSide) -> Result<Side, WebhookError> {
    refs::check_branch_name(&side.branch)?;
    Ok(Side {
        branch: side.branch.into_string(),
        commit: CommitId::parse(&side.sha).or_empty(),
        repository: side.repo.or_empty().full_name.into_string(),
    })
}

/// Builds the JSON body of a commit status for GitHub, Gitea and Forgejo.
pub(crate) fn status_body(status: &Status<'_>, longest_description: usize) -> Value {
    let state = match status.state {
        State::Pending | State::Running => "pending",
        State::Success | State::PartialSuccess => "success",
        State::Failure => "failure",
        State::Error | State::Cancelled => "error",
    };
    json!({
        "state": state,
        "target_url": status.target_url,
        "description": shorten(status.description, longest_description),
        "context": status::shorten_unique(status.context, 255),
    })
}
