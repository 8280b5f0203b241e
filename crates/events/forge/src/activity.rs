//! Events that are neither pushes nor pull requests, such as comments and releases.
//!
//! All texts are untrusted data and must never reach a shell.

use domain::EventKind;
use serde_json::{Map, Value, json};

use crate::ParsedEvent;
use crate::event::{Event, Person, PullRequest, RefChange, title_line};

/// Something that happened in a repository and can start workflows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Activity {
    pub kind: EventKind,
    /// GitHub's name of the activity type, such as `created`. Empty if the event has none.
    pub action: String,
    /// A one-line title of at most 200 characters.
    pub title: String,
    pub target: BuildTarget,
    /// Extra fields for `github.event`: those that GitHub would send for this event but this forge does not.
    pub details: Map<String, Value>,
}

/// The revision that an activity's runs check out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BuildTarget {
    DefaultBranch,
    /// A branch, tag or commit of the repository.
    Ref {
        /// The full ref name. Deployments use the short name, because GitHub does not say whether it is a
        /// branch or a tag. Empty if only the commit is known.
        git_ref: String,
        /// The commit id. If empty, the ref is resolved when the runs are created.
        commit: String,
    },
    /// The head of a pull request.
    PullRequest(Box<PullRequest>),
}

impl Activity {
    /// Creates an activity whose runs build the default branch.
    pub(crate) fn new(kind: EventKind, action: &str, title: &str) -> Self {
        let action = title_line(action);
        let title = title_line(title);
        Self { kind, action, title, target: BuildTarget::DefaultBranch, details: Map::new() }
    }

    pub(crate) fn with_target(self, place: BuildTarget) -> Self {
        Self { target: place, ..self }
    }

    /// Merges the fields of a JSON object into `details`. Ignores any other JSON value.
    pub(crate) fn with_details(mut self, details: Value) -> Self {
        if let Value::Object(details) = details {
            self.details.extend(details);
        }
        self
    }

    pub(crate) fn into_parsed(self) -> ParsedEvent {
        ParsedEvent::Event(Event::Activity(Box::new(self)))
    }

    /// Builds the `create` or `delete` activity for a branch or tag.
    pub(crate) fn from_ref_change(kind: EventKind, change: &RefChange) -> Self {
        let names = [("refs/heads/", "branch"), ("refs/tags/", "tag")];
        let named = names.iter().find_map(|(prefix, of)| Some((change.git_ref.strip_prefix(prefix)?, *of)));
        let (name, of) = named.unwrap_or((change.git_ref.as_str(), ""));
        let activity = Self::new(kind, "", name)
            .with_details(json!({ "ref": name, "ref_type": of, "pusher_type": "user" }));
        match kind {
            // Leave the commit empty so that it is resolved later: the ref may have moved since it was
            // created.
            EventKind::Create => activity
                .with_target(BuildTarget::Ref { git_ref: change.git_ref.clone(), commit: String::new() }),
            _ => activity,
        }
    }
}

/// The fields needed to build the `issue` object of a GitHub-style payload.
pub(crate) struct Issue<'a> {
    pub number: Option<u64>,
    pub title: &'a str,
    pub body: &'a str,
    pub url: &'a str,
    pub is_closed: bool,
    pub labels: &'a [String],
}

impl Issue<'_> {
    pub(crate) fn to_json(&self) -> Value {
        json!({
            "number": self.number,
            "title": self.title,
            "body": self.body,
            "html_url": self.url,
            "state": if self.is_closed { "closed" } else { "open" },
            "labels": self.labels.iter().map(|name| json!({ "name": name })).collect::<Vec<_>>(),
        })
    }
}

/// A comment on an issue or pull request.
pub(crate) struct Comment<'a> {
    /// The activity type, as GitHub names it: `created`, `edited` or `deleted`.
    pub action: &'a str,
    pub body: &'a str,
    pub url: &'a str,
    pub author: &'a Person,
    /// Whether the comment is attached to a line in a pull request's diff.
    pub is_on_line: bool,
}

impl Comment<'_> {
    pub(crate) fn to_json(&self) -> Value {
        json!({ "body": self.body, "html_url": self.url, "user": { "login": self.author.login_or_name() } })
    }

    /// Builds the event for this comment on the pull request in `parsed`: `pull_request_review_comment` for a
    /// comment on a line, and `issue_comment` otherwise.
    pub(crate) fn to_event(&self, parsed: ParsedEvent) -> ParsedEvent {
        let comment = json!({ "comment": self.to_json() });
        if self.is_on_line {
            let activity = Activity::new(EventKind::PullRequestReviewComment, self.action, "");
            return attach_to_pull_request(parsed, activity.with_details(comment));
        }
        let request = match parsed {
            ParsedEvent::Event(Event::PullRequest(request)) => request,
            other => return other,
        };
        let issue = Issue {
            number: Some(request.number),
            title: &request.title,
            body: &request.body,
            url: "",
            is_closed: request.merged,
            labels: &request.labels,
        };
        let mut issue = issue.to_json();
        // Workflows test for this key to tell a pull request from an issue.
        issue["pull_request"] = json!({ "draft": request.draft });
        Activity::new(EventKind::IssueComment, self.action, &request.title)
            .with_details(comment)
            .with_details(json!({ "issue": issue }))
            .into_parsed()
    }
}

/// Converts a parsed pull request into a `pull_request_review_comment` event. Adds no `comment` object,
/// because the forge's payload already has one.
pub(crate) fn into_review_comment(parsed: ParsedEvent, action: &str) -> ParsedEvent {
    attach_to_pull_request(parsed, Activity::new(EventKind::PullRequestReviewComment, action, ""))
}

/// Converts a parsed pull request into a `pull_request_review` event. `state` is `approved`,
/// `changes_requested`, `commented` or `dismissed`. Pass an empty `state` if the forge's payload already has
/// a `review` object.
pub(crate) fn into_review(parsed: ParsedEvent, action: &str, state: &str, body: &str) -> ParsedEvent {
    let activity = Activity::new(EventKind::PullRequestReview, action, "");
    let review = json!({ "review": { "state": state, "body": body } });
    attach_to_pull_request(parsed, if state.is_empty() { activity } else { activity.with_details(review) })
}

/// Sets the pull request in `parsed` as the activity's build target. Returns `parsed` unchanged if it is not
/// a pull request.
fn attach_to_pull_request(parsed: ParsedEvent, activity: Activity) -> ParsedEvent {
    match parsed {
        ParsedEvent::Event(Event::PullRequest(request)) => {
            let activity = Activity { title: request.title.clone(), ..activity };
            activity.with_target(BuildTarget::PullRequest(request)).into_parsed()
        }
        other => other,
    }
}
