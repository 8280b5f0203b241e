//! Parses GitLab's webhooks and builds its commit status requests.
//!
//! Pitfalls:
//! - Webhooks of a whole installation always have the header "System Hook", so only `object_kind` in the body
//!   tells the event.
//! - `after` of an annotated tag is the id of the tag object. `checkout_sha` is the commit behind it.
//! - A deletion is a push to zeros.
//! - A push lists at most its newest 20 commits; `total_commits_count` has the full number. It never says
//!   whether it was forced.
//! - `project.namespace` is the display name of the last group. Only `path_with_namespace` identifies a
//!   project in subgroups.
//! - The `update` of a merge request can be anything from new commits (then there is an `oldrev`) to a label.
//!   It contains only the number of the author.
//! - The merge request numbers that people see are `iid`.
//! - A push of more than three refs sends no webhooks.
//! - An approval is an action on a merge request, not an event.

mod activity;

use common::text::shorten;
use serde::Deserialize;
use serde_json::json;

use crate::activity::into_review;
use crate::body::{IdPointers, ParsedBody, no_pull_request};
use crate::dialect::{Dialect, PayloadFormat, SpecialAnswer, valid_delivery_id};
use crate::error::malformed;
use crate::event::{
    Action, ChangedPaths, Commit, Event, Person, PullRequest, Push, Repository, Side, limit_labels,
    title_line,
};
use crate::json::{self, Flag, List, Number, Object, Paths, Text};
use crate::refs::{self, CommitId};
use crate::signature::SignedRequest;
use crate::status::{self, Request, RequestError, State, Status};
use crate::{Headers, ParsedEvent, WebhookError};

/// Where GitLab's payload stores the sender and repository ids.
const IDS: IdPointers =
    IdPointers { sender: &["/user_id", "/user/id"], repository: &["/project_id", "/project/id"], owner: &[] };

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Body {
    object_kind: Text,
    event_name: Text,
    project: Object<Project>,
    // Fields of a push.
    #[serde(rename = "ref")]
    git_ref: Text,
    before: Text,
    after: Text,
    checkout_sha: Text,
    user_username: Text,
    user_name: Text,
    commits: List<Object<ListedCommit>>,
    total_commits_count: Number,
    // Fields of a merge request.
    user: Object<User>,
    object_attributes: Object<MergeRequest>,
    /// The merge request that a comment is on.
    merge_request: Object<MergeRequest>,
    labels: List<Object<Label>>,
    changes: Object<Changes>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Project {
    path_with_namespace: Text,
    git_http_url: Text,
    git_ssh_url: Text,
    web_url: Text,
    default_branch: Text,
}

#[derive(Debug, Default, Clone, Deserialize)]
#[serde(default)]
struct User {
    id: Number,
    name: Text,
    username: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ListedCommit {
    id: Text,
    message: Text,
    author: Object<User>,
    added: Paths,
    removed: Paths,
    modified: Paths,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct MergeRequest {
    iid: Number,
    title: Text,
    description: Text,
    labels: List<Object<Label>>,
    action: Text,
    state: Text,
    oldrev: Text,
    author_id: Number,
    source_branch: Text,
    target_branch: Text,
    source_project_id: Number,
    target_project_id: Number,
    source: Object<Project>,
    target: Object<Project>,
    last_commit: Object<ListedCommit>,
    draft: Flag,
    work_in_progress: Flag,
}

/// The fields that a merge request update changed. GitLab sends each with a `previous` and a `current` value.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Changes {
    draft: Object<FieldChange>,
    title: Object<FieldChange>,
    description: Object<FieldChange>,
    target_branch: Object<FieldChange>,
    labels: Object<LabelChange>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FieldChange {
    current: Flag,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct LabelChange {
    previous: List<Object<Label>>,
    current: List<Object<Label>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Label {
    title: Text,
}

fn label_names(list: &List<Object<Label>>) -> Vec<String> {
    limit_labels(list.items.iter().filter_map(|label| Some(label.0.as_ref()?.title.clone())))
}

impl LabelChange {
    /// Returns the label that was added or removed, if there is exactly one.
    fn single_label(&self) -> Option<String> {
        let previous = label_names(&self.previous);
        let current = label_names(&self.current);
        let only = |of: &[String], others: &[String]| {
            of.iter().filter(|name| !others.contains(name)).cloned().collect()
        };
        let gone: Vec<_> = only(&previous, &current);
        let come: Vec<_> = only(&current, &previous);
        match (&gone[..], &come[..]) {
            ([one], []) | ([], [one]) => Some(one.clone()),
            _ => None,
        }
    }
}

impl From<Project> for Repository {
    fn from(project: Project) -> Self {
        Self {
            name: project.path_with_namespace.into_string(),
            http_url: project.git_http_url.into_string(),
            ssh_url: project.git_ssh_url.into_string(),
            web_url: project.web_url.into_string(),
            default_branch: project.default_branch.into_string(),
        }
    }
}

pub(crate) struct GitLab;

impl Dialect for GitLab {
    fn event_name<'a>(&self, headers: &'a dyn Headers) -> Option<&'a str> {
        headers.get("x-gitlab-event")
    }

    /// The secret determines which of GitLab's two methods applies. A signing key must not be accepted as a plain
    /// token: anyone who saw the key could send it.
    fn check_signature<'a>(&self, request: &SignedRequest<'a>) -> Result<Option<&'a str>, WebhookError> {
        if request.has_signing_key() {
            return request.check_standard().map(Some);
        }
        let provided = request.header("x-gitlab-token", "X-Gitlab-Token is missing")?;
        request.check_token(provided, "X-Gitlab-Token does not match the secret").map(|()| None)
    }

    fn delivery_id(&self, headers: &dyn Headers, digest: &[u8; 32]) -> Option<String> {
        // This key (GitLab 17.4 and later) stays the same across retries.
        if let Some(id) = headers.get("idempotency-key").and_then(valid_delivery_id) {
            return Some(id);
        }
        // Events that trigger each other through GitLab's API share one UUID, so the digest is added.
        let event = valid_delivery_id(headers.get("x-gitlab-event-uuid")?)?;
        valid_delivery_id(&format!("{event}/{}", hex::encode(&digest[..16])))
    }

    fn parse_webhook(&self, _event: &str, json: &[u8]) -> Result<ParsedBody, WebhookError> {
        let mut body: Body = json::read(json)?;
        let repository = body.project.0.take().unwrap_or_default().into();
        let user = body.user.0.clone().unwrap_or_default();
        let sender =
            Person::new(&body.user_username.clone().or(user.username), &body.user_name.clone().or(user.name));
        // System hooks of old installations have only `event_name`.
        let kind = body.object_kind.clone().or(body.event_name.clone());
        let parsed = match &*kind {
            "push" | "tag_push" => parse_push(body)?,
            "merge_request" => {
                let action = body.object_attributes.0.as_ref().map(|request| request.action.clone());
                let request = parse_merge_request(body, &sender)?;
                match &*action.unwrap_or_default() {
                    "approved" | "approval" => into_review(request, "submitted", "approved", ""),
                    "unapproved" | "unapproval" => into_review(request, "dismissed", "dismissed", ""),
                    _ => request,
                }
            }
            other => activity::parse_event(other, json, &sender, || {
                let object_attributes = body.merge_request;
                parse_merge_request(
                    Body { object_attributes, merge_request: Object::default(), ..body },
                    &sender,
                )
            })?,
        };
        Ok(ParsedBody { repository, sender, events: vec![parsed] })
    }

    fn payload_format(&self) -> PayloadFormat {
        PayloadFormat::Foreign(&IDS)
    }

    /// Builds the request that sets a commit status. The project's full path is encoded as one URL segment. Omits
    /// a `target_url` that exceeds GitLab's limit of 255 characters.
    fn status_request(&self, status: &Status<'_>) -> Result<Request, RequestError> {
        let state = match status.state {
            State::Pending => "pending",
            State::Running => "running",
            State::Success | State::PartialSuccess => "success",
            State::Failure | State::Error => "failed",
            State::Cancelled => "canceled",
        };
        let mut body = json!({
            "state": state,
            "name": status::shorten_unique(status.context, 255),
            "description": shorten(status.description, 255),
        });
        // Otherwise GitLab picks one of the commit's branches, and updates only that one's merge requests.
        if let Some(name) = status.git_ref {
            body["ref"] = name.into();
        }
        if status.target_url.len() <= 255 {
            body["target_url"] = status.target_url.into();
        }
        let path =
            format!("/projects/{}/statuses/{}", status::encode_segment(status.repository), status.commit);
        Ok(status::post(status, &path, "Bearer", "application/json", &body))
    }

    /// GitLab refuses to repeat a state, or to go back to an earlier one.
    fn special_answer(&self, code: u16, body: &str) -> Option<SpecialAnswer> {
        (code == 400 && body.contains("Cannot transition status")).then_some(SpecialAnswer::AlreadySet)
    }

    fn sends_webhook_secret(&self) -> bool {
        true
    }

    fn has_running_status(&self) -> bool {
        true
    }

    fn has_subgroups(&self) -> bool {
        true
    }
}

fn parse_push(body: Body) -> Result<ParsedEvent, WebhookError> {
    if body.git_ref.is_empty() {
        return Err(malformed("ref is missing, expected refs/heads/... or refs/tags/..."));
    }
    let mut push = match refs::parse_ref_update(&body.git_ref, &body.before, &body.after)? {
        Ok(push) => push,
        Err(other) => return Ok(other),
    };
    if let CommitId::Id(commit) = CommitId::parse(&body.checkout_sha) {
        push.commit = commit;
    }
    Ok(ParsedEvent::Event(Event::Push(add_commits(push, body.commits, body.total_commits_count))))
}

fn add_commits(mut push: Push, commits: List<Object<ListedCommit>>, total: Number) -> Push {
    let listed = commits.items.len() as u64;
    let whole = !commits.is_truncated && listed > 0 && total.0 == Some(listed);
    let commits: Vec<_> = commits.items.into_iter().filter_map(|commit| commit.0).collect();
    let lists = commits.iter().flat_map(|commit| [&commit.added, &commit.removed, &commit.modified]);
    push.changed = ChangedPaths::new(lists, whole);
    if let Some(commit) = commits.into_iter().rfind(|commit| commit.id.eq_ignore_ascii_case(&push.commit)) {
        let author = commit.author.or_empty();
        push.head = Some(Commit::new(&commit.message, Person::new(&author.username, &author.name)));
    }
    push
}

fn parse_merge_request(body: Body, sender: &Person) -> Result<ParsedEvent, WebhookError> {
    let user = body.user.or_empty();
    let Some(attributes) = body.object_attributes.0 else { return Ok(no_pull_request("merge_request")) };
    let Some(number) = attributes.iid.0 else { return Ok(no_pull_request("merge_request")) };
    let changes = body.changes.or_empty();
    let action = parse_action(&attributes, &changes);
    let labelled = matches!(action, Action::Labeled | Action::Unlabeled);
    let label = changes.labels.0.filter(|_| labelled).and_then(|changed| changed.single_label());
    // GitLab sends only the author's numeric id. The author's name is therefore known only if the sender is
    // the author: on `open`, or when the two ids match.
    let by_author =
        &*attributes.action == "open" || user.id.0.is_some() && user.id.0 == attributes.author_id.0;
    let source = attributes.source_project_id.0;
    let target = attributes.target_project_id.0;
    let commit = attributes.last_commit.or_empty().id;
    let head = parse_side(attributes.source_branch, attributes.source, &commit)?;
    let base = parse_side(attributes.target_branch, attributes.target, "")?;
    Ok(ParsedEvent::Event(Event::PullRequest(Box::new(PullRequest {
        action,
        number,
        title: title_line(&attributes.title),
        body: attributes.description.into_string(),
        labels: label_names(if attributes.labels.items.is_empty() {
            &body.labels
        } else {
            &attributes.labels
        }),
        label: label.unwrap_or_default(),
        author: if by_author { sender.clone() } else { Person::default() },
        head,
        base,
        from_fork: source.is_none() || source != target,
        draft: attributes.draft.0.or(attributes.work_in_progress.0) == Some(true),
        merged: &*attributes.state == "merged",
        before: CommitId::parse(&attributes.oldrev).or_empty(),
        fetch_ref: format!("refs/merge-requests/{number}/head"),
    }))))
}

fn parse_side(branch: Text, project: Object<Project>, commit: &str) -> Result<Side, WebhookError> {
    refs::check_branch_name(&branch)?;
    Ok(Side {
        branch: branch.into_string(),
        commit: CommitId::parse(commit).or_empty(),
        repository: project.or_empty().path_with_namespace.into_string(),
    })
}

fn parse_action(request: &MergeRequest, changes: &Changes) -> Action {
    match &*request.action {
        "open" => Action::Opened,
        "reopen" => Action::Reopened,
        "close" | "merge" => Action::Closed,
        "update" if !request.oldrev.is_empty() => Action::Synchronize,
        "update" => classify_update(changes),
        other => Action::from_name(other),
    }
}

/// Determines the action for a merge request update that adds no commits. Checks the draft flag first,
/// because marking a draft also changes the title.
fn classify_update(changes: &Changes) -> Action {
    if let Some(draft) = changes.draft.0.as_ref().and_then(|draft| draft.current.0) {
        return if draft { Action::ConvertedToDraft } else { Action::ReadyForReview };
    }
    let texts = [&changes.title, &changes.description, &changes.target_branch];
    if texts.iter().any(|changed| changed.0.is_some()) {
        return Action::Edited;
    }
    match &changes.labels.0 {
        Some(labels) if labels.current.items.len() < labels.previous.items.len() => Action::Unlabeled,
        Some(_) => Action::Labeled,
        None => Action::ForgeSpecific("update".to_owned()),
    }
}
