//! Parses Bitbucket Cloud's webhooks and builds its commit status requests.
//!
//! Pitfalls:
//! - One push may contain several refs. `new` is null for a deleted ref, and `old` is null for a new ref.
//!   Changed paths are not listed.
//! - Commit ids in pull requests are abbreviated to 12 digits.
//! - `pullrequest:updated` is sent both for new commits and for an edited title or description.
//! - Git cannot fetch a fork's pull request, because it has no ref. `source.repository` is null when the fork
//!   was deleted.
//! - Display names are not unique, and most payloads lack `username`, so `account_id` identifies a person.

use common::text::shorten;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::activity::{Comment, into_review};
use crate::body::{IdPointers, ParsedBody, no_pull_request, no_run, parse_each_ref, unsupported_event};
use crate::dialect::{Dialect, PayloadFormat, valid_delivery_id};
use crate::event::{Action, Commit, Event, Person, PullRequest, RefKind, Repository, Side, title_line};
use crate::json::{self, Flag, List, Number, Object, Text};
use crate::refs;
use crate::signature::{SignedRequest, unauthorized};
use crate::status::{self, Request, RequestError, State, Status};
use crate::{Headers, ParsedEvent, WebhookError};

/// Where Bitbucket Cloud's payload stores the sender, repository and owner ids.
const IDS: IdPointers = IdPointers {
    sender: &["/actor/uuid"],
    repository: &["/repository/uuid"],
    owner: &["/repository/owner/uuid", "/repository/workspace/uuid"],
};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Body {
    repository: Object<CloudRepository>,
    actor: Object<Account>,
    push: Object<Changes>,
    pullrequest: Object<CloudPullRequest>,
    comment: Object<CloudComment>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CloudComment {
    content: Object<Content>,
    links: Object<Links>,
    /// Present only if the comment is attached to a line of the diff.
    inline: Object<IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Content {
    raw: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CloudRepository {
    full_name: Text,
    links: Object<Links>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Links {
    html: Object<Link>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Link {
    href: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Account {
    username: Text,
    account_id: Text,
    uuid: Text,
    display_name: Text,
    nickname: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Changes {
    changes: List<Object<Change>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Change {
    old: Object<RefState>,
    new: Object<RefState>,
    forced: Flag,
}

/// The state of a ref before or after the push.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RefState {
    #[serde(rename = "type")]
    kind: Text,
    name: Text,
    target: Object<Target>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Target {
    hash: Text,
    message: Text,
    author: Object<Author>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Author {
    /// The author as git records it: `Name <address>`.
    raw: Text,
    user: Object<Account>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CloudPullRequest {
    id: Number,
    title: Text,
    description: Text,
    state: Text,
    author: Object<Account>,
    source: Object<CloudSide>,
    destination: Object<CloudSide>,
    draft: Flag,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CloudSide {
    branch: Object<Branch>,
    commit: Object<Target>,
    repository: Object<CloudRepository>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Branch {
    name: Text,
}

impl From<Account> for Person {
    fn from(account: Account) -> Self {
        let login = account.username.or(account.account_id).or(account.uuid);
        Self::new(&login, &account.display_name.or(account.nickname))
    }
}

impl From<CloudRepository> for Repository {
    fn from(repository: CloudRepository) -> Self {
        let page = repository.links.or_empty().html.or_empty().href.into_string();
        let http_url = if page.is_empty() { String::new() } else { format!("{page}.git") };
        Self { name: repository.full_name.into_string(), http_url, web_url: page, ..Self::default() }
    }
}

pub(crate) struct Bitbucket;

impl Dialect for Bitbucket {
    fn event_name<'a>(&self, headers: &'a dyn Headers) -> Option<&'a str> {
        // Data Center sends the same header. Cloud is known by its own headers, or by the event's name in case a proxy
        // stripped them. Data Center's `X-Request-Id` proves nothing, because a proxy may add it to any request.
        let event = headers.get("x-event-key")?;
        let has_own_header = ["x-hook-uuid", "x-request-uuid"].iter().any(|name| headers.get(name).is_some());
        (has_own_header || event == "repo:push" || event.starts_with("pullrequest:")).then_some(event)
    }

    /// Bitbucket sends SHA-256 in `X-Hub-Signature`, although other forges use that header for SHA-1.
    fn check_signature<'a>(&self, request: &SignedRequest<'a>) -> Result<Option<&'a str>, WebhookError> {
        let provided = request.header("x-hub-signature", "X-Hub-Signature is missing")?;
        let hex = provided
            .strip_prefix("sha256=")
            .ok_or(unauthorized("X-Hub-Signature does not begin with sha256="))?;
        request.check_hex(hex).map(|()| None)
    }

    fn delivery_id(&self, headers: &dyn Headers, _digest: &[u8; 32]) -> Option<String> {
        valid_delivery_id(headers.get("x-request-uuid")?)
    }

    fn parse_webhook(&self, event: &str, json: &[u8]) -> Result<ParsedBody, WebhookError> {
        let body: Body = json::read(json)?;
        let sender = Person::from(body.actor.or_empty());
        let parsed = match event {
            "repo:push" => parse_each_ref(body.push.or_empty().changes, parse_ref_change)?,
            "pullrequest:created" => vec![parse_pull_request(event, body.pullrequest, Action::Opened)?],
            "pullrequest:updated" => vec![parse_pull_request(event, body.pullrequest, Action::Synchronize)?],
            "pullrequest:fulfilled" | "pullrequest:rejected" => {
                vec![parse_pull_request(event, body.pullrequest, Action::Closed)?]
            }
            other => {
                let read = || parse_pull_request(event, body.pullrequest, Action::Edited);
                vec![parse_review_or_comment(other, &body.comment.or_empty(), &sender, read)?]
            }
        };
        Ok(ParsedBody { repository: body.repository.or_empty().into(), sender, events: parsed })
    }

    fn payload_format(&self) -> PayloadFormat {
        PayloadFormat::Foreign(&IDS)
    }

    /// Builds the request that sets a build status. Bitbucket requires `url` and limits `key` to 40 characters.
    fn status_request(&self, status: &Status<'_>) -> Result<Request, RequestError> {
        let state = match status.state {
            State::Pending | State::Running => "INPROGRESS",
            State::Success | State::PartialSuccess => "SUCCESSFUL",
            State::Failure | State::Error => "FAILED",
            State::Cancelled => "STOPPED",
        };
        let body = json!({
            "key": status::shorten_unique(status.context, 40),
            "state": state,
            "name": status::shorten_unique(status.context, 255),
            "description": shorten(status.description, 255),
            "url": status.target_url,
        });
        let repository = status::encode_path(status.repository);
        let path = format!("/repositories/{repository}/commit/{}/statuses/build", status.commit);
        Ok(status::post(status, &path, "Bearer", "application/json", &body))
    }
}

/// Parses a pull request review or comment event. `request` parses the pull request itself.
fn parse_review_or_comment(
    event: &str,
    comment: &CloudComment,
    author: &Person,
    request: impl FnOnce() -> Result<ParsedEvent, WebhookError>,
) -> Result<ParsedEvent, WebhookError> {
    let commented = |action: &str, parsed: ParsedEvent| {
        let page = comment.links.0.as_ref().and_then(|links| links.html.0.as_ref());
        let body = comment.content.0.as_ref().map_or("", |content| &*content.raw);
        let url = page.map_or("", |link| &*link.href);
        Comment { action, body, url, author, is_on_line: comment.inline.0.is_some() }.to_event(parsed)
    };
    Ok(match event {
        "pullrequest:approved" => into_review(request()?, "submitted", "approved", ""),
        "pullrequest:changes_request_created" => {
            into_review(request()?, "submitted", "changes_requested", "")
        }
        "pullrequest:unapproved" | "pullrequest:changes_request_removed" => {
            into_review(request()?, "dismissed", "dismissed", "")
        }
        "pullrequest:comment_created" => commented("created", request()?),
        "pullrequest:comment_updated" => commented("edited", request()?),
        "pullrequest:comment_deleted" => commented("deleted", request()?),
        other => unsupported_event(other),
    })
}

fn parse_ref_change(change: Change) -> Result<ParsedEvent, WebhookError> {
    let zero = "0".repeat(40);
    let was_there = change.old.0.is_some();
    let is_there = change.new.0.is_some();
    let old = change.old.or_empty();
    let new = change.new.or_empty();
    let old_target = old.target.or_empty();
    let new_target = new.target.or_empty();
    let (named, kind) = if is_there { (new.name, new.kind) } else { (old.name, old.kind) };
    let kind = match &*kind {
        "branch" | "named_branch" => RefKind::Branch,
        "tag" | "annotated_tag" => RefKind::Tag,
        other => return Ok(no_run(format!("a {other:?} is neither a branch nor a tag"))),
    };
    let before: &str = if was_there { &old_target.hash } else { &zero };
    let after: &str = if is_there { &new_target.hash } else { &zero };
    Ok(refs::parse_ref_update(&refs::full_ref(kind, &named)?, before, after)?.map_or_else(
        |other| other,
        |mut push| {
            push.forced = change.forced.0;
            let author = parse_author(new_target.author.or_empty());
            push.head = Some(Commit::new(&new_target.message, author));
            ParsedEvent::Event(Event::Push(push))
        },
    ))
}

fn parse_author(author: Author) -> Person {
    let name = author.raw.split('<').next().unwrap_or_default().trim().to_owned();
    let account = Person::from(author.user.or_empty());
    Person::new(&account.login, if account.name.is_empty() { &name } else { &account.name })
}

fn parse_pull_request(
    event: &str,
    request: Object<CloudPullRequest>,
    action: Action,
) -> Result<ParsedEvent, WebhookError> {
    let Some(pr) = request.0 else { return Ok(no_pull_request(event)) };
    let Some(number) = pr.id.0 else { return Ok(no_pull_request(event)) };
    let head = parse_side(pr.source.or_empty())?;
    let base = parse_side(pr.destination.or_empty())?;
    Ok(ParsedEvent::Event(Event::PullRequest(Box::new(PullRequest {
        action,
        number,
        title: title_line(&pr.title),
        body: pr.description.into_string(),
        labels: Vec::new(),
        label: String::new(),
        author: pr.author.or_empty().into(),
        from_fork: head.is_fork_of(&base),
        head,
        base,
        draft: pr.draft.0 == Some(true),
        merged: &*pr.state == "MERGED",
        before: String::new(),
        fetch_ref: String::new(),
    }))))
}

fn parse_side(side: CloudSide) -> Result<Side, WebhookError> {
    let branch = side.branch.or_empty().name;
    refs::check_branch_name(&branch)?;
    Ok(Side {
        branch: branch.into_string(),
        commit: refs::parse_short_commit(&side.commit.or_empty().hash),
        repository: side.repository.or_empty().full_name.into_string(),
    })
}
