//! Parses the webhooks of Bitbucket Data Center (formerly Bitbucket Server and Stash) and builds its commit
//! status requests.
//!
//! Pitfalls:
//! - One push may contain several refs.
//! - Names are `PROJECT/repository` in webhooks, but clone URLs have the project in lower case. Personal
//!   projects begin with `~`.
//! - Dates are numbers in some versions and strings in others.
//! - Pushes list commits only since version 8, and never list changed paths.
//! - Testing a webhook sends `diagnostics:ping`, whose body names no repository.
//! - Failed webhooks are not retried.

use common::text::shorten;
use serde::Deserialize;
use serde_json::json;

use crate::activity::{Comment, into_review};
use crate::bitbucket::Bitbucket;
use crate::body::{IdPointers, ParsedBody, no_pull_request, no_run, parse_each_ref, unsupported_event};
use crate::dialect::{Dialect, PayloadFormat, valid_delivery_id};
use crate::event::{Action, Commit, Event, Person, PullRequest, Repository, Side, title_line};
use crate::json::{self, Flag, List, Number, Object, Text};
use crate::refs::{self, CommitId};
use crate::signature::SignedRequest;
use crate::status::{self, Request, RequestError, State, Status};
use crate::{Headers, ParsedEvent, WebhookError};

/// Where Data Center's payload stores the sender, repository and owner ids.
const IDS: IdPointers = IdPointers {
    sender: &["/actor/id"],
    repository: &["/repository/id", "/pullRequest/toRef/repository/id"],
    owner: &["/repository/project/id", "/pullRequest/toRef/repository/project/id"],
};

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Body {
    actor: Object<User>,
    repository: Object<ServerRepository>,
    changes: List<Object<Change>>,
    to_commit: Object<ToCommit>,
    pull_request: Object<ServerPullRequest>,
    previous_from_hash: Text,
    comment: Object<ServerComment>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ServerComment {
    text: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct User {
    name: Text,
    display_name: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ServerRepository {
    slug: Text,
    id: Number,
    project: Object<Project>,
    links: Object<Links>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Project {
    key: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Links {
    clone: List<Object<Link>>,
    #[serde(rename = "self")]
    page: List<Object<Link>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Link {
    href: Text,
    name: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Change {
    ref_id: Text,
    from_hash: Text,
    to_hash: Text,
}

/// The last commit of a push.
#[derive(Debug, Default, Clone, Deserialize)]
#[serde(default)]
struct ToCommit {
    id: Text,
    message: Text,
    author: Object<Author>,
}

#[derive(Debug, Default, Clone, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Author {
    name: Text,
    display_name: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServerPullRequest {
    id: Number,
    title: Text,
    description: Text,
    state: Text,
    draft: Flag,
    author: Object<Participant>,
    from_ref: Object<ServerRef>,
    to_ref: Object<ServerRef>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Participant {
    user: Object<User>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServerRef {
    id: Text,
    latest_commit: Text,
    repository: Object<ServerRepository>,
}

impl From<User> for Person {
    fn from(user: User) -> Self {
        Self::new(&user.name, &user.display_name)
    }
}

impl ServerRepository {
    fn name(&self) -> String {
        match &self.project.0 {
            Some(project) => format!("{}/{}", &*project.key, &*self.slug),
            None => self.slug.to_string(),
        }
    }
}

impl From<ServerRepository> for Repository {
    fn from(repository: ServerRepository) -> Self {
        let name = repository.name();
        let links = repository.links.or_empty();
        let clone = |kind: &str| {
            let mut all = links.clone.items.iter().filter_map(|link| link.0.as_ref());
            all.find(|link| link.name.starts_with(kind)).map(|link| link.href.to_string()).unwrap_or_default()
        };
        let page = links.page.items.iter().filter_map(|link| link.0.as_ref()).next();
        Self {
            name,
            http_url: clone("http"),
            ssh_url: clone("ssh"),
            web_url: page.map(|link| link.href.to_string()).unwrap_or_default(),
            default_branch: String::new(),
        }
    }
}

pub(crate) struct BitbucketDataCenter;

impl Dialect for BitbucketDataCenter {
    fn event_name<'a>(&self, headers: &'a dyn Headers) -> Option<&'a str> {
        headers.get("x-event-key")
    }

    fn check_signature<'a>(&self, request: &SignedRequest<'a>) -> Result<Option<&'a str>, WebhookError> {
        Bitbucket.check_signature(request)
    }

    fn delivery_id(&self, headers: &dyn Headers, _digest: &[u8; 32]) -> Option<String> {
        valid_delivery_id(headers.get("x-request-id")?)
    }

    fn parse_webhook(&self, event: &str, json: &[u8]) -> Result<ParsedBody, WebhookError> {
        let body: Body = json::read(json)?;
        let before = CommitId::parse(&body.previous_from_hash).or_empty();
        let sender = Person::from(body.actor.or_empty());
        let mut repository = body.repository;
        let action = match event {
            "pr:opened" => Some(Action::Opened),
            "pr:from_ref_updated" => Some(Action::Synchronize),
            "pr:modified" => Some(Action::Edited),
            name if name.starts_with("pr:comment:") || name.starts_with("pr:reviewer:") => {
                Some(Action::Edited)
            }
            "pr:merged" | "pr:declined" | "pr:deleted" => Some(Action::Closed),
            "pr:reopened" => Some(Action::Reopened),
            _ => None,
        };
        let parsed = match (event, action) {
            ("repo:refs_changed", _) => {
                let head = body.to_commit.or_empty();
                parse_each_ref(body.changes, |one| parse_ref_change(&one, &head))?
            }
            ("diagnostics:ping", _) => vec![no_run("a ping: the webhook works")],
            (_, Some(action)) => {
                let (parsed, to) = parse_pull_request(event, body.pull_request, action, before)?;
                // Pull request webhooks have no top-level `repository`, so use the pull request's target.
                repository.0 = repository.0.or(to);
                vec![into_review_or_comment(event, parsed, &body.comment.or_empty().text, &sender)]
            }
            (other, None) => {
                let to = body.pull_request.or_empty().to_ref.or_empty().repository;
                repository.0 = repository.0.or(to.0);
                vec![unsupported_event(other)]
            }
        };
        Ok(ParsedBody { repository: into_repository(repository), sender, events: parsed })
    }

    fn payload_format(&self) -> PayloadFormat {
        PayloadFormat::Foreign(&IDS)
    }

    /// Builds the request that sets a build status, using the per-repository API of version 7.4 and later. That
    /// API requires `url` and limits it to 450 characters.
    fn status_request(&self, status: &Status<'_>) -> Result<Request, RequestError> {
        let Some((project, repository)) = status.repository.split_once('/') else {
            return Err(status::invalid_field("repository", "PROJECT/name"));
        };
        if status.target_url.len() > 450 {
            return Err(status::invalid_field("target_url", "at most 450 bytes"));
        }
        let state = match status.state {
            State::Pending | State::Running => "INPROGRESS",
            State::Success | State::PartialSuccess => "SUCCESSFUL",
            State::Failure | State::Error => "FAILED",
            State::Cancelled => "CANCELLED",
        };
        let body = json!({
            "key": status::shorten_unique(status.context, 255),
            "state": state,
            "name": status::shorten_unique(status.context, 255),
            "description": shorten(status.description, 255),
            "url": status.target_url,
        });
        let project = status::encode_segment(project);
        let repository = status::encode_segment(repository);
        let path = format!("/projects/{project}/repos/{repository}/commits/{}/builds", status.commit);
        Ok(status::post(status, &path, "Bearer", "application/json", &body))
    }
}

/// Converts a parsed pull request into a review or comment event, if `event` names one. Other pull request
/// events are returned unchanged.
fn into_review_or_comment(event: &str, request: ParsedEvent, body: &str, author: &Person) -> ParsedEvent {
    let commented = |action, request| {
        // The webhook does not say whether the comment is on a changed line.
        Comment { action, body, url: "", author, is_on_line: false }.to_event(request)
    };
    match event {
        "pr:comment:added" => commented("created", request),
        "pr:comment:edited" => commented("edited", request),
        "pr:comment:deleted" => commented("deleted", request),
        "pr:reviewer:approved" => into_review(request, "submitted", "approved", ""),
        "pr:reviewer:needs_work" | "pr:reviewer:changes_requested" => {
            into_review(request, "submitted", "changes_requested", "")
        }
        "pr:reviewer:unapproved" => into_review(request, "dismissed", "dismissed", ""),
        _ if event.starts_with("pr:reviewer:") => unsupported_event(event),
        _ => request,
    }
}

fn into_repository(repository: Object<ServerRepository>) -> Repository {
    repository.0.map(Repository::from).unwrap_or_default()
}

fn parse_ref_change(change: &Change, head: &ToCommit) -> Result<ParsedEvent, WebhookError> {
    Ok(refs::parse_ref_update(&change.ref_id, &change.from_hash, &change.to_hash)?.map_or_else(
        |other| other,
        |mut push| {
            if head.id.eq_ignore_ascii_case(&push.after) {
                let author = head.author.clone().or_empty();
                let author = Person::new("", &author.display_name.or(author.name));
                push.head = Some(Commit::new(&head.message, author));
            }
            ParsedEvent::Event(Event::Push(push))
        },
    ))
}

type TargetRepository = Option<ServerRepository>;

fn parse_pull_request(
    event: &str,
    request: Object<ServerPullRequest>,
    action: Action,
    before: String,
) -> Result<(ParsedEvent, TargetRepository), WebhookError> {
    let Some(pr) = request.0 else { return Ok((no_pull_request(event), None)) };
    let Some(number) = pr.id.0 else { return Ok((no_pull_request(event), None)) };
    let from = pr.from_ref.or_empty();
    let to = pr.to_ref.or_empty();
    let ids = [&from, &to].map(|one| one.repository.0.as_ref().and_then(|repository| repository.id.0));
    let parsed = ParsedEvent::Event(Event::PullRequest(Box::new(PullRequest {
        action,
        number,
        title: title_line(&pr.title),
        body: pr.description.into_string(),
        labels: Vec::new(),
        label: String::new(),
        author: pr.author.or_empty().user.or_empty().into(),
        head: parse_side(&from)?,
        base: parse_side(&to)?,
        from_fork: ids[0].is_none() || ids[0] != ids[1],
        draft: pr.draft.0 == Some(true),
        merged: &*pr.state == "MERGED",
        before,
        fetch_ref: format!("refs/pull-requests/{number}/from"),
    })));
    Ok((parsed, to.repository.0))
}

fn parse_side(side: &ServerRef) -> Result<Side, WebhookError> {
    let branch = side.id.strip_prefix("refs/heads/").unwrap_or(&side.id);
    refs::check_branch_name(branch)?;
    Ok(Side {
        branch: branch.to_owned(),
        commit: CommitId::parse(&side.latest_commit).or_empty(),
        repository: side.repository.0.as_ref().map(ServerRepository::name).unwrap_or_default(),
    })
}
