//! Parses GitLab events other than pushes and merge requests, and adds the fields that GitHub would send.
//!
//! Pitfalls:
//! - Comments, issues and wiki pages have `action` in `object_attributes`. Releases and milestones have it at
//!   the top level.
//! - Every kind of change to an issue has the action `update`.
//! - Comments have an action only since version 16.11.

use domain::EventKind;
use serde::Deserialize;
use serde_json::json;

use super::{FieldChange, Label, LabelChange, label_names};
use crate::activity::{Activity, Comment, Issue};
use crate::body::{no_run, unsupported_event};
use crate::event::Person;
use crate::github_format::activity::target_release_tag;
use crate::json::{self, List, Number, Object, Text};
use crate::{ParsedEvent, WebhookError};

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Body {
    action: Text,
    object_attributes: Object<Attributes>,
    /// The issue that a comment is on.
    issue: Object<Attributes>,
    labels: List<Object<Label>>,
    changes: Object<Changes>,
    // Fields of a release.
    name: Text,
    tag: Text,
    description: Text,
    url: Text,
}

/// An issue, a comment, a milestone or a wiki page.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Attributes {
    iid: Number,
    title: Text,
    description: Text,
    state: Text,
    url: Text,
    action: Text,
    labels: List<Object<Label>>,
    note: Text,
    noteable_type: Text,
    /// `DiffNote` for a comment on a changed line.
    #[serde(rename = "type")]
    kind: Text,
    slug: Text,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Changes {
    title: Object<FieldChange>,
    description: Object<FieldChange>,
    labels: Object<LabelChange>,
    assignees: Object<ListChange>,
    milestone_id: Object<IdChange>,
    discussion_locked: Object<FieldChange>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ListChange {
    previous: List<serde::de::IgnoredAny>,
    current: List<serde::de::IgnoredAny>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct IdChange {
    current: Number,
}

impl Attributes {
    fn to_github_issue(&self, labels: &[String]) -> serde_json::Value {
        Issue {
            number: self.iid.0,
            title: &self.title,
            body: &self.description,
            url: &self.url,
            is_closed: &*self.state == "closed",
            labels,
        }
        .to_json()
    }
}

/// Parses an event of type `kind`. For a comment on a merge request, calls `request` to parse the merge
/// request.
pub(super) fn parse_event(
    kind: &str,
    json: &[u8],
    author: &Person,
    request: impl FnOnce() -> Result<ParsedEvent, WebhookError>,
) -> Result<ParsedEvent, WebhookError> {
    let body: Body = json::read(json)?;
    if kind == "release" {
        return parse_release(&body);
    }
    let Some(about) = &body.object_attributes.0 else {
        return Ok(no_run(format!("event {kind:?} does not contain its object_attributes")));
    };
    match (kind, &*about.noteable_type) {
        ("issue" | "work_item", _) => Ok(parse_issue(&body, about)),
        ("note", "MergeRequest") => Ok(parse_comment(about, author).to_event(request()?)),
        ("note", "Issue") => Ok(parse_issue_comment(&body, &parse_comment(about, author))),
        ("wiki_page", _) => Ok(parse_wiki_page(about)),
        ("milestone", _) => Ok(parse_milestone(&body.action, about)),
        (other, _) => Ok(unsupported_event(other)),
    }
}

fn parse_release(body: &Body) -> Result<ParsedEvent, WebhookError> {
    let action = match &*body.action {
        "create" => "published",
        "update" => "edited",
        "delete" => "deleted",
        other => other,
    };
    let release = json!({
        "tag_name": &*body.tag,
        "name": &*body.name,
        "body": &*body.description,
        "html_url": &*body.url,
        "draft": false,
        "prerelease": false,
    });
    let activity =
        Activity::new(EventKind::Release, action, &body.name).with_details(json!({ "release": release }));
    target_release_tag(activity, &body.tag)
}

fn parse_issue(body: &Body, about: &Attributes) -> ParsedEvent {
    let action = match &*about.action {
        "open" => "opened",
        "close" => "closed",
        "reopen" => "reopened",
        "update" => classify_update(&body.changes),
        other => other,
    };
    let labels = label_names(if about.labels.items.is_empty() { &body.labels } else { &about.labels });
    let activity = Activity::new(EventKind::Issues, action, &about.title);
    let activity = activity.with_details(json!({ "issue": about.to_github_issue(&labels) }));
    let changed = body.changes.0.as_ref().and_then(|changes| changes.labels.0.as_ref()?.single_label());
    match changed.filter(|_| ["labeled", "unlabeled"].contains(&action)) {
        Some(label) => activity.with_details(json!({ "label": { "name": label } })).into_parsed(),
        None => activity.into_parsed(),
    }
}

/// Returns GitHub's action name for an issue update. Returns `updated` if GitHub has no equivalent, as for a
/// changed due date.
fn classify_update(changes: &Object<Changes>) -> &'static str {
    let Some(changes) = &changes.0 else { return "updated" };
    if let Some(labels) = &changes.labels.0 {
        let is_fewer = labels.current.items.len() < labels.previous.items.len();
        return if is_fewer { "unlabeled" } else { "labeled" };
    }
    if let Some(assignees) = &changes.assignees.0 {
        let is_fewer = assignees.current.items.len() < assignees.previous.items.len();
        return if is_fewer { "unassigned" } else { "assigned" };
    }
    if let Some(milestone) = &changes.milestone_id.0 {
        return if milestone.current.0.is_some() { "milestoned" } else { "demilestoned" };
    }
    if let Some(locked) = &changes.discussion_locked.0 {
        return if locked.current.0 == Some(true) { "locked" } else { "unlocked" };
    }
    if changes.title.0.is_some() || changes.description.0.is_some() { "edited" } else { "updated" }
}

fn parse_comment<'a>(note: &'a Attributes, author: &'a Person) -> Comment<'a> {
    Comment {
        action: if &*note.action == "update" { "edited" } else { "created" },
        body: &note.note,
        url: &note.url,
        author,
        is_on_line: &*note.kind == "DiffNote",
    }
}

fn parse_issue_comment(body: &Body, comment: &Comment<'_>) -> ParsedEvent {
    let Some(issue) = &body.issue.0 else { return no_run("the comment does not contain its issue") };
    let details =
        json!({ "issue": issue.to_github_issue(&label_names(&issue.labels)), "comment": comment.to_json() });
    Activity::new(EventKind::IssueComment, comment.action, &issue.title).with_details(details).into_parsed()
}

fn parse_wiki_page(about: &Attributes) -> ParsedEvent {
    let action = match &*about.action {
        "create" => "created",
        "update" => "edited",
        other => other,
    };
    let page = json!([{
        "page_name": &*about.slug,
        "title": &*about.title,
        "action": action,
        "html_url": &*about.url,
    }]);
    Activity::new(EventKind::Gollum, "", &about.title).with_details(json!({ "pages": page })).into_parsed()
}

fn parse_milestone(action: &str, about: &Attributes) -> ParsedEvent {
    let action = match action {
        "create" => "created",
        "close" => "closed",
        "reopen" => "opened",
        "delete" => "deleted",
        other => other,
    };
    let milestone = json!({ "milestone": {
        "number": about.iid.0,
        "title": &*about.title,
        "description": &*about.description,
        "state": if &*about.state == "closed" { "closed" } else { "open" },
    } });
    Activity::new(EventKind::Milestone, action, &about.title).with_details(milestone).into_parsed()
}
