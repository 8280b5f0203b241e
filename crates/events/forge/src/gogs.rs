//! Parses the webhooks of Gogs.
//!
//! Pitfalls:
//! - A pushed tag is sent only as `create`, without a push and without commits. Old versions do not even send
//!   the commit id. A pushed branch is sent as `create` and as `push`.
//! - A push lists only the newest commits and does not say how many there are.
//! - A pull request contains branches but no commits.
//! - There is no API for commit statuses.

use serde::Deserialize;

use crate::body::{ParsedBody, no_pull_request};
use crate::dialect::{Dialect, PayloadFormat, valid_delivery_id};
use crate::event::{Event, PullRequest, Push, Side, title_line};
use crate::github_format::{self, GitHubRepository, Label, User};
use crate::json::{self, Flag, List, Number, Object, Text};
use crate::refs::{self, CommitId};
use crate::signature::SignedRequest;
use crate::status::{Request, RequestError, Status};
use crate::{Headers, ParsedEvent, WebhookError, gitea};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Body {
    action: Text,
    number: Number,
    pull_request: Object<GogsPullRequest>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct GogsPullRequest {
    number: Number,
    title: Text,
    body: Text,
    labels: List<Object<Label>>,
    user: Object<User>,
    head_branch: Text,
    head_repo: Object<GitHubRepository>,
    base_branch: Text,
    base_repo: Object<GitHubRepository>,
    merged: Flag,
}

pub(crate) struct Gogs;

impl Dialect for Gogs {
    fn event_name<'a>(&self, headers: &'a dyn Headers) -> Option<&'a str> {
        headers.get("x-gogs-event")
    }

    fn check_signature<'a>(&self, request: &SignedRequest<'a>) -> Result<Option<&'a str>, WebhookError> {
        request.check_hex(request.header("x-gogs-signature", "X-Gogs-Signature is missing")?).map(|()| None)
    }

    fn delivery_id(&self, headers: &dyn Headers, _digest: &[u8; 32]) -> Option<String> {
        valid_delivery_id(headers.get("x-gogs-delivery")?)
    }

    fn parse_webhook(&self, event: &str, json: &[u8]) -> Result<ParsedBody, WebhookError> {
        let parsed = match event {
            "push" => github_format::parse_push(json, |_| false)?,
            "create" => parse_create(json)?,
            "delete" => github_format::parse_delete(json)?,
            "pull_request" => parse_pull_request(event, json)?,
            other => github_format::activity::parse_event(other, json)?,
        };
        github_format::parse_envelope(json, vec![parsed])
    }

    fn payload_format(&self) -> PayloadFormat {
        PayloadFormat::GitHub
    }

    fn status_request(&self, status: &Status<'_>) -> Result<Request, RequestError> {
        Err(RequestError::NoStatuses { forge: status.forge })
    }
}

/// Treats the creation of a tag as a push, because Gogs sends no other event for it.
fn parse_create(json: &[u8]) -> Result<ParsedEvent, WebhookError> {
    let change = match github_format::parse_ref_change(json)? {
        Ok(change) => change,
        Err(other) => return Ok(other),
    };
    if !change.git_ref.starts_with("refs/tags/") {
        return Ok(ParsedEvent::Event(Event::Created(change)));
    }
    let after = CommitId::parse(&change.commit);
    Ok(ParsedEvent::Event(Event::Push(Push::new(change.git_ref, &CommitId::Zero, &after))))
}

fn parse_pull_request(event: &str, json: &[u8]) -> Result<ParsedEvent, WebhookError> {
    let body: Body = json::read(json)?;
    let Some(pr) = body.pull_request.0 else { return Ok(no_pull_request(event)) };
    let Some(number) = pr.number.0.or(body.number.0) else { return Ok(no_pull_request(event)) };
    let head = parse_side(pr.head_branch, pr.head_repo)?;
    let base = parse_side(pr.base_branch, pr.base_repo)?;
    Ok(ParsedEvent::Event(Event::PullRequest(Box::new(PullRequest {
        action: gitea::parse_action(&body.action),
        number,
        title: title_line(&pr.title),
        body: pr.body.into_string(),
        labels: github_format::label_names(pr.labels),
        label: String::new(),
        author: pr.user.or_empty().into(),
        from_fork: head.is_fork_of(&base),
        head,
        base,
        draft: false,
        merged: pr.merged.0 == Some(true),
        before: String::new(),
        fetch_ref: format!("refs/pull/{number}/head"),
    }))))
}

fn parse_side(branch: Text, repository: Object<GitHubRepository>) -> Result<Side, WebhookError> {
    refs::check_branch_name(&branch)?;
    let repository = repository.or_empty().full_name.into_string();
    Ok(Side { branch: branch.into_string(), commit: String::new(), repository })
}
