//! The payload types that GitHub, Gitea, Forgejo and Gogs share: repository, user, push, create and delete.
//! Other events are in `activity`.
//!
//! Each forge's own module handles its deviations from this format.

pub(crate) mod activity;
pub(crate) mod dispatch;

use serde::Deserialize;

use crate::body::ParsedBody;
use crate::error::malformed;
use crate::event::{ChangedPaths, Commit, Event, Person, Push, Repository, limit_labels};
use crate::json::{self, Flag, List, Number, Object, Paths, Text};
use crate::refs::{self, CommitId};
use crate::{ParsedEvent, WebhookError};

#[derive(Debug, Default, Clone, Deserialize)]
#[serde(default)]
pub(crate) struct GitHubRepository {
    pub full_name: Text,
    name: Text,
    owner: Object<User>,
    clone_url: Text,
    ssh_url: Text,
    html_url: Text,
    default_branch: Text,
}

#[derive(Debug, Default, Clone, Deserialize)]
#[serde(default)]
pub(crate) struct User {
    login: Text,
    username: Text,
    name: Text,
    full_name: Text,
}

#[derive(Debug, Default, Clone, Deserialize)]
#[serde(default)]
pub(crate) struct GitHubCommit {
    pub id: Text,
    message: Text,
    author: Object<User>,
    added: Paths,
    removed: Paths,
    modified: Paths,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Label {
    pub name: Text,
}

pub(crate) fn label_names(list: List<Object<Label>>) -> Vec<String> {
    limit_labels(list.items.into_iter().filter_map(|label| Some(label.0?.name)))
}

/// The fields that every payload has.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Envelope {
    pub repository: Object<GitHubRepository>,
    pub sender: Object<User>,
    pub pusher: Object<User>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct GitHubPush {
    #[serde(rename = "ref")]
    git_ref: Text,
    before: Text,
    after: Text,
    deleted: Flag,
    created: Flag,
    forced: Flag,
    head_commit: Object<GitHubCommit>,
    pub commits: List<Object<GitHubCommit>>,
    pub total_commits: Number,
}

/// The payload of a `create` or `delete` event.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct GitHubRef {
    #[serde(rename = "ref")]
    name: Text,
    ref_type: Text,
    sha: Text,
}

impl From<GitHubRepository> for Repository {
    fn from(repository: GitHubRepository) -> Self {
        // Some GitHub events lack `full_name`, so fall back to `owner/name`.
        let owner = repository.owner.or_empty().login;
        let parts =
            if owner.is_empty() { String::new() } else { format!("{}/{}", &*owner, &*repository.name) };
        Self {
            name: repository.full_name.or(Text::from(&*parts)).into_string(),
            http_url: repository.clone_url.into_string(),
            ssh_url: repository.ssh_url.into_string(),
            web_url: repository.html_url.into_string(),
            default_branch: repository.default_branch.into_string(),
        }
    }
}

impl From<User> for Person {
    fn from(user: User) -> Self {
        Self::new(&user.login.or(user.username), &user.name.or(user.full_name))
    }
}

impl From<GitHubCommit> for Commit {
    fn from(commit: GitHubCommit) -> Self {
        Self::new(&commit.message, commit.author.or_empty().into())
    }
}

/// Reads the repository and the sender from the payload and combines them with the parsed events.
pub(crate) fn parse_envelope(json: &[u8], parsed: Vec<ParsedEvent>) -> Result<ParsedBody, WebhookError> {
    let envelope: Envelope = json::read(json)?;
    let mut sender = Person::from(envelope.sender.or_empty());
    if sender.login_or_name().is_empty() {
        // GitHub puts the pusher's login in `name` and sends no `login` field.
        let pusher = Person::from(envelope.pusher.or_empty());
        sender = Person { login: pusher.login_or_name().to_owned(), name: pusher.name };
    }
    Ok(ParsedBody { repository: envelope.repository.or_empty().into(), sender, events: parsed })
}

/// Parses a push. The callback `whole` decides whether the payload lists every pushed commit.
pub(crate) fn parse_push(
    json: &[u8],
    whole: impl FnOnce(&GitHubPush) -> bool,
) -> Result<ParsedEvent, WebhookError> {
    let body: GitHubPush = json::read(json)?;
    if body.git_ref.is_empty() {
        return Err(malformed("ref is missing, expected refs/heads/... or refs/tags/..."));
    }
    if body.deleted.0 == Some(true) {
        let gone = refs::parse_ref_update(&body.git_ref, &body.before, &"0".repeat(40))?;
        return Ok(gone.map_or_else(|parsed| parsed, |push| ParsedEvent::Event(Event::Push(push))));
    }
    let push = match refs::parse_ref_update(&body.git_ref, &body.before, &body.after)? {
        Ok(push) => push,
        Err(other) => return Ok(other),
    };
    let whole = whole(&body);
    Ok(ParsedEvent::Event(Event::Push(add_commits(push, body, whole))))
}

fn add_commits(mut push: Push, body: GitHubPush, whole: bool) -> Push {
    push.created |= body.created.0 == Some(true);
    push.forced = body.forced.0;
    let cut = body.commits.is_truncated;
    let commits: Vec<GitHubCommit> = body.commits.items.into_iter().filter_map(|commit| commit.0).collect();
    let listed = || commits.iter().find(|commit| commit.id.eq_ignore_ascii_case(&push.after)).cloned();
    let head = body.head_commit.0.or_else(listed);
    // For an annotated tag, `after` is the id of the tag object, and `head` is the commit behind it.
    if push.git_ref.starts_with("refs/tags/")
        && let Some(CommitId::Id(commit)) = head.as_ref().map(|head| CommitId::parse(&head.id))
    {
        push.commit = commit;
    }
    push.head = head.map(Commit::from);
    push.changed = changed_paths(&commits, whole && !cut);
    push
}

fn changed_paths(commits: &[GitHubCommit], whole: bool) -> ChangedPaths {
    let lists = commits.iter().flat_map(|commit| [&commit.added, &commit.removed, &commit.modified]);
    // An empty commit list means that the paths are unknown, as for a new ref at an existing commit.
    ChangedPaths::new(lists, whole && !commits.is_empty())
}

pub(crate) fn parse_create(json: &[u8]) -> Result<ParsedEvent, WebhookError> {
    Ok(parse_ref_change(json)?
        .map_or_else(|parsed| parsed, |change| ParsedEvent::Event(Event::Created(change))))
}

pub(crate) fn parse_delete(json: &[u8]) -> Result<ParsedEvent, WebhookError> {
    Ok(parse_ref_change(json)?
        .map_or_else(|parsed| parsed, |change| ParsedEvent::Event(Event::Deleted(change))))
}

pub(crate) fn parse_ref_change(
    json: &[u8],
) -> Result<Result<crate::event::RefChange, ParsedEvent>, WebhookError> {
    let body: GitHubRef = json::read(json)?;
    refs::parse_ref_change(&body.ref_type, &body.name, &body.sha)
}
